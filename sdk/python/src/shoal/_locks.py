"""The locks of one lease.

A gateway takes and releases each lock. This module queues the lease's callers, notices lost locks, and deletes the
keys that unanswered requests leave behind. The manual's page "The client" gives the reasons.
"""

import contextlib
import threading
import time
from collections.abc import Coroutine
from dataclasses import dataclass
from typing import Any

from . import _errors as errors
from . import _values as values
from ._gateways import POLL, Headers, Request
from ._lease import Lease
from ._queues import Place, Queues
from ._reader import Reader, Stored
from ._scope import Scope, Signal
from ._transaction import Run
from ._values import Data

# How long a gateway may need for its answer, after the time to wait for a lock is over.
ANSWER_SECONDS = 5.0
# The pause between two reads of the locks' keys, which grows with their number.
WATCH_PAUSE, PAUSE_PER_LOCK = 0.3, 0.005
# The pauses between the reads of a key in doubt double up to DOUBT_PAUSE. After DOUBT_SECONDS, no request for the key
# can still be in flight, and the reads end.
DOUBT_PAUSE, DOUBT_SECONDS = 10.0, 600.0


@dataclass
class Doubt:
    """A key for which a request has had no answer, so that the lease may hold it although no caller does."""

    since: float
    next_read: float = 0
    released: int = 0
    """The greatest token for which a delete may still arrive. No caller may get that token."""


def parse_token(_: Any, headers: Headers) -> int:
    int(headers[b"shoal-timestamp"])  # other servers send an ETag too
    return int(headers[b"etag"].removeprefix(b"W/").strip(b'"'))


class Locks:
    def __init__(self, lease: Lease) -> None:
        self.lease, self._gateways = lease, lease.gateways
        # A gateway cannot tell the callers of one lease apart, so only one of them asks for a key or holds it.
        self._callers = Queues()
        self.held: set[Lock] = set()
        self._doubts: dict[bytes, Doubt] = {}
        self._mutex, self._watching = threading.RLock(), False

    async def take(self, name: Data, timeout: float | None) -> Lock:
        key, waiting = values.to_key(name), self.lease.scope.within(timeout)
        if self.lease.is_inherited():
            raise errors.InvalidError("the lease belongs to the parent process: make another one after the fork")
        self._check_lease()
        self._begin_watching()
        place = self._callers.place(key)
        try:
            token = await self._ask(key, waiting) if await place.wait(waiting) else None
            self._check_lease()
            if token is None:
                raise errors.LockedError(f"another holder has lock {key[:100]!r}")
            return Lock(self, key, token, place)
        except BaseException as error:
            if not isinstance(error, errors.Error):  # an interrupt can come after the gateway's answer
                self.doubt(key)
            place.leave()
            raise

    def _check_lease(self) -> None:
        reason = self.lease.reason()
        if reason:
            raise reason

    async def _ask(self, key: bytes, waiting: Scope) -> int | None:
        """Returns the token, or None if the lock is taken until the time to wait is over."""
        began = time.monotonic()
        scope = waiting._replace(deadline=max(began, waiting.deadline) + ANSWER_SECONDS)
        while True:
            try:
                token = await self._put(key, max(0, min(POLL, waiting.remaining())), time.monotonic() - began, scope)
                if token is not None and token <= self._released(key):
                    await self.delete(key, token, scope)
                elif token is not None or waiting.has_ended():
                    return token
            except errors.Error as error:
                if not self._gateways.is_outage(error) or scope.remaining() <= 0:
                    raise

    async def _put(self, key: bytes, wait: float, waited: float, scope: Scope) -> int | None:
        params = {"key": values.encode(key), "lease": self.lease.id, "wait": f"{int(wait * 1000)}ms"}
        headers = {"If-None-Match": "*", "Shoal-Waited-Ms": str(int(waited * 1000))}
        request = Request("PUT", "/keys", parse_token, params, self.lease.id, headers, wait, queued=wait == 0)
        try:
            return await self._gateways.call(request, scope)
        except errors.LockedError:
            return None
        except errors.LeaseEndedError as error:
            self.lease.end(str(error))
            raise
        finally:
            if request.in_doubt:
                self.doubt(key)

    async def delete(self, key: bytes, token: int, scope: Scope) -> bool:
        """Returns False if the key no longer had the token. After an exception, the watcher deletes the key."""
        params, headers = {"key": values.encode(key)}, {"If-Match": f'"{token}"'}
        request = Request("DELETE", "/keys", lambda _, got: got[b"shoal-timestamp"], params, headers=headers)
        try:
            await self._gateways.call(request, scope)
        except errors.LockedError:
            return request.in_doubt  # an earlier copy may have deleted it
        except BaseException:
            self.doubt(key, token)
            raise
        return True

    def _released(self, key: bytes) -> int:
        with self._mutex:
            return self._doubts[key].released if key in self._doubts else 0

    def doubt(self, key: bytes, released: int = 0) -> None:
        with self._mutex:
            self._doubts[key] = Doubt(time.monotonic(), released=max(self._released(key), released))

    def _begin_watching(self) -> None:
        with self._mutex:
            if not self._watching:
                self._watching = True
                self.lease.scope.runtime.spawn(self._watch())

    async def _watch(self) -> None:
        scope = self.lease.scope
        while await scope.sleep(max(WATCH_PAUSE, PAUSE_PER_LOCK * len(self.held))):
            with contextlib.suppress(errors.Error):  # an outage that lasts ends the lease
                await self.verify(list(self.held.copy()), scope)
                await self._resolve_doubts(scope.within(ANSWER_SECONDS))

    async def _read(self, keys: list[bytes], scope: Scope) -> dict[bytes, Stored]:
        return await Reader(self._gateways, scope, queued=False).get(list(set(keys)))

    async def verify(self, locks: list[Lock], scope: Scope) -> None:
        found = await self._read([lock.key for lock in locks], scope)
        for lock in locks:
            if found[lock.key].version != lock.token and lock in self.held:
                lock.lose()

    async def _resolve_doubts(self, scope: Scope) -> None:
        now = time.monotonic()
        due = {key: d for key, d in self._doubts.copy().items() if d.next_read <= now and key not in self._callers}
        for key, (value, version) in (await self._read(list(due), scope)).items():
            doubt, token = due[key], version if value == self.lease.id.encode() else None
            with self._mutex:
                if key in self._callers or self._doubts[key] is not doubt:
                    continue  # a caller has come since the read, and may have got this token
                if token:
                    doubt.released = max(doubt.released, token)
                elif now - doubt.since > DOUBT_SECONDS:
                    del self._doubts[key]
                doubt.next_read = now + min(now - doubt.since, DOUBT_PAUSE)
            if token:
                await self.delete(key, token, scope)


class Lock:
    def __init__(self, locks: Locks, key: bytes, token: int, place: Place) -> None:
        self._locks, self.key, self.token, self._place = locks, key, token, place
        self._lost, self._released, self._release_began = Signal(), False, False
        self._scope = locks.lease.scope.until(self._lost)
        locks.held.add(self)

    def _loss(self) -> errors.LockLostError:
        cause = self._locks.lease.reason() or "it was released, deleted or overwritten, or its lease has ended"
        return errors.LockLostError(f"lock {self.key[:100]!r} is no longer held: {cause}")

    def lose(self) -> None:
        self._lost.end(self._loss())
        self._locks.held.discard(self)
        self._place.leave()

    def abandon(self) -> None:
        """Lets the watcher finish a release that was interrupted at any point."""
        self._release_began = True
        self._locks.held.discard(self)
        self._locks.doubt(self.key, self.token)
        self._place.leave()

    def is_lost(self) -> bool:
        return bool(self._lost.reason or self._locks.lease.reason())

    async def wait_lost(self, timeout: float | None) -> bool:
        return await self._locks.lease.wait(self._scope, timeout)

    def fence(self, run: Run) -> Coroutine[None, None, None]:
        """Counts the fence at once, so that a caller who forgets to await it cannot commit."""
        run.open_steps += 1
        return self._check(run)

    async def _check(self, run: Run) -> None:
        with run:
            if self.is_lost():
                raise self._loss()
            entry = await run.get_entry(self.key, conflicts=True)
            if not entry or entry.version != self.token:
                # The snapshot may be older than the lock, so only a new read shows whether the lock is lost.
                with contextlib.suppress(errors.Error):
                    await self._locks.verify([self], run.reader.scope)
                raise self._loss()
        run.open_steps -= 1

    async def release(self, timeout: float | None) -> None:
        if self._released:
            return
        if self.is_lost():
            raise self._loss()
        scope, repeated = self._scope.within(timeout), self._release_began
        self._release_began = True
        self._locks.held.discard(self)
        try:
            self._released = await self._locks.delete(self.key, self.token, scope) or repeated
        except errors.Error as error:
            text = f"lock {self.key[:100]!r} is released in the background, or ends with its lease: {error}"
            raise errors.UndeterminedError(text) from error
        finally:
            self._place.leave()
        if not self._released:
            self.lose()
            raise self._loss()

    async def leave(self, failed: bool) -> None:
        """Ends a with block. It raises only LockLostError: other errors would seem to come from the block's commits."""
        if self._locks.lease.is_inherited():
            return
        try:
            await self.release(ANSWER_SECONDS)
        except errors.UndeterminedError:
            pass
        except errors.LockLostError:
            if not failed:
                raise
