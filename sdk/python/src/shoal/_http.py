"""HTTP/1.1 on the connections of a Runtime. httptools parses the answers.

With http.client and aiohttp, a call costs over half as much processor time again, and with httpx several times as much.
A general client also hides whether a request has left the process, on which the outcome of a commit depends.
"""

import collections
import contextlib
import email.utils
import ipaddress
import re
import ssl
import time
import urllib.parse

import httptools

from ._errors import InvalidError
from ._runtime import Connection, PerProcess
from ._scope import LONGEST_WAIT, Scope
from ._values import encode

CONNECT_TIMEOUT = 3.0
# Firewalls drop unused connections without telling either side.
MAX_IDLE, IDLE_SECONDS = 64, 30.0
# A request is sent in parts, so that the timeout limits silence, and not the duration of a transfer.
PART = 64 << 10
MAX_ANSWER = 512 << 20


class NotSentError(OSError):
    """The request has certainly reached nobody."""


def refuses_certificate(error: BaseException | None) -> bool:
    """Whether the server has ended the handshake because of the client's certificate, and so has read no request.

    With TLS 1.3, the client learns that only when it reads the answer to its first request.
    """
    return isinstance(error, ssl.SSLError) and bool(re.search(r"ALERT_.*(CERTIFICATE|UNKNOWN_CA)", str(error)))


class Response:
    """An HTTP response. The parser of httptools calls the on_ methods."""

    def __init__(self) -> None:
        self.status, self.body = 0, bytearray()
        self.headers: dict[bytes, bytes] = {}
        self._complete = self.reusable = False
        self._parser = httptools.HttpResponseParser(self)

    def on_message_begin(self) -> None:
        if self._complete:
            raise ConnectionError("one request has two answers")
        self.headers.clear()  # those of an interim answer

    def on_header(self, name: bytes, value: bytes) -> None:
        self.headers[name.lower()] = value.strip()

    def on_headers_complete(self) -> None:
        self.status = self._parser.get_status_code()

    def on_body(self, part: bytes) -> None:
        self.body += part

    def on_message_complete(self) -> None:
        self._complete, self.reusable = self.status >= 200, self._parser.should_keep_alive()

    def not_before(self) -> float:
        """Returns the monotonic time until which the server has asked its client to wait, or 0."""
        text = self.headers.get(b"retry-after", b"").decode("latin-1")
        try:
            wait = float(text) if text.isdigit() else email.utils.parsedate_to_datetime(text).timestamp() - time.time()
        except ValueError, OverflowError:
            return 0
        return time.monotonic() + wait

    async def read(self, connection: Connection, scope: Scope, silence: float) -> None:
        size = 0
        try:
            while not self._complete:
                data = await connection.receive(step_timeout(scope, silence))
                size += len(data)
                if size > MAX_ANSWER:
                    raise ConnectionError(f"the answer has more than {MAX_ANSWER >> 20} MiB")
                if data:
                    self._parser.feed_data(data)
                elif self.status >= 200 and self.headers.keys().isdisjoint([b"content-length", b"transfer-encoding"]):
                    return  # such a body ends with its connection
                else:
                    raise ConnectionError("the connection was closed")
        except (httptools.HttpParserError, httptools.HttpParserUpgrade) as error:
            raise ConnectionError(f"the answer is not HTTP/1.1, so this is no gateway's port: {error}") from None
        finally:
            del self._parser  # the cycle would keep a large body until the next garbage collection


def step_timeout(scope: Scope, silence: float) -> float:
    if scope.has_ended():
        raise TimeoutError("the call's timeout is over")
    return max(0.001, min(silence, scope.remaining(), LONGEST_WAIT))


async def send(connection: Connection, message: memoryview, scope: Scope, silence: float) -> None:
    # A server that refuses a large request closes the connection, and its answer can still be read.
    with contextlib.suppress(ConnectionError, ssl.SSLError):
        for start in range(0, len(message), PART):
            if start > 0:  # with TLS, asyncio notices a closed connection only when its loop runs
                await scope.runtime.let_others_run()
            await connection.send(message[start : start + PART], step_timeout(scope, silence))


def is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


class Address:
    """The URL of a gateway, with its unused connections."""

    def __init__(self, url: str, tls: ssl.SSLContext | None, headers: dict[str, str]) -> None:
        without_password = re.sub(r"(?s)^(\w+://)?.*@", r"\1***@", str(url))
        invalid = InvalidError(f"{without_password!r} is not the URL of a gateway, such as http://127.0.0.1:8379")
        try:
            parts = urllib.parse.urlsplit(url)
            port, self.name = parts.port, parts.netloc.rpartition("@")[2].encode("idna").decode()
        except ValueError:
            raise invalid from None
        if parts.scheme not in ("http", "https") or not parts.hostname or parts.query or parts.fragment:
            raise invalid
        self._tls = (tls or ssl.create_default_context()) if parts.scheme == "https" else None
        self._host, self._port = parts.hostname, port or (443 if self._tls else 80)
        self._root = urllib.parse.quote(parts.path, safe="/%").rstrip("/").removesuffix("/v1") + "/v1"
        self._headers = headers | {"Host": self.name, "Accept-Encoding": "identity"}
        if parts.username:  # for a proxy
            credentials = urllib.parse.unquote_to_bytes(f"{parts.username}:{parts.password or ''}")
            self._headers["Authorization"] = f"Basic {encode(credentials)}"
        if not self._tls and tls is not None:
            raise InvalidError(f"tls is set, but {without_password!r} would not be encrypted: use https://")
        if not self._tls and "Authorization" in self._headers and not is_loopback(self._host):
            raise InvalidError(f"{without_password!r} would get the token or password unencrypted: use https://")
        # Each unused connection is stored with the time of its last answer.
        self._idle: PerProcess[collections.deque[tuple[Connection, float]]] = PerProcess(collections.deque)

    def format(self, method: str, target: str, headers: dict[str, str], body: bytes) -> bytes:
        lines = "".join([f"{name}: {value}\r\n" for name, value in (self._headers | headers).items()])
        return f"{method} {self._root}{target} HTTP/1.1\r\n{lines}Content-Length: {len(body)}\r\n\r\n".encode() + body

    async def exchange(self, message: bytes, scope: Scope, silence: float) -> Response:
        """Sends a request once. It raises OSError when the scope ends, or no byte moves for silence seconds."""
        connection = self._reuse() or await self._connect(scope, silence)
        response = Response()
        try:
            scope.listen(connection.interrupt)
            await send(connection, memoryview(message), scope, silence)
            await response.read(connection, scope, silence)
        except BaseException:
            response.reusable = False
            raise
        finally:
            scope.forget(connection.interrupt)
            idle = self._idle.get()
            if response.reusable and not scope.interruption() and len(idle) < MAX_IDLE:
                idle.append((connection, time.monotonic()))
            else:
                connection.close()
        return response

    def _reuse(self) -> Connection | None:
        while True:
            try:
                connection, since = self._idle.get().pop()
            except IndexError:
                return None
            if time.monotonic() - since < IDLE_SECONDS and connection.is_idle():
                return connection
            connection.close()

    async def _connect(self, scope: Scope, silence: float) -> Connection:
        try:
            timeout = step_timeout(scope, min(silence, CONNECT_TIMEOUT))
            return await scope.runtime.connect(self._host, self._port, self._tls, timeout)
        except OSError as error:
            raise NotSentError(str(error) or "the connection has timed out") from error

    def close(self) -> None:
        while connection := self._reuse():
            connection.close()
