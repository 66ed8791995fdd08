"""An API that streams its answers, and gives each customer a monthly allowance of tokens.

It needs FastAPI, uvicorn, the package oncelog, and the meter "tokens" of meters.md:

    uvicorn usage:app
    curl -N localhost:8000/answers -H 'Customer: acme' -H 'Idempotency-Key: r1' --json '{"prompt": "say it loud"}'
    curl localhost:8000/usage -H 'Customer: acme'
"""
import asyncio
import json
import logging
from collections.abc import AsyncIterator
from typing import Any

import oncelog
from fastapi import FastAPI, Header, HTTPException
from fastapi.responses import StreamingResponse
from pydantic import BaseModel, Field

ALLOWANCE = 5000
TTL = 60  # seconds: longer than any answer takes

app = FastAPI()
log = oncelog.AsyncClient()


class Question(BaseModel):
    prompt: str
    max_tokens: int = Field(default=100, gt=0, le=1000)


async def model(question: Question) -> AsyncIterator[str]:
    """Stands in for a language model. Each word is a token."""
    for word in question.prompt.split()[:question.max_tokens]:
        await asyncio.sleep(0.01)
        yield word.upper() + " "


# A real API would know its customer from an API key.
@app.post("/answers")
async def answer(
    question: Question, customer: str = Header(), idempotency_key: str = Header(max_length=100),
) -> StreamingResponse:
    try:
        hold = await log.hold("usage", {"customer": customer, "tokens": question.max_tokens},
                              event_id=f"{customer}/{idempotency_key}", limits={"tokens": ALLOWANCE}, ttl=TTL)
    except oncelog.OverLimit as error:
        raise HTTPException(402, f"This request exceeds your allowance, which resets at {error.resets}.")
    except oncelog.AlreadyStored:
        raise HTTPException(409, "This request has already been answered.")
    except oncelog.AlreadyHeld:
        raise HTTPException(409, "This request is still being answered.", {"Retry-After": "1"})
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
                logging.error("send this event again: %s", json.dumps(error.event))

    return StreamingResponse(stream(), media_type="text/plain")


@app.get("/usage")
async def usage(customer: str = Header()) -> dict[str, Any]:
    totals = await log.meter_totals("tokens", where={"customer": customer}, at="now", held=True, empty=True)
    return {"used": totals.rows[0]["sum"]["tokens"], "held": totals.rows[0]["held"]["tokens"], "allowance": ALLOWANCE}
