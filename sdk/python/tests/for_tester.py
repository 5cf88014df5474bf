"""Performs the calls of test/tester (see client_sdk_process.go): for_tester.py blocking|asyncio."""

import asyncio
import contextlib
import contextvars
import inspect
import json
import os
import queue
import ssl
import sys
import threading
from base64 import b64decode, b64encode
from typing import Any

import shoal
from shoal._runtime import finish

Fields = dict[str, Any]
BLOCKING, ACCESS = sys.argv[1] == "blocking", json.loads(os.environ["SHOAL_ACCESS"])


class OwnError(Exception):
    pass


class Aborted(Exception):
    pass


def connect() -> Any:
    tls, module = None, shoal if BLOCKING else shoal.aio
    if files := ACCESS.get("tls"):
        tls = ssl.create_default_context(cafile=files["CA"])
        tls.load_cert_chain(files["Cert"], files["Key"])
    return module.connect(ACCESS["http"], keyspace=ACCESS.get("keyspace"), tls=tls, timeout=60)


db, printing = connect(), threading.Lock()
calls: dict[int, Call] = {}
# Both are by the ID of a lease.
leases: dict[str, Any] = {}
locks: dict[str, Any] = {}
# Each call has its own thread or task, and so its own list.
attempts = contextvars.ContextVar[list[shoal.Attempt]]("attempts")
db.on_attempt(lambda attempt: attempts.get([]).append(attempt))


async def result(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


async def next_of(items: Any) -> Any:
    return next(items, None) if BLOCKING else await anext(items, None)


def row(key: bytes, value: bytes | None, version: int | None = None) -> Fields:
    text = None if value is None else b64encode(value).decode()
    return {"key": b64encode(key).decode(), "value": text, "version": str(version or 0)}


def key_of(text: str) -> bytes:
    """Packs a tuple again, so that the history shows any difference from the bytes of Go."""
    key = b64decode(text)
    return shoal.tuple.pack(*shoal.tuple.unpack(key)) if key.startswith(shoal.tuple.pack("t")) else key


def bounds(order: Fields) -> Fields:
    return {name: b64decode(order[name]) for name in ("prefix", "start", "end") if name in order}


def watched(order: Fields) -> Fields:
    """Selects a range of one key by that key, unless the key may be reserved."""
    keys = bounds(order)
    start = keys.get("start", b"")
    return {"key": start} if b"" < start < b"r" and keys["end"] == start + b"\0" else keys


def described(error: BaseException) -> Fields:
    return {"error": type(error).__name__, "text": str(error)}


class Call:
    def __init__(self, order: Fields) -> None:
        self.id, self.order, self.limit = order["id"], order, {"timeout": order.get("timeout")}
        self.at = int(order["at"]) if "at" in order else None
        self.inbox: Any = queue.SimpleQueue() if BLOCKING else asyncio.Queue()
        self.items: Any = db.watch(**watched(order), after=self.at) if order["op"] == "watch" else None
        self.committed, self.runs, self.cancelled = 0, 0, False

    def start(self) -> None:
        if BLOCKING:
            threading.Thread(target=finish, args=[self.run()]).start()
        else:
            self.task = asyncio.create_task(self.run())

    def cancel(self) -> None:
        self.cancelled = True
        if not BLOCKING:
            asyncio.get_running_loop().call_soon(self.task.cancel)  # after the task's first step
        elif self.order["op"] == "watch":  # no other call of a thread can be cancelled
            self.items.close()

    def report(self, event: str, fields: Fields) -> None:
        with printing:
            print(json.dumps({"id": self.id, "event": event} | fields), flush=True)

    async def run(self) -> None:
        try:
            fields = await self.perform(self.order)
        except BaseException as error:
            fields = described(error)
        del calls[self.id]
        self.report("end", fields)

    async def perform(self, order: Fields) -> Fields:
        name = order.get("lease", "")
        match order["op"]:
            case "ready":
                pass
            case "close":
                await result(db.close())
            case "update":
                function = (lambda tx: finish(self.function(tx))) if BLOCKING else self.function
                attempts.set([])
                await result(db.update(function, **self.limit))
                seen = [(attempt.number, attempt.error is None) for attempt in attempts.get()]
                assert seen == [(n, n == self.runs) for n in range(1, self.runs + 1)], seen
                return {"timestamp": str(self.committed)}
            case "view":
                stale = "stale" in order and (order["stale"] or True)
                view = db.view(at=self.at, stale=stale, hold=order.get("hold", False), **self.limit)
                async with contextlib.AsyncExitStack() as stack:
                    snapshot = stack.enter_context(view) if BLOCKING else await stack.enter_async_context(view)
                    await self.function(snapshot)
            case "alone":
                await self.function(db)
            case "watch":
                await self.watch()
            case "lease":
                lease = await result(db.lease(order["ttl"], **self.limit))
                leases[lease.id] = lease
                return {"lease": lease.id}
            case "revoke":
                await result(leases[name].revoke(**self.limit))
            case "lock":
                locks[name] = await result(leases[name].lock(b64decode(order["key"]), **self.limit))
                return {"timestamp": str(locks[name].token)}
            case "unlock":
                await result(locks[name].release(**self.limit))
            case _:
                return await self.step(db, order)
        return {}

    async def watch(self) -> None:
        while batch := await next_of(self.items):
            with contextlib.suppress(shoal.Error):
                assert shoal.timestamp_at(shoal.time_of(batch.timestamp)) <= await result(db.now(timeout=1))
            self.report("batch", {"timestamp": str(batch.timestamp), "rows": [row(*c) for c in batch.changes]})
            if (await result(self.inbox.get()))["op"] == "return":
                return
        assert self.cancelled, "a watch has ended by itself"

    async def function(self, tx: Any) -> Any:
        self.report("run", {})
        self.runs += 1
        writes = False
        try:
            while (order := await result(self.inbox.get()))["op"] not in ("return", "raise", "mistake"):
                writes = writes or order["op"] == "put"
                try:
                    self.report("step", await self.step(tx, order))
                except shoal.Error as error:
                    self.report("step", described(error))
        except asyncio.CancelledError:
            raise Aborted from None
        if order["op"] == "raise":
            raise OwnError
        if order["op"] == "mistake":
            return self.mistake(tx)
        if writes:
            assert tx.attempt == order["attempt"]
            with contextlib.suppress(shoal.Error):  # update must report an ignored error by itself
                tx.on_commit(lambda timestamp: setattr(self, "committed", timestamp))

    def mistake(self, tx: Any) -> Any:
        async def helper() -> None:
            with contextlib.suppress(shoal.Error):
                tx.put("mistake", await tx.get("mistake") or "1")

        match self.id % (2 if BLOCKING else 3):
            case 0:
                return helper()
            case 1:
                return (tx.put(key, "1") for key in ["mistake"])
        self.forgotten = asyncio.gather(helper(), helper())

    async def step(self, on: Any, order: Fields) -> Fields:
        key, limit = key_of(order.get("key", "")), self.limit if on is db else {}
        if order.get("peek") and self.order["op"] == "update":
            on = on.snapshot()
        match order["op"]:
            case "timestamp":
                return {"timestamp": str(await result(on.timestamp()))}
            case "get" if order.get("versions"):
                return {"rows": [row(*await result(on.get_entry(key)) or (key, None))]}
            case "get" if on is db and self.id % 2:
                return {"rows": [row(key, value) for value in await result(db.get_many([key], **limit))]}
            case "get":
                return {"rows": [row(key, await result(on.get(key, **limit)))]}
            case "get-many":
                return {"rows": [row(b"", value) for value in await result(on.get_many(map(key_of, order["keys"])))]}
            case "scan":
                options = {"reverse": order["reverse"], "limit": order["limit"] or None, "keys_only": order["keysOnly"]}
                self.items = (on.scan_entries if order["versions"] else on.scan)(**bounds(order), **options, **limit)
                return await self.step(on, {"op": "next"})
            case "next":
                found = await next_of(self.items)
                return {"rows": [row(*found)] if found else []}
            case "put":
                expiry = {"ttl": order["ttl"] or None, "lease": leases.get(order["lease"])}
                await result(on.put(key, b64decode(order["value"]), **expiry, **limit))
            case "delete":
                await result(on.delete(key, **limit))
            case "delete-range":
                await result(on.delete_range(**bounds(order), **limit))
            case "add" if on is db:
                await result(db.add_with_ttl(key, int(order["by"]), order["ttl"], **limit))
            case "add" | "max" | "min":
                getattr(on, order["op"])(key, int(order["by"]))
            case "fence":
                await result(on.fence(locks[order["lease"]]))
            case unknown:
                raise NotImplementedError(unknown)
        return {}


def receive(line: str | bytes) -> None:
    order = json.loads(line)
    call = calls.get(order["id"])
    if "begins" in order:
        call = calls[order["id"]] = Call(order)
        call.start()
    elif call and order["op"] == "cancel":
        call.cancel()
    elif call:
        call.inbox.put_nowait(order)


async def main() -> None:
    if BLOCKING:
        for text in sys.stdin:
            receive(text)
    else:
        lines = asyncio.StreamReader(limit=1 << 30)
        await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
        async for line in lines:
            receive(line)
    os._exit(0)  # the interpreter was killed, and this program dies with it


finish(main()) if BLOCKING else asyncio.run(main())
