"""Requests to a list of gateways, and the rules for their repetition."""

import json
import math
import random
import re
import ssl
import time
import urllib.parse
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from . import _errors as errors
from . import _tracing as tracing
from ._http import Address, NotSentError, Response, refuses_certificate
from ._queues import Queues
from ._runtime import PerProcess, Runtime
from ._scope import Backoff, Scope, Signal
from ._values import decode

Headers = dict[bytes, bytes]

# One attempt gets a third of a call's time and at most ATTEMPT seconds, so that a silent gateway leaves time for
# others. Both ATTEMPT and a long poll are below the ten seconds after which a strict proxy takes a gateway for dead.
ATTEMPT, POLL = 8.0, 5.0
# An attempt gets at least this much of the call's remaining time, because a third of a short timeout may be too little
# for any answer.
SHORT_CALL = 2.0
# A large request needs more time, because its progress is invisible once it lies in the network's buffers.
# Its first copy also gets the time that a slow link needs, and a later copy gets all the remaining time.
LARGE_BODY, LONGEST_ATTEMPT = 256 << 10, 60.0
SLOW_BYTES_PER_SECOND = 128 << 10
# A gateway gets at most this share of the remaining time, so that its error arrives before the call ends. Otherwise a
# throttled keyspace would look like an outage.
GATEWAY_SHARE = 0.9
# The client leaves a gateway when cancelled requests have waited this long for it since its last answer.
# A request whose call's own timeout ends counts as cancelled, because that may be too short for any gateway.
# Concurrent waits count once. Otherwise 64 requests that are cancelled after 20 ms would exceed the limit.
CANCELLED_SILENCE = 1.0
# How long a commit continues after its call's timeout, to learn its outcome.
GRACE = 1.0
# The limit of ordinary requests in progress.
MAX_REQUESTS = 64
BY_PROXY_STATUS: dict[int, type[errors.Error]] = {
    401: errors.DeniedError,
    403: errors.DeniedError,
    408: errors.UnavailableError,
    413: errors.TooLargeError,
    414: errors.TooLargeError,
    429: errors.ThrottledError,
    431: errors.TooLargeError,
}
# These statuses mean that the request is wrong or its sender lacks a right. The refused copy has had no effect.
REFUSALS = {400, 401, 403, 410, 413, 414, 431}
MALFORMED = (LookupError, TypeError, ValueError)

to_json = json.JSONEncoder(separators=(",", ":")).encode


@dataclass
class Request[T]:
    method: str
    path: str
    parse: Callable[[Any, Headers], T]
    """Parses the JSON of a success. It raises one of MALFORMED unless a gateway has answered this request."""
    params: dict[str, str] = field(default_factory=dict)
    body: str = ""
    headers: dict[str, str] = field(default_factory=dict)
    wait: float = 0
    """How long a gateway may keep the request without an answer."""
    queued: bool = True
    """False for renewals and long polls, which must neither wait for ordinary requests nor keep them waiting."""
    began: float = 0
    """The monotonic time at which the last copy was sent."""
    in_doubt: bool = False
    """Whether a copy has an unknown outcome, and so may still be applied."""
    failures: dict[int, Failure] = field(default_factory=dict)
    """The last failure at each address, by the index of the address."""

    def not_before(self, index: int) -> float:
        return self.failures[index].not_before if index in self.failures else 0


class Failure(NamedTuple):
    error: errors.Error
    status: int = 0
    code: str | None = None
    """None unless a gateway has answered."""
    rolled_back: bool = False
    sent: bool = True
    not_before: float = 0
    """The monotonic time at which the answer's Retry-After ends."""

    def leaves_doubt(self) -> bool:
        return self.sent and self.code in (None, "undetermined") and self.status not in (*REFUSALS, 429)


def expect(condition: object) -> None:
    if not condition:
        raise ValueError("the answer does not belong to the request")


def attempt_time[T](request: Request[T], available: float, has_deadline: bool) -> float:
    least = min(available, SHORT_CALL) if request.queued else 0
    ordinary = max(least, min(ATTEMPT, available / 3))
    if len(request.body) <= LARGE_BODY:
        return ordinary
    if request.in_doubt:
        return available
    by_size = ordinary + len(request.body) / SLOW_BYTES_PER_SECOND
    if has_deadline:  # a longer timeout must help a link that is even slower
        return min(available, max(by_size, available / 2))
    # Without a deadline, the second copy gets the DB's whole timeout again, so the first copy may end early.
    return min(by_size, max(least, available / 2))


def parse_refusal(response: Response, body: Any) -> Failure:
    error = errors.BY_CODE[body["code"]](body["error"])
    if isinstance(error, errors.ConflictError) and "key" in body:
        error.key = decode(body["key"])
    rolled_back = body.get("rolled_back") is True
    return Failure(error, response.status, body["code"], rolled_back, not_before=response.not_before())


def no_answer(address: Address, failure: OSError) -> Failure:
    if refuses_certificate(failure.__cause__ or failure):
        text = f"{address.name} refuses the client's certificate, which must be valid and of the cluster's authority"
        return Failure(errors.DeniedError(f"{text}: {failure}"), sent=False)
    error = errors.UnavailableError(f"no answer from {address.name}: {failure}")
    error.__cause__ = failure.__cause__
    return Failure(error, sent=not isinstance(failure, NotSentError))


class Gateways:
    def __init__(
        self,
        runtime: Runtime,
        urls: str | Sequence[str],
        keyspace: str | None,
        token: str | None,
        tls: ssl.SSLContext | None,
        timeout: float,
    ) -> None:
        headers = {"Content-Type": "application/json", "User-Agent": "shoal-python"}
        if token is not None:
            if not re.fullmatch(r"[!-~]+", token.strip()):
                raise errors.InvalidError("the token is empty, or has characters that no token has")
            headers["Authorization"] = f"Bearer {token.strip()}"
        self._addresses = [Address(url, tls, headers) for url in ([urls] if isinstance(urls, str) else urls)]
        if not self._addresses or not timeout > 0:
            raise errors.InvalidError("a DB needs at least one URL, and a timeout above 0")
        self._space = "" if keyspace is None else f"/keyspaces/{urllib.parse.quote(keyspace, safe='')}/txn"
        # With this header, a gateway refuses the client if another keyspace has got the name of its keyspace.
        self._keyspace_id: dict[str, str] = {}
        self._current, self._has_served = random.randrange(len(self._addresses)), False
        self._silence = self._counted_until = 0.0
        self._requests = PerProcess(lambda: Queues(MAX_REQUESTS))
        self._closed = Signal()
        self.timeout, self.scope = timeout, Scope(runtime, (self._closed,))

    async def close(self) -> None:
        self._closed.end(errors.InvalidError("the DB is closed"))
        for address in self._addresses:
            address.close()
        await self.scope.runtime.close()

    def retries(self, scope: Scope) -> Scope:
        """Returns the scope in which a call may begin attempts. The DB's timeout ends no attempt in progress."""
        return scope if scope.deadline < math.inf else scope.within(self.timeout)

    def is_outage(self, error: errors.Error) -> bool:
        """Whether waiting can help. If no gateway has ever served the DB, a bad certificate means a wrong setting."""
        untrusted = isinstance(error.__cause__, ssl.SSLCertVerificationError) and not self._has_served
        return isinstance(error, errors.TEMPORARY) and not untrusted

    async def call[T](self, request: Request[T], scope: Scope) -> T:
        """Repeats a request that is harmless to repeat."""
        with tracing.span(request.path.split("/")[1]):
            return await self._repeat(request, scope)

    async def _repeat[T](self, request: Request[T], scope: Scope) -> T:
        scope.check()
        retries, backoff = self.retries(scope), Backoff(0.02, 1)
        while True:
            result = await self._send(request, scope, retries)
            if not isinstance(result, Failure):
                return result
            # A proxy or a handshake refuses only at its own URL, so the other URLs may still work.
            refusing = sum(not self.is_outage(failure.error) for failure in request.failures.values())
            if not self.is_outage(result.error) and (result.code or refusing == len(self._addresses)):
                raise result.error
            if not await backoff.pause(retries, self._retry_after(request)):
                raise scope.interruption() or self._cause(request, result)

    async def commit(self, fields: dict[str, Any], scope: Scope) -> int:
        """Returns the timestamp of a commit. After any error but UndeterminedError, it never takes effect.

        All copies of the request have one outcome, and only a success or an error with rolled_back reports it. Any
        other error is about its own copy, so it ends no doubt about an earlier copy whose answer was lost.
        """

        def parse(body: Any, _: Headers) -> int:
            expect([row["key"] for row in body["results"]] == [op["key"] for op in fields["ops"]])
            return int(body["timestamp"])

        request = Request("POST", "/atomic", parse, body=to_json(fields))
        scope.check()
        late = scope._replace(deadline=scope.deadline + GRACE)
        retries, backoff = self.retries(scope), Backoff(0.02, 1)
        while True:
            result = await self._send(request, late, retries)
            if not isinstance(result, Failure):
                return result
            error = result.error
            if result.rolled_back or (result.status in REFUSALS and not request.in_doubt):
                raise error
            # Only a doubt justifies a copy after the deadline: the end of the grace could cut it, and cause a doubt.
            if request.in_doubt and late.deadline < math.inf:
                retries = late
            if isinstance(error, errors.TooOldError) or not await backoff.pause(retries, self._retry_after(request)):
                if request.in_doubt:
                    raise errors.UndeterminedError(f"the commit may be applied now or later: {error}") from error
                raise scope.interruption() or self._cause(request, result)

    def _cause[T](self, request: Request[T], last: Failure) -> errors.Error:
        """Explains a timeout. A gateway that throttles the client is no outage, although another gateway is down."""
        failures = request.failures.values()
        return max(failures, key=lambda f: (f.code is not None, self.is_outage(f.error), f is last), default=last).error

    def _next_address[T](self, request: Request[T]) -> int:
        """Returns the current address, unless a Retry-After lets another one get the request sooner."""
        if not request.failures:
            return self._current
        now, count = time.monotonic(), len(self._addresses)
        in_turn = [(self._current + i) % count for i in range(count)]
        return min(in_turn, key=lambda index: max(now, request.not_before(index)))

    def _retry_after[T](self, request: Request[T]) -> float:
        return max(0, request.not_before(self._next_address(request)) - time.monotonic())

    async def _send[T](self, request: Request[T], scope: Scope, retries: Scope) -> T | Failure:
        """Sends one copy of a request."""
        if not request.queued:
            return await self._send_now(request, scope, retries)
        with self._requests.get().place() as place:
            if await place.wait(retries):
                return await self._send_now(request, scope, retries)
        text = f"the call has waited behind {MAX_REQUESTS} other requests of this DB until its time was over"
        return Failure(errors.UnavailableError(text), sent=False)

    async def _send_now[T](self, request: Request[T], scope: Scope, retries: Scope) -> T | Failure:
        index, earlier_doubt, has_deadline = self._next_address(request), request.in_doubt, scope.deadline < math.inf
        available = retries.remaining() * GATEWAY_SHARE if has_deadline else self.timeout
        limit = attempt_time(request, max(0.25, available), has_deadline)
        request.began, request.in_doubt = time.monotonic(), True  # after a cancellation, in_doubt stays set
        try:
            result = await self._exchange(self._addresses[index], request, scope, limit)
        except BaseException:
            self._count_silence(index, request)
            raise
        if index == self._current and (not isinstance(result, Failure) or result.code):
            self._reset_silence()
        if not isinstance(result, Failure):
            request.in_doubt, self._has_served = earlier_doubt, True
            return result
        request.in_doubt = earlier_doubt or result.leaves_doubt()
        # A copy that the timeout has cut short explains less than an earlier failure at its address.
        if result.code or not scope.has_ended() or index not in request.failures:
            request.failures[index] = result
        if scope.has_ended():
            self._count_silence(index, request)
        elif not result.code or isinstance(result.error, errors.UnavailableError | errors.ThrottledError):
            self._move_on(index)
        return result

    def _count_silence[T](self, index: int, cancelled: Request[T]) -> None:
        now, since = time.monotonic(), max(self._counted_until, cancelled.began + cancelled.wait)
        if index == self._current and now > since:
            self._silence, self._counted_until = self._silence + now - since, now
            if self._silence > CANCELLED_SILENCE:
                self._move_on(index)

    def _reset_silence(self) -> None:
        self._silence, self._counted_until = 0.0, time.monotonic()

    def _move_on(self, failed: int) -> None:
        self._current = (failed + 1) % len(self._addresses)
        self._reset_silence()

    async def _exchange[T](self, address: Address, request: Request[T], scope: Scope, limit: float) -> T | Failure:
        timeout = f"{int(min(limit, LONGEST_ATTEMPT) * 1000)}ms"
        query = "".join([f"&{name}={urllib.parse.quote(value, safe='')}" for name, value in request.params.items()])
        target = f"{self._space}{request.path}?encoding=base64&timeout={timeout}{query}"
        headers = request.headers | self._keyspace_id | tracing.headers()
        message = address.format(request.method, target, headers, request.body.encode())
        try:
            response = await address.exchange(message, scope, request.wait + limit * 1.25)
        except OSError as failure:
            return no_answer(address, failure)
        try:
            body = None if response.status == 204 else json.loads(response.body.decode())
            if response.status >= 300:
                return parse_refusal(response, body)
            result = request.parse(body, response.headers)
            if keyspace_id := response.headers.get(b"shoal-keyspace-id"):
                self._keyspace_id = {"Shoal-Keyspace-Id": keyspace_id.decode()}
            return result
        except errors.UnsupportedError as error:
            return Failure(error, response.status, "unsupported")
        except MALFORMED:
            return self._foreign(address, response)

    def _foreign(self, address: Address, response: Response) -> Failure:
        """Classifies a proxy's answer. A 404 means a wrong URL before the first success, and an outage afterwards."""
        status = response.status
        wrong_url = 300 <= status < 500 and not self._has_served
        kind = BY_PROXY_STATUS.get(status, errors.InvalidError if wrong_url else errors.UnavailableError)
        if status < 300:  # the body may have values, which do not belong in a log
            detail = "a proxy must pass the gateway's answers on, with ETag and the headers that begin with Shoal-"
        else:
            detail = repr(response.body[:200].decode(errors="replace"))
        error = kind(f"{address.name} answers with status {status}, and not as a gateway: {detail}")
        return Failure(error, status, not_before=response.not_before())
