"""Where the nodes are, and how to trust them. The defaults are those of the command line."""
from __future__ import annotations

import ipaddress
import os
import re
import ssl
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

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
        if url.scheme in ("http", "https") and url.host and not url.query and (url.port or 0) < 65536:
            return url
    except (httpx.InvalidURL, ValueError):
        pass
    raise Invalid(f"the target {text!r} is not a base URL such as http://127.0.0.1:8080")


def is_private(url: httpx.URL) -> bool:
    """Report whether nobody else can read a token on its way to a node."""
    try:
        return url.scheme == "https" or url.host == "localhost" or ipaddress.ip_address(url.host).is_loopback
    except ValueError:
        return False


class Token:
    """A token, and the file in which it may be renewed."""

    def __init__(self, given: str | None) -> None:
        self._file = os.environ.get("ONCELOG_TOKEN_FILE") if given is None else None
        if self._file:
            self.reload()
        else:
            self.text = _checked(os.environ.get("ONCELOG_TOKEN", "") if given is None else given)

    def reload(self) -> None:
        try:
            if self._file:
                self.text = _checked(Path(self._file).read_text(encoding="utf-8-sig", errors="replace"))
        except OSError as error:
            # Without the name, which may be a token in the wrong variable.
            raise Invalid(f"can't read the file in ONCELOG_TOKEN_FILE: {error.strerror}") from None


class Settings(NamedTuple):
    """How a client reaches the nodes, after the defaults were applied. Unlike its connections, it can be pickled."""

    urls: list[str]
    token: Token
    tls: Callable[[], ssl.SSLContext]
    timeout: float


def _checked(token: str) -> str:
    text = token.strip()
    if "oncelog_secret_" in text:
        raise Invalid('the token is the cluster\'s secret: create a token with "oncelog token create"')
    if not re.fullmatch("[!-~]*", text):
        raise Invalid("the token must be one line of ASCII, without spaces")
    return text


def tls(ca_file: str | os.PathLike[str] | None, urls: list[httpx.URL]) -> Callable[[], ssl.SSLContext]:
    """Return a picklable function that creates a context. A context stops working once gevent has patched ssl."""
    if not ca_file:
        return partial(_system_context, any(url.scheme == "https" for url in urls))
    try:
        certificates = Path(ca_file).read_text(encoding="ascii", errors="ignore")
        _cluster_context(certificates)
    except (OSError, ValueError) as error:
        raise Invalid(f'can\'t load {ca_file}: {error}; "oncelog secret ca" prints the certificate') from None
    return partial(_cluster_context, certificates)


def _system_context(needed: bool) -> ssl.SSLContext:
    # Loading the system's certificates takes longer than many requests.
    return ssl.create_default_context() if needed else ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def _cluster_context(certificates: str) -> ssl.SSLContext:
    """Expect the name that is in every node's certificate, whatever the node's address is."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(cadata=certificates)
    # httpx 0.23 has no option for the name. With a subclass, anyio would need a free thread to connect.
    name, wrap_socket, wrap_bio = "api.oncelog.internal", context.wrap_socket, context.wrap_bio
    vars(context).update(
        wrap_socket=lambda sock, **_: wrap_socket(sock, server_hostname=name),
        wrap_bio=lambda incoming, outgoing, *_, **__: wrap_bio(incoming, outgoing, server_hostname=name),
    )
    return context
