"""Where the nodes are, and how to trust them. The defaults are those of the command line."""
from __future__ import annotations

import ipaddress
import os
import re
import ssl
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import httpx

from ._errors import Invalid


def targets(given: str | Sequence[str] | None, secure: bool) -> list[httpx.URL]:
    if given is None:
        given = os.environ.get("ONCELOG_TARGETS") or "127.0.0.1:8080"
    texts = [text.strip() for text in (given.split(",") if isinstance(given, str) else given) if text.strip()]
    if not texts:
        raise Invalid("targets is empty: name at least one node, such as http://127.0.0.1:8080")
    if any("@" in text for text in texts):
        raise Invalid("a target can't contain a user or a password: use token or ONCELOG_TOKEN")
    return [_url(text if "://" in text else ("https://" if secure else "http://") + text) for text in texts]


def _url(text: str) -> httpx.URL:
    try:
        url = httpx.URL(text)
        if url.scheme in ("http", "https") and url.host and not url.query:
            return url
    except httpx.InvalidURL:
        pass
    raise Invalid(f"the target {text!r} is not a base URL such as http://127.0.0.1:8080")


def is_private(url: httpx.URL) -> bool:
    """Report whether nobody else can read a token on its way to a node."""
    try:
        return url.scheme == "https" or url.host == "localhost" or ipaddress.ip_address(url.host).is_loopback
    except ValueError:
        return False


def token(given: str | None) -> str:
    if given is None and (file := os.environ.get("ONCELOG_TOKEN_FILE")):
        try:
            given = Path(file).read_text(encoding="utf-8-sig", errors="replace")
        except OSError as error:
            # Without the name, which may be a token in the wrong variable.
            raise Invalid(f"can't read the file in ONCELOG_TOKEN_FILE: {error.strerror}") from None
    text = (os.environ.get("ONCELOG_TOKEN", "") if given is None else given).strip()
    if "oncelog_secret_" in text:
        raise Invalid('the token is the cluster\'s secret: create a token with "oncelog token create"')
    if not re.fullmatch("[!-~]*", text):
        raise Invalid("the token must be one line of ASCII, without spaces")
    return text


class _ClusterContext(ssl.SSLContext):
    """Expects the name that is in every node's certificate, whatever the node's address is.

    httpx 0.23 has no option for that.
    """

    def wrap_socket(self, *args: Any, **options: Any) -> ssl.SSLSocket:
        options["server_hostname"] = "api.oncelog.internal"
        return super().wrap_socket(*args, **options)

    def wrap_bio(self, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, *_: Any, **__: Any) -> ssl.SSLObject:
        return super().wrap_bio(incoming, outgoing, server_hostname="api.oncelog.internal")


def tls(ca_file: str | os.PathLike[str] | None, urls: list[httpx.URL]) -> ssl.SSLContext:
    if not ca_file:
        # Loading the system's certificates takes longer than many requests.
        needed = any(url.scheme == "https" for url in urls)
        return ssl.create_default_context() if needed else ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context = _ClusterContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        context.load_verify_locations(ca_file)
    except OSError as error:
        raise Invalid(f'can\'t load {ca_file}: {error}; "oncelog secret ca" prints the certificate') from None
    return context
