"""A watch, as a sequence of long polls."""

import urllib.parse
import uuid
from typing import Any

from . import _errors as errors
from . import _values as values
from ._gateways import POLL, Gateways, Headers, Request, expect
from ._reader import Reader
from ._scope import Signal
from ._values import Batch, Change, Data, Range, decode, decode_optional

# Proxies limit a URL to about 8 KiB. With longer bounds, the client watches a wider range, and drops the other keys.
MAX_URL_BOUND = 512


def consumer_path(name: str) -> str:
    if not isinstance(name, str):
        raise errors.InvalidError(f"the name of a consumer is a str, not {type(name).__name__}")
    return f"/consumers/{urllib.parse.quote(name, safe='')}"


def parse_change(fields: Any) -> Change:
    change = Change(decode(fields["key"]), decode_optional(fields["value"]))
    change.timestamp, change.old = int(fields["timestamp"]), decode_optional(fields.get("old"))
    return change


class Watcher:
    def __init__(
        self,
        gateways: Gateways,
        selected: tuple[Data, Data, Data, Data | None],
        after: int | None,
        old: bool,
        name: str | None,
        hold: int | None,
    ) -> None:
        prefix, start, end, key = selected
        bounds = {"prefix": values.to_bound(prefix), "start": values.to_bound(start), "end": values.to_bound(end)}
        self._keys = keys = values.to_range(prefix, start, end)
        if key is not None:
            if any(bounds.values()):
                raise errors.InvalidError("a watch has a key or a range, not both")
            bounds = {"key": values.to_key(key)}
            self._keys = keys = Range(bounds["key"], bounds["key"] + b"\0")
        if max(map(len, bounds.values())) > MAX_URL_BOUND:
            wider_end = values.to_range(keys.end[:MAX_URL_BOUND], b"", b"").end
            bounds = {"start": keys.start[:MAX_URL_BOUND], "end": wider_end}
        self._params = {param: values.encode(bound) for param, bound in bounds.items() if bound}
        if old:
            self._params["old"] = "true"
        self._after = None if after is None else values.to_timestamp(after)
        self._cursor: str | None = None
        self._take: Request[Batch] | None = None
        if name is not None:
            params = ({} if after is None else {"from": str(after)}) | ({} if hold is None else {"hold": f"{hold}s"})
            headers = {"Idempotency-Key": str(uuid.uuid4())}
            self._take = Request("POST", consumer_path(name), self._parse, params, headers=headers)
        elif hold is not None:
            raise errors.InvalidError("hold is for a watch with a name")
        self._gateways, self._closed = gateways, Signal()
        self._scope = gateways.scope.until(self._closed)

    def close(self) -> None:
        self._closed.end(errors.InvalidError("the watch is closed"))

    async def next_batch(self) -> Batch | None:
        """Returns None after close. After an error or a cancellation it can be called again."""
        try:
            if self._take and not self._cursor:
                return self._pass(await self._outlast(self._take))
            if self._after is None:
                return self._pass(Batch([], await Reader(self._gateways, self._scope).timestamp()))
            while True:
                batch = await self._poll(self._after)
                if batch.changes or not self._cursor:  # a consumer would acknowledge empty batches while it is idle
                    batch.changes[:] = [change for change in batch.changes if change.key in self._keys]
                    return self._pass(batch)
                self._pass(batch)
        except errors.Error:
            if self._closed.reason:
                return None
            raise

    def _pass(self, batch: Batch) -> Batch:
        self._after, self._cursor = batch.timestamp, batch.cursor
        return batch

    async def _poll(self, after: int) -> Batch:
        def parse(body: Any, headers: Headers) -> Batch:
            expect(int(body["timestamp"]) >= after)
            return self._parse(body, headers)

        place = {"cursor": self._cursor} if self._cursor else {"from": str(after)}
        params = self._params | place | {"wait": f"{POLL:.0f}s"}
        return await self._outlast(Request("GET", "/watch", parse, params, wait=POLL, queued=False))

    def _parse(self, body: Any, _: Headers) -> Batch:
        batch = Batch([parse_change(change) for change in body["changes"]], int(body["timestamp"]))
        if self._take:
            batch.cursor = body["cursor"]
        return batch

    async def _outlast(self, request: Request[Batch]) -> Batch:
        while True:
            try:
                return await self._gateways.call(request, self._scope)
            except errors.Error as error:
                if not self._gateways.is_outage(error):
                    raise
