"""An API that streams its answers, sells a subscription of tokens with top-ups, and has limits per minute.

It needs FastAPI, uvicorn and the package oncelog:

    uvicorn usage:app
    curl localhost:8000/top-ups --json '{"customer": "acme", "payment": "p1", "tokens": 1000}'
    curl -iN localhost:8000/answers -H 'Customer: acme' -H 'Idempotency-Key: r1' --json '{"prompt": "say it loud"}'
    curl localhost:8000/usage -H 'Customer: acme'
"""
import asyncio
import logging
import math
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import datetime
from typing import Any, Union

import oncelog
from fastapi import FastAPI, Header, HTTPException
from fastapi.responses import StreamingResponse
from pydantic import BaseModel, Field

ALLOWANCE = 5000  # tokens per billing period
LIMITS = {"rpm": 60, "tpm": 2000, "wallet": 0}  # requests and tokens per minute, and no overdraft
TTL = 60  # seconds: longer than any answer takes

log = oncelog.AsyncClient()


@asynccontextmanager
async def lifespan(_: object) -> AsyncIterator[None]:
    async with log:  # At shutdown, this waits for the settlements in progress.
        await log.create_meter("wallet", topics="usage", sum="tokens", by="customer", grants="grant")
        await log.create_meter("rpm", topics="usage", by="customer", window="minute", keep="2h")
        await log.create_meter("tpm", topics="usage", sum="tokens", by="customer", window="minute", keep="2h")
        yield


app = FastAPI()
app.router.lifespan_context = lifespan  # the same as FastAPI(lifespan=lifespan), which needs version 0.93


class Period(BaseModel):
    customer: str
    starts: datetime
    expires: datetime


class TopUp(BaseModel):
    customer: str
    payment: str
    tokens: int = Field(gt=0)


class Question(BaseModel):
    prompt: str
    max_tokens: int = Field(default=100, gt=0, le=LIMITS["tpm"])  # More would fit into no minute.


async def model(question: Question) -> AsyncIterator[str]:
    """Stands in for a language model. Each word is a token."""
    for word in question.prompt.split()[:question.max_tokens]:
        await asyncio.sleep(0.01)
        yield word.upper() + " "


# In a real API, only the billing system may call these two. It announces each period before it starts.
@app.post("/periods")
async def subscribe(period: Period) -> None:
    grant = {"customer": period.customer, "tokens": ALLOWANCE, "starts": period.starts, "expires": period.expires}
    await log.publish("grant", grant, event_id=f"period/{period.customer}/{period.starts.timestamp():.0f}")


@app.post("/top-ups")
async def top_up(paid: TopUp) -> None:
    grant = {"customer": paid.customer, "tokens": paid.tokens, "expires": "never"}
    await log.publish("grant", grant, event_id=f"payment/{paid.payment}")


def seconds_until(moment: datetime) -> str:
    return str(max(0, math.ceil(moment.timestamp() - time.time())))  # Rounding down would invite a retry too early.


def rate_limit_headers(outcome: Union[oncelog.AsyncHold, oncelog.OverLimit]) -> dict[str, str]:
    headers = {}
    for meter, end in outcome.window_ends.items():
        unit = {"rpm": "Requests", "tpm": "Tokens"}[meter]
        headers[f"X-RateLimit-Limit-{unit}"] = str(LIMITS[meter])
        headers[f"X-RateLimit-Remaining-{unit}"] = str(max(0, int(outcome.left[meter])))
        headers[f"X-RateLimit-Reset-{unit}"] = seconds_until(end) + "s"  # a duration, as in OpenAI's API
    return headers


def refusal(error: oncelog.OverLimit, question: Question) -> HTTPException:
    headers = rate_limit_headers(error)
    # This comes first, because waiting for the next minute wouldn't fill the wallet.
    if error.balances.get("wallet", 0) < question.max_tokens:
        return HTTPException(402, "Your balance is too low for this request. Please top it up.", headers)
    if error.retry_at:
        headers["Retry-After"] = seconds_until(error.retry_at)
        return HTTPException(429, "You have reached your limit for this minute.", headers)
    # Those requests may use up the balance, so there is no time at which a retry is sure to help.
    return HTTPException(429, "Your other requests have reserved your balance.", headers)


# A real API would know its customer from an API key.
@app.post("/answers")
async def answer(
    question: Question, customer: str = Header(), idempotency_key: str = Header(max_length=100),
) -> StreamingResponse:
    try:
        hold = await log.hold("usage", {"customer": customer, "tokens": question.max_tokens},
                              event_id=f"{customer}/{idempotency_key}", limits=LIMITS, ttl=TTL)
    except oncelog.OverLimit as error:
        raise refusal(error, question)
    except oncelog.AlreadyStored:
        raise HTTPException(409, "This request has already been answered.")
    except oncelog.AlreadyHeld:
        raise HTTPException(409, "This request is still being answered.")
    except oncelog.Unavailable:
        raise HTTPException(503, "Please try again. This request costs you nothing.", {"Retry-After": "1"})

    async def stream() -> AsyncIterator[str]:
        tokens = 0
        try:
            async for token in model(question):
                tokens += 1
                yield token
        finally:
            # The customer pays for what was generated, even after hanging up. A cancellation doesn't stop settle.
            try:
                await hold.settle({"tokens": tokens})
            except oncelog.Unavailable as error:
                logging.error("send this event again: %s", oncelog.dumps(error.event))

    return StreamingResponse(stream(), media_type="text/plain", headers=rate_limit_headers(hold))


@app.get("/usage")
async def usage(customer: str = Header()) -> dict[str, Any]:
    row, = (await log.meter_totals("wallet", where={"customer": customer}, held=True, empty=True)).rows
    return {"balance": row["balance"], "used": row["sum"]["tokens"], "held": row["held"]["tokens"]}
