"""A lease, with the holder's own clock for its end."""

import contextlib
import os
import time
from typing import Any

from . import _errors as errors
from . import _values as values
from ._gateways import GRACE, Gateways, Headers, Request, expect, to_json
from ._scope import Scope, Signal, deadline_after

RENEWALS_PER_TTL = 3
# The two thirds that remain at a renewal outlast the replacement of a scheduler that hangs.
DEFAULT_TTL = 30
# The holder of a lease gives up a little early, because its clock may be slower than the scheduler's.
USABLE_SHARE = 0.99


async def grant(gateways: Gateways, ttl: int, timeout: float | None) -> Lease:
    seconds = values.to_seconds(ttl)

    def parse(body: Any, _: Headers) -> str:
        expect(body["ttl"] == seconds and str(body["id"]).isalnum())
        return str(body["id"])

    # A grant whose answer is lost leaves a lease without keys, which expires unnoticed.
    request = Request("POST", "/leases", parse, body=to_json({"ttl": seconds}))
    id = await gateways.call(request, gateways.scope.within(timeout))
    return Lease(gateways, id, ttl, request.began)


class Lease:
    def __init__(self, gateways: Gateways, id: str, ttl: int, granted: float) -> None:
        self.gateways, self.id, self._ttl = gateways, id, ttl
        # _renewed is when the last successful request was sent, so the holder gives up before the cluster does.
        self._renewed = granted
        self._ended, self._pid = Signal(), os.getpid()
        self.scope = Scope(gateways.scope.runtime, (self._ended, *gateways.scope.signals))
        self.scope.runtime.spawn(self._keep_alive())

    def _remaining(self) -> float:
        return self._renewed + USABLE_SHARE * self._ttl - time.monotonic()

    def end(self, reason: str) -> None:
        self._ended.end(errors.LeaseEndedError(reason))

    def reason(self) -> errors.Error | None:
        """Returns why the lease has ended, or None. It reads the clock, because a pause may delay the renewer."""
        if self.gateways.scope.has_ended():
            self.end("the lease is no longer renewed, because the DB is closed")
        elif self._remaining() <= 0:
            self.end(f"no renewal of the lease has succeeded for its ttl of {self._ttl} s")
        return self.scope.interruption()

    async def wait(self, scope: Scope, timeout: float | None) -> bool:
        """Waits until the lease or the scope ends, and returns False if the timeout comes first."""
        deadline = deadline_after(timeout)
        while not self.reason() and not scope.has_ended():
            if time.monotonic() >= deadline:
                return False
            await scope.sleep(min(self._remaining(), deadline - time.monotonic()))
        return True

    async def _keep_alive(self) -> None:
        pause = self._ttl / RENEWALS_PER_TTL
        try:
            while not await self.wait(self.scope, max(0.1, self._renewed + pause - time.monotonic())):
                await self._renew()
        finally:
            if not self.reason():
                self.end("the lease is no longer renewed, because its task was cancelled or its event loop has ended")

    async def _renew(self) -> None:
        path = f"/leases/{self.id}/renew"
        request = Request("POST", path, lambda body, _: expect(body["id"] == self.id), queued=False)
        try:
            await self.gateways.call(request, self.scope.within(self._remaining()))
        except errors.LeaseEndedError as error:
            self.end(str(error))
        except errors.Error:
            pass  # the lease lasts until its time is over
        else:
            if not self.reason():
                self._renewed = request.began

    async def revoke(self, timeout: float | None) -> None:
        self.end("the lease was revoked")
        request = Request("DELETE", f"/leases/{self.id}", lambda body, _: expect(body is None))
        with contextlib.suppress(errors.LeaseEndedError):
            await self.gateways.call(request, self.gateways.scope.within(timeout))

    def is_inherited(self) -> bool:
        """Whether this is a forked process, which must leave the lease and its locks to its parent."""
        return self._pid != os.getpid()

    async def leave(self) -> None:
        """Ends a with block. It tries for no longer than the lease needs to expire by itself."""
        if not self.is_inherited():
            with contextlib.suppress(errors.Error):
                await self.revoke(min(max(GRACE, self._remaining()), self.gateways.timeout))
