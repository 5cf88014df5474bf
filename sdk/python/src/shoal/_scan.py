"""Scans that merge a snapshot with the writes of its transaction."""

import collections
from collections.abc import Coroutine
from dataclasses import dataclass

from . import _values as values
from ._errors import InvalidError
from ._transaction import Run
from ._values import Data, Entry, Range, Row

FIRST_PAGE, LARGEST_PAGE = 100, 10_000


@dataclass
class Scan:
    run: Run
    conflicts: bool
    bounds: tuple[Data, Data, Data]
    """The prefix, the start and the end."""
    reverse: bool = False
    limit: int | None = None
    keys_only: bool = False
    versions: bool = False
    _has_begun: bool = False

    def _begin(self) -> None:
        self._whole = values.to_range(*self.bounds)
        if self.limit is not None and (not isinstance(self.limit, int) or self.limit < 0):
            raise InvalidError(f"the limit is {self.limit!r}; it must be an integer, and not negative")
        if self._whole.start not in self._whole:
            self.limit = 0
        own = (write for write in self.run.writes.items() if write[0] in self._whole)
        self._own = collections.deque(sorted(own, reverse=self.reverse))
        self._deleted = self.run.deleting.copy()
        self._page: collections.deque[Entry] = collections.deque()
        self._position: dict[str, str] | None = self._whole.fields()
        self._page_size, self._count = self.limit or FIRST_PAGE, 0
        self._seen, self._has_begun = Range(b"\0", b"\0"), True
        if self.conflicts and self.limit != 0:
            self.run.ranges.append(self._seen)

    async def next_row(self) -> Row | None:
        entry = await self.next_entry()
        return entry and Row(entry.key, entry.value)

    async def next_entry(self) -> Entry | None:
        """Records only the part of the range that its caller has seen. After a cancellation it can be called again."""
        with self.run:
            self.run.reader.scope.check_signals()  # also before a row that is already fetched
            if not self._has_begun:
                self._begin()
            if self._count == self.limit:
                return None
            entry, seen = await self._merge(), self._seen
            seen.start, seen.end = self._whole.start, self._whole.end
            if entry and self.reverse:
                seen.start = entry.key
            elif entry:
                seen.end = entry.key + b"\0"
            self._count += 1
            return entry

    async def _merge(self) -> Entry | None:
        own, page = self._own, self._page
        while True:
            while not page and self._position:
                await self._fetch(self._position)
            if not own:
                return page.popleft() if page else None
            key, write = own[0]
            if page and (page[0].key > key if self.reverse else page[0].key < key):
                return page.popleft()
            own.popleft()
            stored = page.popleft().value if page and page[0].key == key else None
            value = b"" if self.keys_only and write.operations else write.over(key, stored)
            if value is not None:
                return Entry(key, b"" if self.keys_only else value, None)

    async def _fetch(self, position: dict[str, str]) -> None:
        size = min(self._page_size, LARGEST_PAGE)
        flags = {"reverse": self.reverse, "keys_only": self.keys_only, "versions": self.versions}
        options = {name: "true" for name, is_set in flags.items() if is_set} | {"limit": str(size)}
        rows, cursor = await self.run.reader.page(position, options)
        if self._deleted:
            rows = [row for row in rows if not any(row.key in keys for keys in self._deleted)]
        self._page.extend(rows)
        self._position, self._page_size = position | {"cursor": cursor} if cursor else None, 4 * size


def delete_range(run: Run, prefix: Data, start: Data, end: Data) -> Coroutine[None, None, None]:
    """Takes effect at once for the later calls of the run, and returns the search for the stored keys.

    It counts as an open step until that search succeeds, so that a partial or unawaited deletion cannot commit.
    """

    async def delete_stored() -> None:
        stored = Scan(Run(run.reader), False, (b"", keys.start, keys.end), keys_only=True)
        with run:
            while row := await stored.next_entry():
                if row.key not in run.writes:
                    run.delete(row.key)
        run.deleting.remove(keys)
        run.open_steps -= 1

    with run:
        keys = values.to_deleted_range(prefix, start, end)
        for key in [key for key in run.writes if key in keys]:
            run.delete(key)
    if keys.start in keys:
        run.ranges.append(keys)
    run.deleting.append(keys)
    run.open_steps += 1
    return delete_stored()
