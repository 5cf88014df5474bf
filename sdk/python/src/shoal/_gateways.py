"""Requests to a list of gateways, and the rules for their repetition."""

import json
import random
import re
import ssl
import time
import urllib.parse
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

import httpx

from . import _errors as errors
from ._runtime import Runtime
from ._values import decode

# One gateway gets a third of a call's time and at most ATTEMPT seconds, so that a silent one leaves time for others.
ATTEMPT = 10.0
MAX_BODY = 16 << 20
PROXY_CODES = {401: "denied", 403: "denied", 408: "unavailable", 413: "too_large", 429: "busy", 431: "too_large"}
# These statuses refuse a request's form or sender. They meet each copy alike, unless the cluster changes in between.
REFUSALS = {400, 401, 403, 410, 413}


def pauses(first: float, longest: float) -> Iterator[float]:
    """Yields random pauses whose limit doubles."""
    while True:
        yield random.uniform(0, first)
        first = min(2 * first, longest)


@dataclass
class Answer:
    body: dict[str, Any] = field(default_factory=dict)
    headers: httpx.Headers = field(default_factory=httpx.Headers)
    error: errors.Error | None = None
    status: int | None = None
    """The HTTP status of an error."""
    sent: bool = True
    """False if the request has certainly reached nobody."""
    began: float = 0
    """The monotonic time before the request."""


def parse(response: httpx.Response) -> Answer:
    status = response.status_code
    try:
        body = {} if status == 204 else response.json()
    except ValueError:
        body = None
    if response.is_success and isinstance(body, dict):
        return Answer(body, response.headers)
    if not isinstance(body, dict) or not isinstance(body.get("code"), str) or "error" not in body:
        code = PROXY_CODES.get(status, "invalid" if 300 <= status < 500 else "unavailable")
        body = {"code": code, "error": f"{response.url.host} answers with status {status}: {response.text[:200]!r}"}
    error = errors.BY_CODE.get(body["code"], errors.InvalidError if status < 500 else errors.UnavailableError)
    answer = Answer(body, error=error(body["error"]), status=status)
    if isinstance(answer.error, errors.ConflictError) and "key" in body:
        answer.error.key = decode(body["key"])
    return answer


def to_root(url: str, keyspace: str | None) -> str:
    try:
        parsed = httpx.URL(url)
    except httpx.InvalidURL:
        parsed = httpx.URL()
    if parsed.scheme not in ("http", "https") or not parsed.host or parsed.query or parsed.fragment:
        raise errors.InvalidError(f"{url!r} is not the URL of a gateway, such as http://127.0.0.1:8379")
    root = url.rstrip("/").removesuffix("/v1") + "/v1"
    return root if keyspace is None else f"{root}/keyspaces/{urllib.parse.quote(keyspace, safe='')}/txn"


class Gateways:
    def __init__(
        self,
        runtime: Callable[..., Runtime],
        urls: str | Sequence[str],
        keyspace: str | None,
        token: str | None,
        tls: ssl.SSLContext | None,
        timeout: float,
    ) -> None:
        self._roots = [to_root(url, keyspace) for url in ([urls] if isinstance(urls, str) else urls)]
        if not self._roots or not timeout > 0:
            raise errors.InvalidError("a DB needs at least one URL, and a timeout above 0")
        headers = {"Content-Type": "application/json"}
        if token is not None:
            if not re.fullmatch(r"[!-~]+", token.strip()):
                raise errors.InvalidError("the token is empty, or has characters that no token has")
            headers["Authorization"] = f"Bearer {token.strip()}"
        self._current = random.randrange(len(self._roots))
        self.timeout, self.closed = timeout, False
        # With a limit on connections, watches and slow calls would delay the renewals of leases.
        limits = httpx.Limits(max_connections=None, max_keepalive_connections=32)
        self.runtime = runtime(
            headers=headers, verify=tls or ssl.create_default_context(), limits=limits, trust_env=False
        )

    async def call(
        self,
        method: str,
        path: str,
        params: dict[str, str] | None = None,
        body: object = None,
        *,
        timeout: float | None = None,
        wait: float = 0,
    ) -> Answer:
        """Repeats a request that is harmless to repeat. wait is how long a gateway may keep it without an answer."""
        timeout = self.timeout if timeout is None else timeout
        deadline, backoff = time.monotonic() + timeout, pauses(0.02, 1)
        content = None if body is None else json.dumps(body).encode()
        while True:
            answer = await self._send(method, path, params or {}, content, timeout, wait)
            if answer.error is None:
                return answer
            if not isinstance(answer.error, errors.TEMPORARY) or not await self.pause(backoff, deadline):
                raise answer.error

    async def commit(self, body: object) -> int:
        """Returns the timestamp of a commit. After any error but UndeterminedError, it never takes effect.

        All copies of the request have one outcome, and only a success or an error with rolled_back reports it. Any
        other error is about its own copy: 429 may be the answer to a repetition whose original has committed.
        """
        content = json.dumps(body, separators=(",", ":")).encode()
        if len(content) > MAX_BODY:
            raise errors.TooLargeError(f"the reads and writes have more than {MAX_BODY >> 20} MiB as JSON: divide them")
        deadline, backoff, in_doubt = time.monotonic() + self.timeout, pauses(0.02, 1), False
        while True:
            answer = await self._send("POST", "/atomic", {}, content, self.timeout, 0)
            if answer.error is None and "timestamp" in answer.body:
                return int(answer.body["timestamp"])
            error = answer.error or errors.UnavailableError("the answer is not that of a gateway")
            if answer.body.get("rolled_back") or (answer.status in REFUSALS and not in_doubt):
                raise error
            in_doubt = in_doubt or answer.sent
            hopeless = self.closed or isinstance(error, errors.TooOldError)
            if hopeless or not await self.pause(backoff, deadline):
                if in_doubt:
                    raise errors.UndeterminedError(f"the commit may be applied now or later: {error}") from error
                raise error

    async def pause(self, backoff: Iterator[float], deadline: float) -> bool:
        """Waits before another attempt, and reports whether time remains for it."""
        await self.runtime.sleep(max(0, min(next(backoff), deadline - time.monotonic())))
        return time.monotonic() < deadline

    async def _send(
        self, method: str, path: str, params: dict[str, str], content: bytes | None, timeout: float, wait: float
    ) -> Answer:
        if self.closed:
            return Answer(error=errors.InvalidError("the DB is closed"), sent=False)
        index, limit, began = self._current, max(0.001, min(ATTEMPT, timeout / 3)), time.monotonic()
        params = {**params, "encoding": "base64", "timeout": f"{int(limit * 1000)}ms"}
        timeouts = httpx.Timeout(wait + limit * 1.25, connect=min(limit, 3))
        try:
            answer = parse(
                await self.runtime.request(
                    method, self._roots[index] + path, params=params, content=content, timeout=timeouts
                )
            )
        except httpx.InvalidURL as failure:  # only the bounds and the cursor of a scan can be so long
            answer = Answer(error=errors.TooLargeError(f"the keys exceed a URL's 64 KiB: {failure}"), sent=False)
        except (httpx.RequestError, OSError, RuntimeError) as failure:  # httpx raises RuntimeError after close
            answer = Answer(
                error=errors.UnavailableError(f"no answer from {httpx.URL(self._roots[index]).host}: {failure!r}"),
                sent=not isinstance(failure, httpx.ConnectError | httpx.ConnectTimeout),
            )
        if isinstance(answer.error, errors.UnavailableError | errors.ThrottledError):
            self._current = (index + 1) % len(self._roots)
        answer.began = began
        return answer
