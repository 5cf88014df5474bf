"""A client for Shoal's HTTP gateway, with serializable transactions, watches, leases and locks.

    db = shoal.connect("http://127.0.0.1:8379")
    db.update(lambda tx: tx.put("copy", tx.get("original") or "none"))

Module shoal.aio has the same interface for asyncio.
"""

from . import aio
from . import tuple as tuple  # in __all__, it would hide the built-in type after `from shoal import *`
from ._blocking import DB, Lease, Lock, Snapshot, Transaction, Watch, connect
from ._errors import (
    AcknowledgedError,
    ConflictError,
    DeniedError,
    Error,
    FencedError,
    FullError,
    InvalidError,
    LeaseEndedError,
    LockedError,
    LockLostError,
    NotIntegerError,
    ThrottledError,
    TooLargeError,
    TooOldError,
    UnavailableError,
    UndeterminedError,
    UnsupportedError,
)
from ._page import Page
from ._tracing import tag
from ._values import Attempt, Batch, Change, Entry, Row, time_of, timestamp_at

__all__ = [
    "DB",
    "AcknowledgedError",
    "Attempt",
    "Batch",
    "Change",
    "ConflictError",
    "DeniedError",
    "Entry",
    "Error",
    "FencedError",
    "FullError",
    "InvalidError",
    "Lease",
    "LeaseEndedError",
    "Lock",
    "LockLostError",
    "LockedError",
    "NotIntegerError",
    "Page",
    "Row",
    "Snapshot",
    "ThrottledError",
    "TooLargeError",
    "TooOldError",
    "Transaction",
    "UnavailableError",
    "UndeterminedError",
    "UnsupportedError",
    "Watch",
    "aio",
    "connect",
    "tag",
    "time_of",
    "timestamp_at",
]
