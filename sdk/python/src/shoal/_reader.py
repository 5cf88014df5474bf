"""The requests that read one snapshot."""

from collections.abc import Callable
from typing import Any, NamedTuple

from ._errors import TooLargeError, UnsupportedError
from ._gateways import Gateways, Headers, Request, expect, to_json
from ._queues import Queues
from ._scope import Scope
from ._values import Entry, Range, decode, decode_optional, encode

# A batch of gets has at most this many keys, and keys with this many bytes, which fit a proxy's limit of 1 MiB.
MAX_BATCH, MAX_BATCH_BYTES = 1000, 512 << 10
# Longer bounds of a scan go into the body, because proxies limit a URL to about 8 KiB, and escapes may triple them.
MAX_URL_KEYS = 2 << 10
HOLDS_RAW_KEYS = (
    "this client needs transactions, and the cluster holds raw keys: "
    "use another cluster, or delete all keys and run `shoal ctl data forget`"
)


class Stored(NamedTuple):
    value: bytes | None
    version: int | None = None


def version_of(row: Any) -> int | None:
    return int(row["version"]) if "version" in row and row["version"] is not None else None


class Reader:
    """Reads one snapshot. Unless at is set, the first read chooses it, with the query parameters in level."""

    def __init__(
        self,
        gateways: Gateways,
        scope: Scope,
        level: dict[str, str] | None = None,
        at: int | None = None,
        queued: bool = True,
    ) -> None:
        self.gateways, self.scope, self.at = gateways, scope, at
        self._level, self._queued, self._first_reads = level or {}, queued, Queues()
        self.transaction: str | None = None

    async def _read[T](self, method: str, path: str, params: dict[str, str], body: str, parse: Callable[[Any], T]) -> T:
        def parse_with_snapshot(answer: Any, headers: Headers) -> T:
            if answer["timestamp"] is None:  # a gateway also serves raw keys, which have no snapshots
                raise UnsupportedError(HOLDS_RAW_KEYS)
            result, at = parse(answer), int(answer["timestamp"])
            expect(self.at in (None, at))
            if self.at is None and "begin" in self._level:
                self.transaction = headers[b"shoal-transaction"].decode()
            self.at = at
            return result

        async def send(level: dict[str, str]) -> T:
            request = Request(method, path, parse_with_snapshot, params | level, body, queued=self._queued)
            return await self.gateways.call(request, self.scope)

        if self.at is None:
            with self._first_reads.place() as place:  # concurrent first reads must not choose different snapshots
                await place.wait(self.scope)  # it fails only if the scope has ended, and then so does the request
                if self.at is None:
                    return await send(self._level)
        return await send({"at": str(self.at)} | ({"stale": "true"} if "stale" in self._level else {}))

    async def timestamp(self) -> int:
        if self.at is None and "stale" in self._level:
            await self.page(Range(b"", b"\0").fields(), {})  # no key is in this range
        if self.at is None:
            with self._first_reads.place() as place:
                await place.wait(self.scope)
                if self.at is None:
                    begin = Request("POST", "/begin", lambda body, _: (body["transaction"], int(body["timestamp"])))
                    self.transaction, self.at = await self.gateways.call(begin, self.scope)
        return self.at

    async def get(self, keys: list[bytes]) -> dict[bytes, Stored]:
        """Reads keys in batches. The list must have no duplicates."""
        found: dict[bytes, Stored] = {}
        step = min(MAX_BATCH, MAX_BATCH_BYTES // max(map(len, keys), default=1))
        for i in range(0, len(keys), step):
            found |= await self._batch(keys[i : i + step])
        return found

    async def _batch(self, keys: list[bytes]) -> dict[bytes, Stored]:
        def parse(body: Any) -> dict[bytes, Stored]:
            found = {decode(r["key"]): Stored(decode_optional(r["value"]), version_of(r)) for r in body["results"]}
            expect(list(found) == keys)
            return found

        ops = [{"op": "get", "key": encode(key)} for key in keys]
        try:
            return await self._read("POST", "/batch", {}, to_json({"ops": ops}), parse)
        except TooLargeError:  # the values do not fit into one answer
            if len(keys) == 1:
                raise
        half = len(keys) // 2
        return await self._batch(keys[:half]) | await self._batch(keys[half:])

    async def page(self, position: dict[str, str], options: dict[str, str]) -> tuple[list[Entry], str | None]:
        """Returns a page of a scan, and its cursor. position has the bounds, and the cursor of the previous page."""

        def parse(body: Any) -> tuple[list[Entry], str | None]:
            rows = [Entry(decode(r["key"]), decode(r.get("value", "")), version_of(r)) for r in body["rows"]]
            return rows, body["cursor"]

        if sum(map(len, position.values())) > MAX_URL_KEYS:
            return await self._read("POST", "/scan", options, to_json(position), parse)
        return await self._read("GET", "/scan", options | position, "", parse)
