"""Retries, watches, leases and locks, for both runtimes."""

import contextlib
import math
import os
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Iterator
from typing import TypeVar

from . import _errors as errors
from . import _values as values
from ._gateways import Gateways, pauses
from ._transaction import Run
from ._values import Batch, Change, Data

T = TypeVar("T")

POLL_SECONDS = 10
RENEWALS_PER_TTL = 3
# The holder of a lease gives up a little early, because its clock may be slower than the scheduler's.
USABLE_SHARE = 0.99
# How long a gateway may keep a request for the turn at a lock, in seconds.
TURN_WAIT = 1


class Core:
    def __init__(self, gateways: Gateways) -> None:
        self.gateways = gateways
        self.leases: set[Lease] = set()

    async def close(self) -> None:
        self.gateways.closed = True
        for lease in list(self.leases):
            lease.end("the lease is no longer renewed, because the DB is closed")
        await self.gateways.runtime.close()

    async def update(self, function: Callable[[Run], Awaitable[T]]) -> tuple[T, int | None]:
        """Returns the result of the function's last run, and the timestamp of its commit."""
        deadline, backoff, retry = time.monotonic() + self.gateways.timeout, pauses(0.002, 0.25), False
        while True:
            with contextlib.closing(Run(self.gateways, writes=True)) as run:
                result = await function(run)
                run.check()
                try:
                    return result, await run.commit(retry)
                except errors.TEMPORARY:
                    if not await self.gateways.pause(backoff, deadline):
                        raise
            retry = True

    @contextlib.contextmanager
    def view(self, at: int | None) -> Iterator[Run]:
        with contextlib.closing(Run(self.gateways, writes=False, at=at)) as run:
            yield run
            run.check()

    async def watch(self, prefix: Data, after: int | None) -> AsyncGenerator[Batch, None]:
        params = {"prefix": values.encode(values.to_bound(prefix)), "wait": f"{POLL_SECONDS}s"}
        if after is None:
            after = await Run(self.gateways, writes=False).timestamp()
            yield Batch([], after)
        while True:
            position = {"from": str(after)}
            answer = await self.gateways.call("GET", "/watch", params | position, timeout=math.inf, wait=POLL_SECONDS)
            changes = [
                Change(values.decode(c["key"]), values.decode_optional(c["value"])) for c in answer.body["changes"]
            ]
            after = int(answer.body["timestamp"])
            yield Batch(changes, after)

    async def lease(self, ttl: int) -> "Lease":
        # A grant whose answer is lost leaves a lease without keys, which expires unnoticed.
        answer = await self.gateways.call("POST", "/leases", body={"ttl": values.to_seconds(ttl)})
        lease = Lease(self, answer.body["id"], ttl, answer.began)
        self.leases.add(lease)
        self.gateways.runtime.spawn(lease.keep_alive())
        return lease


class Lease:
    def __init__(self, core: Core, id: str, ttl: int, granted: float) -> None:
        self.core, self.id, self._ttl = core, id, ttl
        # _renewed is when the last successful request was sent, so the holder gives up before the cluster does.
        self._renewed = granted
        self._reason: str | None = None
        self._ended = core.gateways.runtime.event()
        self._pid = os.getpid()

    def _remaining(self) -> float:
        return self._renewed + USABLE_SHARE * self._ttl - time.monotonic()

    def end(self, reason: str) -> None:
        self._reason = self._reason or reason
        self._ended.set()
        self.core.leases.discard(self)

    def has_ended(self) -> bool:
        """Reads the clock itself, because the renewer may hang in a request, or may not have run since a pause."""
        if self._remaining() <= 0:
            self.end(f"no renewal of the lease has succeeded for its ttl of {self._ttl} s")
        return self._reason is not None

    async def wait(self, timeout: float | None) -> bool:
        deadline = math.inf if timeout is None else time.monotonic() + timeout
        while not self.has_ended() and time.monotonic() < deadline:
            await self._ended.wait(min(self._remaining(), deadline - time.monotonic()))
        return self.has_ended()

    async def keep_alive(self) -> None:
        pause = self._ttl / RENEWALS_PER_TTL
        while not await self.wait(max(0.1, self._renewed + pause - time.monotonic())):
            try:
                path = f"/leases/{self.id}/renew"
                answer = await self.core.gateways.call("POST", path, timeout=self._remaining())
            except errors.LeaseEndedError as error:
                self.end(str(error))
            except errors.Error:
                continue  # the lease lasts until its time is over
            else:
                if not self.has_ended():
                    self._renewed = answer.began

    async def revoke(self) -> None:
        self.end("the lease was revoked")
        with contextlib.suppress(errors.LeaseEndedError):
            await self.core.gateways.call("DELETE", f"/leases/{self.id}")

    def is_inherited(self) -> bool:
        """Whether this is a forked process, which must leave the lease and its locks to its parent."""
        return self._pid != os.getpid()

    async def leave(self) -> None:
        """Ends a with block. A lease that cannot be revoked expires."""
        if not self.is_inherited():
            with contextlib.suppress(errors.Error):
                await self.revoke()

    async def lock(self, name: Data, timeout: float | None) -> "Lock":
        key = values.to_key(name)
        began, backoff = time.monotonic(), pauses(0.004, 0.1)
        deadline = math.inf if timeout is None else began + timeout
        while not self.has_ended():
            token = await self._try_lock(key)
            if token is not None:
                return Lock(self, key, token)
            if not await self.core.gateways.pause(backoff, deadline):
                raise errors.LockedError(f"another holder has lock {key[:100]!r}")
            if deadline - time.monotonic() > TURN_WAIT:
                await self._await_turn(key, time.monotonic() - began)
        raise errors.LeaseEndedError(self._reason)

    async def _await_turn(self, key: bytes, waited: float) -> None:
        """Waits in the lock's queue, whose waiters would always be faster than one that only polls."""
        params = {"key": values.encode(key), "waited": f"{int(waited * 1000) + 1}ms"}
        with contextlib.suppress(errors.Error):  # the next attempt reports an error that lasts
            await self.core.gateways.call("POST", "/turn", params, timeout=TURN_WAIT, wait=TURN_WAIT)

    async def _try_lock(self, key: bytes) -> int | None:
        """Uses a transaction, because a delayed copy of a conditional put could take the lock after its release."""
        run = Run(self.core.gateways, writes=True)
        if (await run.get([key]))[0].value is not None:
            return None
        run.put(key, self.id, None, self.id)
        try:
            return await run.commit(retry=False)
        except errors.TEMPORARY:
            return None
        except BaseException as error:
            if isinstance(error, errors.UndeterminedError) or not isinstance(error, errors.Error):
                self.abandon(key)
            raise

    def abandon(self, key: bytes) -> None:
        """Lets the lease expire. Otherwise it could hold a lock that its program will never release."""
        self.end(f"the lease is no longer renewed, because it is unknown whether it holds lock {key[:100]!r}")


class Lock:
    def __init__(self, lease: Lease, key: bytes, token: int) -> None:
        self.lease, self.key, self.token = lease, key, token
        self.released = False

    def fence(self, run: Run) -> Coroutine[None, None, None]:
        """Counts the fence at once, so that a caller who forgets to await it cannot commit."""
        run.open_fences += 1
        return self._check(run)

    async def _check(self, run: Run) -> None:
        with run.step():
            if self.lease.has_ended() or (await run.get([self.key]))[0].version != str(self.token):
                raise errors.LockLostError(
                    f"lock {self.key[:100]!r} is no longer held: it was released or deleted, or its lease has ended"
                )
        run.open_fences -= 1

    async def release(self) -> None:
        async def delete(run: Run) -> None:
            await self.fence(run)
            run.delete(self.key)

        try:
            if not self.released:
                await self.lease.core.update(delete)
        except errors.LockLostError:
            raise
        except BaseException:
            self.lease.abandon(self.key)
            raise
        self.released = True

    async def leave(self, failed: bool) -> None:
        """Ends a with block, and does not hide the block's own exception."""
        if self.lease.is_inherited():
            return
        try:
            await self.release()
        except errors.Error:
            if not failed:
                raise
