class Error(Exception):
    """The base of all errors of this package. After each but UndeterminedError, nothing was or will be written."""


class UndeterminedError(Error):
    """A commit has had no final answer, and may be applied now or later.

    Do not repeat the transaction, unless it first reads whether its earlier run has committed.
    """


class ConflictError(Error):
    """Other transactions have changed or locked a key until the time was over."""

    key: bytes | None = None
    """The contended key, if it is known."""
    range: tuple[bytes, bytes] | None = None
    """The start and the end of the scanned range that contains the key, if there is one. An empty end means no end."""


class UnavailableError(Error):
    """No gateway has served the call in time."""


class ThrottledError(Error):
    """The gateway or the keyspace has been at one of its limits until the time was over."""


class FullError(Error):
    """The keyspace or the disks have no space. Deletions still succeed."""


class TooLargeError(Error):
    """A key or a transaction exceeds a limit."""


class TooOldError(Error):
    """The snapshot is gone, or a watch would miss changes. Read the keys again."""


class NotIntegerError(Error):
    """An addition has met a value that is no decimal integer of 64 bits, or the sum is none."""


class InvalidError(Error):
    """The call can never succeed: an argument is wrong, the keyspace does not exist, or the DB is closed."""


class DeniedError(Error):
    """The token or certificate is not valid or lacks a grant, or the keyspace is disabled."""


class UnsupportedError(Error):
    """The cluster holds raw keys, or must be upgraded first."""


class LeaseEndedError(Error):
    """A lease has ended, or its holder must assume so."""


class LockedError(Error):
    """Another holder has had the lock until the time was over."""


class LockLostError(Error):
    """The holder of a lock no longer holds it."""


class FencedError(Error):
    """Another watch has taken the name of a consumer, or the consumer was deleted."""


class AcknowledgedError(Error):
    """A batch has been acknowledged before, such as by an update that has raised UndeterminedError."""


# The codes of the gateway's OpenAPI document.
BY_CODE: dict[str, type[Error]] = {
    "invalid": InvalidError,
    "wrong_method": UnsupportedError,  # the gateway is older than this package
    "key_reused": InvalidError,
    "check_failed": LockedError,  # only the requests for locks have checks
    "changed": ConflictError,
    "conflict": ConflictError,
    "unavailable": UnavailableError,
    "undetermined": UnavailableError,  # the request is repeated, and Request.in_doubt records the doubt
    "busy": ThrottledError,
    "full": FullError,
    "too_large": TooLargeError,
    "too_old": TooOldError,
    "not_integer": NotIntegerError,
    "overflow": NotIntegerError,
    "unauthenticated": DeniedError,
    "denied": DeniedError,
    "unsupported": UnsupportedError,
    "not_found": LeaseEndedError,  # this package reads keys in batches, where an absent key is no error
    "fenced": FencedError,
    "acknowledged": AcknowledgedError,
}

TEMPORARY = (ConflictError, UnavailableError, ThrottledError)
