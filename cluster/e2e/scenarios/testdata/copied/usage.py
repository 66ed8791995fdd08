"""An API with a monthly allowance and a usage page. It needs publish.py, and the meter "tokens" of meters.md.

    python3 usage.py 8000
    curl localhost:8000/acme -d 'each word costs a token'
    curl localhost:8000/acme
"""
import json
import random
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlencode
from urllib.request import Request, urlopen

from publish import HEADERS, NODES, TLS, charge

ALLOWANCES = {"acme": 10, "globex": 1_000_000}  # A real API would know its customer from an API key.


def used_this_month(customer: str) -> str:
    query = urlencode({"where": "customer=" + json.dumps(customer), "at": "now"})
    request = Request(f"{random.choice(NODES)}/meters/tokens/totals?{query}", headers=HEADERS)
    with urlopen(request, timeout=15, context=TLS) as response:
        rows = json.load(response)["rows"]
    return rows[0]["sum"]["tokens"] if rows else "0"


def shout(customer: str, text: str) -> tuple[int, str]:
    payload = {"customer": customer, "tokens": len(text.split())}
    if not charge({"topic": "usage", "payload": payload, "limits": {"tokens": ALLOWANCES[customer]}}, "tokens"):
        return 402, "This request exceeds your monthly allowance."
    return 200, text.upper()


class Handler(BaseHTTPRequestHandler):
    def respond(self) -> tuple[int, str]:
        customer, body = self.path[1:], self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if customer not in ALLOWANCES:
            return 404, "There is no such customer."
        try:
            if self.command == "POST":
                return shout(customer, body.decode(errors="replace"))
            return 200, f"You have used {used_this_month(customer)} of {ALLOWANCES[customer]} tokens this month."
        except OSError as error:  # which includes the TimeoutError of charge
            self.log_error("%s", error)
            return 503, "Please try again. This request costs you nothing."

    def do_GET(self) -> None:
        status, text = self.respond()
        self.send_response(status)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.end_headers()
        self.wfile.write(text.encode() + b"\n")

    do_POST = do_GET


server = ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler)
print(f"http://127.0.0.1:{server.server_port}", flush=True)
server.serve_forever()
