"""Queues of threads or tasks: for a connection, for a lock, for the puts of a lease, and for a snapshot."""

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

    def join(self, key: Hashable = None) -> "Place":
        place = Place(self, key)
        with self._mutex:
            _, waiting = self._by_key.setdefault(key, (set(), OrderedDict()))
            waiting[place] = None
            self._admit(key)
        return place

    def leave(self, place: "Place") -> None:
        with self._mutex:
            if place.key in self._by_key:
                admitted, waiting = self._by_key[place.key]
                admitted.discard(place)
                waiting.pop(place, None)
                self._admit(place.key)

    def _admit(self, key: Hashable) -> None:
        admitted, waiting = self._by_key[key]
        if waiting and len(admitted) < self._capacity:
            place, _ = waiting.popitem(last=False)
            admitted.add(place)
            place.admit()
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

    def __exit__(self, *_: object) -> None:
        self.leave()

    def leave(self) -> None:
        self._queues.leave(self)

    def admit(self) -> None:
        self._admitted = True
        if self._wakeup:
            self._wakeup.wake()

    async def wait(self, scope: Scope) -> bool:
        """Reports whether the place is admitted before the scope ends."""
        if self._admitted:
            return True
        self._wakeup = scope.runtime.wakeup()
        return await scope.wait_for(lambda: self._admitted, self._wakeup)
