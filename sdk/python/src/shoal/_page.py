"""Pages of a range. Their cursors have the format of page.go, which explains it."""

import base64
import binascii
import contextlib
from typing import NamedTuple

from . import _values as values
from ._errors import InvalidError
from ._scan import Scan
from ._transaction import Run
from ._values import Data, Range, Row

FORMAT, CHECKSUM_SIZE = b"\x01", 4


class Page(NamedTuple):
    rows: list[Row]
    next: str | None
    """The cursor of the next page, or None after the last."""


async def read_page(
    run: Run,
    conflicts: bool,
    bounds: tuple[Data, Data, Data],
    cursor: str | None,
    limit: int,
    reverse: bool,
    keys_only: bool,
) -> Page:
    with run:
        if not isinstance(limit, int) or limit < 1:
            raise InvalidError(f"the size of a page is {limit!r}; it must be an integer, and at least 1")
        keys = values.to_range(*bounds)
        if cursor is not None and cursor != "":
            boundary = boundary_of(cursor, keys)
            keys = Range(keys.start, boundary) if reverse else Range(boundary, keys.end)
        # One more row shows whether another page follows.
        scan, rows = Scan(run, conflicts, (b"", keys.start, keys.end), reverse, limit + 1, keys_only), []
        while row := await scan.next_row():
            rows.append(row)
    if len(rows) <= limit:
        return Page(rows, None)
    last = rows[limit - 1].key
    return Page(rows[:limit], cursor_at(last if reverse else last + b"\0"))


def cursor_at(boundary: bytes) -> str:
    content = FORMAT + boundary
    return base64.urlsafe_b64encode(content + binascii.crc32(content).to_bytes(CHECKSUM_SIZE)).decode().rstrip("=")


def boundary_of(cursor: str, keys: Range) -> bytes:
    boundary = b""
    with contextlib.suppress(ValueError, TypeError):
        boundary = base64.urlsafe_b64decode(cursor + "=" * (-len(cursor) % 4))[len(FORMAT) : -CHECKSUM_SIZE]
    if not boundary or cursor_at(boundary) != cursor:
        raise InvalidError("the cursor is damaged: pass it unchanged, or begin again without one")
    if boundary not in keys:
        raise InvalidError(
            "the cursor lies outside of the range: pass the range of its page, or begin again without a cursor"
        )
    return boundary
