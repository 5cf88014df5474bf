"""Queues of threads or tasks: for a connection, a lock, the puts of a lease, a counter, and a snapshot."""

import threading
from collections import OrderedDict
from collections.abc import Hashable
from typing import Self

from ._runtime import Wakeup
from ._scope import Scope


class Queues:
    """Admits a number of callers for each key, in the order of their arrival."""

    def __init__(self, capacity: int = 1) -> None:
        self._capacity, self._mutex = capacity, threading.RLock()
        # Each key has its admitted places and its waiting places.
        self._by_key: dict[Hashable, tuple[set[Place], OrderedDict[Place, None]]] = {}

    def place(self, key: Hashable = None) -> Place:
        """The place joins its queue only in Place.wait, so an interrupt before its owner's with block leaks nothing."""
        return Place(self, key)

    def join(self, place: Place) -> None:
        with self._mutex:
            _, waiting = self._by_key.setdefault(place.key, (set(), OrderedDict()))
            waiting[place] = None
            self._admit(place.key)

    def leave(self, place: Place) -> None:
        with self._mutex:
            if place.key in self._by_key:
                admitted, waiting = self._by_key[place.key]
                admitted.discard(place)
                waiting.pop(place, None)
                self._admit(place.key)

    def _admit(self, key: Hashable) -> None:
        admitted, waiting = self._by_key[key]
        while waiting and len(admitted) < self._capacity:
            place = next(iter(waiting))
            place.admit()  # in this order, a repetition after an interrupt still wakes the place
            admitted.add(place)
            waiting.pop(place, None)
        if not admitted:
            del self._by_key[key]

    def __contains__(self, key: Hashable) -> bool:
        return key in self._by_key


class Place:
    """A place in a queue. Its owner must leave it, admitted or not, and may do so twice."""

    def __init__(self, queues: Queues, key: Hashable) -> None:
        self._queues, self.key, self._admitted = queues, key, False
        self._wakeup: Wakeup | None = None

    def __enter__(self) -> Self:
        return self

    def leave(self, *_: object) -> None:
        try:
            self._queues.leave(self)
        except BaseException:  # an interrupt
            self._queues.leave(self)
            raise

    __exit__ = leave

    def admit(self) -> None:
        self._admitted = True
        if self._wakeup:
            self._wakeup.wake()

    async def wait(self, scope: Scope) -> bool:
        """Joins the queue, and reports whether the place is admitted before the scope ends."""
        self._queues.join(self)
        if self._admitted:
            return True
        self._wakeup = scope.runtime.wakeup()
        return await scope.wait_for(lambda: self._admitted, self._wakeup)
