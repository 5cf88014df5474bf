"""The calls of a DB, for both runtimes."""

import contextlib
import inspect
import logging
import time
import uuid
from collections.abc import Awaitable, Callable, Iterable
from typing import Any

from . import _errors as errors
from . import _tracing as tracing
from . import _values as values
from ._gateways import Gateways, Headers, Request, expect, to_json
from ._queues import Place, Queues
from ._reader import Reader
from ._runtime import PerProcess
from ._scan import Scan
from ._scope import Backoff, Scope, Signal
from ._transaction import Run
from ._values import Attempt, Data
from ._watch import consumer_path

# One transaction of DB.delete_range deletes this many keys, or keys with this many bytes.
STEP_KEYS, STEP_BYTES = 1000, 512 << 10
# A gateway keeps a snapshot for five minutes after each request.
HOLD_PAUSE = 60.0

# A few concurrent additions keep a key busy despite the network's delay.
ADDITIONS_PER_KEY = 8


def check_result(result: object, tx: object, advice: str) -> None:
    """Refuses the result of a function that has not run to its end."""
    if inspect.iscoroutine(result):
        result.close()
        raise errors.InvalidError(f"the function has returned a coroutine: {advice}")
    frame = result.gi_frame if inspect.isgenerator(result) else result.ag_frame if inspect.isasyncgen(result) else None
    if frame and any(variable is tx for variable in frame.f_locals.values()):
        raise errors.InvalidError("the function has returned a generator that still needs tx: use a loop or a list")


def notify[T](hooks: Iterable[Callable[[T], object]], value: T) -> None:
    """Only logs the exception of a hook. If update raised it, the caller would think that nothing was written."""
    for hook in hooks:
        try:
            check_result(hook(value), value, "a hook is never awaited")
        except Exception:
            logging.getLogger("shoal").exception("a hook of an update has failed")


class Core:
    def __init__(self, gateways: Gateways) -> None:
        self.gateways = gateways
        self.attempt_hooks: list[Callable[[Attempt], object]] = []
        # Each put with a lease changes the lease's number of keys, so concurrent ones would conflict.
        self._lease_writers = PerProcess(Queues)
        # The cluster serializes the additions to one key. They wait here, so that they do not use up MAX_REQUESTS.
        self._adders = PerProcess(lambda: Queues(ADDITIONS_PER_KEY))

    async def update[T](self, function: Callable[[Run], Awaitable[T]], timeout: float | None) -> T:
        scope = self.gateways.scope.within(timeout)
        scope.check()
        retries, backoff, number = self.gateways.retries(scope), Backoff(0.002, 0.25), 0
        place: Place | None = None
        previous: BaseException | None = None
        with tracing.span("update"), contextlib.ExitStack() as cleanup:
            while True:
                number, began, committing = number + 1, time.monotonic(), False
                run = Run(Reader(self.gateways, scope, {"begin": "true"}), number)
                try:
                    with tracing.span("attempt", number):
                        result = await function(run)
                        await run.finish()
                        if run.leases and not place:
                            place = cleanup.enter_context(self._lease_writers.get().place(min(run.leases)))
                            # The queue only avoids conflicts, so the run also commits if the wait times out.
                            await place.wait(retries)
                        committing = True
                        if run.writes or run.acks or run.commit_hooks:
                            notify(run.commit_hooks, await run.commit())
                except BaseException as error:
                    run.close()
                    notify(self.attempt_hooks, Attempt(number, time.monotonic() - began, error))
                    # If the timeout cuts a run short, the run before it explains why the time is over.
                    if previous and isinstance(error, errors.UnavailableError) and scope.remaining() <= 0:
                        raise previous from error
                    previous = error
                    if not committing or not isinstance(error, errors.TEMPORARY) or not await backoff.pause(retries):
                        raise
                else:
                    notify(self.attempt_hooks, Attempt(number, time.monotonic() - began, None))
                    return result

    def snapshot(self, timeout: float | None, at: int | None = None, stale: bool | float = False) -> Run:
        level = {} if stale is False else {"stale": "true"}
        if not isinstance(stale, bool):
            if not isinstance(stale, int | float) or not stale > 0 or at is not None:
                raise errors.InvalidError(f"stale is {stale!r}; it must be True, or without at an age above 0 seconds")
            level["max_stale"] = f"{stale:f}s"
        at = None if at is None else values.to_timestamp(at)
        return Run(Reader(self.gateways, self.gateways.scope.within(timeout), level, at))

    async def hold(self, run: Run) -> Callable[[], None]:
        """Keeps gc from deleting the versions of a snapshot, until the returned function is called."""

        async def renew(scope: Scope) -> None:
            while await scope.sleep(HOLD_PAUSE):
                with contextlib.suppress(errors.Error):  # if the snapshot is lost, its reads report that
                    await self.gateways.call(request, scope)

        params, ended = {"at": str(await run.timestamp())}, Signal()
        request = Request("POST", "/hold", lambda body, _: expect(body is None), params, queued=False)
        await self.gateways.call(request, run.reader.scope)
        run.reader.scope.runtime.spawn(renew(run.reader.scope.until(ended)))
        return lambda: ended.end(errors.InvalidError("the view has ended"))

    async def delete_range(self, prefix: Data, start: Data, end: Data, timeout: float | None) -> int:
        """Uses transactions, because a delayed copy of a request for /delete_range could delete later writes."""
        keys, scope, deleted = values.to_deleted_range(prefix, start, end), self.gateways.scope.within(timeout), 0

        async def step(run: Run) -> list[bytes]:
            scan, size = Scan(run, False, (b"", keys.start, keys.end), limit=STEP_KEYS, keys_only=True), 0
            while size < STEP_BYTES and (row := await scan.next_entry()):
                run.delete(row.key)
                size += len(row.key)
            return list(run.writes)

        try:
            while part := await self.update(step, scope.remaining()):
                deleted, keys.start = deleted + len(part), part[-1] + b"\0"
        except errors.Error as error:
            if deleted:
                text = f"at least {deleted} keys are deleted, and a repetition deletes the rest: {error}"
                raise errors.UndeterminedError(text) from error
            raise
        return deleted

    async def delete_consumer(self, name: str, timeout: float | None) -> None:
        request = Request("DELETE", consumer_path(name), lambda body, _: expect(body is None))
        try:
            await self.gateways.call(request, self.gateways.scope.within(timeout))
        except errors.Error as error:
            if request.in_doubt:
                raise errors.UndeterminedError(f"the consumer may be deleted now or later: {error}") from error
            raise

    async def add_with_ttl(self, name: Data, n: int, ttl: int, timeout: float | None) -> int:
        key = values.to_key(name)
        op = {"op": "add", "key": values.encode(key), "by": str(values.int64(n, key)), "ttl": values.to_seconds(ttl)}

        def parse(body: Any, _: Headers) -> int:
            [row] = body["results"]
            expect(row["key"] == op["key"])
            return int(values.decode(row["value"]))

        headers = {"Idempotency-Key": str(uuid.uuid4())}
        request = Request("POST", "/atomic", parse, body=to_json({"ops": [op]}), headers=headers)
        scope = self.gateways.scope.within(timeout)
        try:
            with self._adders.get().place(key) as place:
                if await place.wait(self.gateways.retries(scope)):
                    return await self.gateways.call(request, scope)
            text = f"the call has waited behind other additions to key {key[:100]!r} until its time was over"
            raise scope.interruption() or errors.UnavailableError(text)
        except errors.Error as error:
            if request.in_doubt:
                raise errors.UndeterminedError(f"the addition may be applied now or later: {error}") from error
            raise
