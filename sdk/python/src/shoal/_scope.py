"""Deadlines and signals. Each wait of a call takes its Scope, so whatever ends the call reaches each step."""

import copy
import math
import random
import time
from collections.abc import Callable
from typing import NamedTuple

from ._errors import Error, InvalidError, UnavailableError
from ._runtime import Runtime, Wakeup

# Timers refuse an infinite time.
LONGEST_WAIT = 3600.0


def deadline_after(timeout: float | None) -> float:
    if timeout is None:
        return math.inf
    if not isinstance(timeout, int | float) or math.isnan(timeout):
        raise InvalidError(f"the timeout is {timeout!r}; it must be a number of seconds")
    return time.monotonic() + timeout


class Signal:
    """The end of a DB, a watch, a lease or a lock. It takes no mutex, so a signal handler may end it."""

    def __init__(self) -> None:
        self.reason: Error | None = None
        self.listeners: set[Callable[[], None]] = set()

    def end(self, reason: Error) -> None:
        if self.reason is None:
            self.reason = reason
            for listener in self.listeners.copy():
                listener()


class Scope(NamedTuple):
    """Ends with the first of its signals, or at its deadline."""

    runtime: Runtime
    signals: tuple[Signal, ...]
    deadline: float = math.inf

    def within(self, timeout: float | None) -> Scope:
        return Scope(self.runtime, self.signals, min(self.deadline, deadline_after(timeout)))

    def until(self, signal: Signal) -> Scope:
        return Scope(self.runtime, (*self.signals, signal), self.deadline)

    def remaining(self) -> float:
        return self.deadline - time.monotonic()

    def interruption(self) -> Error | None:
        """Returns a copy of a signal's reason, because each raise adds to an exception's traceback."""
        for signal in self.signals:
            if signal.reason:
                return copy.copy(signal.reason)
        return None

    def has_ended(self) -> bool:
        return self.remaining() <= 0 or self.interruption() is not None

    def check_signals(self) -> None:
        if reason := self.interruption():
            raise reason

    def check(self) -> None:
        if self.has_ended():
            raise self.interruption() or UnavailableError("the call's timeout is over")

    def listen(self, listener: Callable[[], None]) -> None:
        """Calls a listener when a signal ends. The caller must then check whether the scope has already ended."""
        for signal in self.signals:
            signal.listeners.add(listener)

    def forget(self, listener: Callable[[], None]) -> None:
        for signal in self.signals:
            signal.listeners.discard(listener)

    async def wait_for(self, condition: Callable[[], bool], wakeup: Wakeup) -> bool:
        """Waits until the scope ends or a condition holds, and returns the condition."""
        try:
            self.listen(wakeup.wake)
            while not condition() and not self.has_ended():
                await wakeup.wait(max(0, min(self.remaining(), LONGEST_WAIT)))
            return condition()
        finally:
            self.forget(wakeup.wake)

    async def sleep(self, seconds: float | None) -> bool:
        """Sleeps, and returns False if the scope has ended."""
        await self.within(seconds).wait_for(lambda: False, self.runtime.wakeup())
        return not self.has_ended()


class Backoff:
    """Random pauses whose limit doubles."""

    def __init__(self, first: float, longest: float) -> None:
        self._limit, self._longest = first, longest

    async def pause(self, scope: Scope, least: float = 0) -> bool:
        """Waits before another attempt, and reports whether the scope allows it."""
        seconds = least + random.uniform(0, self._limit)
        self._limit = min(2 * self._limit, self._longest)
        return await scope.sleep(seconds)
