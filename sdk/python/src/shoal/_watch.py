"""A watch, as a sequence of long polls."""

from typing import Any

from . import _errors as errors
from . import _values as values
from ._gateways import POLL, Gateways, Headers, Request, expect
from ._reader import Reader
from ._scope import Signal
from ._values import Batch, Change, Data, Range, decode, decode_optional

# Proxies limit a URL to about 8 KiB. With longer bounds, the client watches a wider range, and drops the other keys.
MAX_URL_BOUND = 512


class Watcher:
    def __init__(self, gateways: Gateways, prefix: Data, start: Data, end: Data, key: Data | None, after: int | None):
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
        self._params = {name: values.encode(bound) for name, bound in bounds.items() if bound}
        self._after = None if after is None else values.to_timestamp(after)
        self._gateways, self._closed = gateways, Signal()
        self._scope = gateways.scope.until(self._closed)

    def close(self) -> None:
        self._closed.end(errors.InvalidError("the watch is closed"))

    async def next_batch(self) -> Batch | None:
        """Returns None after close. After an error or a cancellation it can be called again."""
        try:
            if self._after is None:
                batch = Batch([], await Reader(self._gateways, self._scope).timestamp())
            else:
                batch = await self._poll(self._after)
        except errors.Error:
            if self._closed.reason:
                return None
            raise
        self._after = batch.timestamp
        return batch

    async def _poll(self, after: int) -> Batch:
        def parse(body: Any, _: Headers) -> Batch:
            expect(int(body["timestamp"]) >= after)
            changes = [Change(decode(c["key"]), decode_optional(c["value"])) for c in body["changes"]]
            return Batch([change for change in changes if change.key in self._keys], int(body["timestamp"]))

        params = self._params | {"from": str(after), "wait": f"{POLL:.0f}s"}
        request = Request("GET", "/watch", parse, params, wait=POLL, queued=False)
        while True:
            try:
                return await self._gateways.call(request, self._scope)
            except errors.Error as error:
                if not self._gateways.is_outage(error):
                    raise
