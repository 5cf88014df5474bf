"""Runs the steps of test/sdk, one for each line of input: driver.py blocking|asyncio URLS KEYSPACE SECONDS."""

import asyncio
import contextlib
import inspect
import json
import os
import ssl
import sys
import time
from base64 import b64decode, b64encode
from collections.abc import AsyncIterator
from typing import Any

import shoal
from shoal._runtime import finish

BLOCKING = sys.argv[1] == "blocking"
connect: Any = shoal.connect if BLOCKING else shoal.aio.connect
tls = None
if sys.argv[2].startswith("https:"):
    tls = ssl.create_default_context(cafile=os.environ["SHOAL_CA"])
    tls.load_cert_chain(os.environ["SHOAL_CERT"], os.environ["SHOAL_KEY"])
db = connect(sys.argv[2].split(","), keyspace=sys.argv[3] or None, tls=tls, timeout=float(sys.argv[4]))
trace: list[bytes] = []
marked: int | None = None
lock: Any = None


async def result(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


async def items(source: Any) -> AsyncIterator[Any]:
    if BLOCKING:
        for item in source:
            yield item
    else:
        async for item in source:
            yield item


async def update(body: Any, timeout: float | None) -> None:
    await result(db.update((lambda tx: finish(body(tx))) if BLOCKING else body, timeout=timeout))


async def run_all(steps: list[dict[str, Any]], on: Any, first: bool) -> None:
    for step in steps:
        await run(step, on, first)


async def run(step: dict[str, Any], on: Any, first: bool) -> None:
    global marked, lock
    key, value, end = (b64decode(step.get(name, "")) for name in ("key", "value", "end"))
    keys, steps = [b64decode(k) for k in step.get("keys", [])], step.get("steps", [])
    timeout = step["timeout"] / 1000 if "timeout" in step else None
    match step["op"]:
        case "update":
            runs = 0

            async def body(tx: Any) -> None:
                nonlocal runs
                runs += 1
                await run_all(steps, tx, runs == 1)

            await update(body, timeout)
        case "view" | "viewMarked":
            async with contextlib.AsyncExitStack() as stack:
                view = db.view(at=marked if step["op"] == "viewMarked" else None)
                await run_all(
                    steps, stack.enter_context(view) if BLOCKING else await stack.enter_async_context(view), True
                )
        case "meanwhile" if first:
            await run_all(steps, db, True)
        case "outlast" if not first:
            time.sleep(timeout or 0)  # noqa: ASYNC251
        case "close":
            await result(db.close())
        case "deleteRange":
            await result(on.delete_range(key))
        case "putWithTTL":
            await result(on.put(key, value, ttl=3600))
        case "addWithTTL":
            await result(db.add_with_ttl(key, 1, 3600))
        case "lock":
            lock = await result((await result(db.lease(3600))).lock(key))
        case "unlock":
            await result(lock.release(timeout=timeout))
        case "ignore":
            with contextlib.suppress(shoal.Error):
                await run_all(steps, on, first)
        case "pause":
            print("null", flush=True)
            sys.stdin.readline()
        case "mark":
            marked = await result(on.timestamp())
        case "get":
            trace.append(await result(on.get(key)) or b"absent")
        case "getMany":
            trace.extend(found or b"absent" for found in await result(on.get_many(keys)))
        case "put":
            await result(on.put(key, value))
        case "delete":
            await result(on.delete(key))
        case "add":
            await result(on.add(key, int(step["n"])))
        case "scan":
            rows = on.scan(key, start=value, end=end, reverse=step.get("reverse", False), limit=step.get("limit"))
            async for row in items(rows):
                trace.append(row.key + b"=" + row.value)
                if step.get("break"):
                    break
        case "page":
            options = {"cursor": step.get("cursor"), "limit": step.get("limit", 0), "reverse": "reverse" in step}
            page = await result(on.page(key, start=value, end=end, **options))
            trace.extend([*(row.key + b"=" + row.value for row in page.rows), (page.next or "").encode()])
        case "transfer":
            source, target = await result(on.get_many(keys))
            on.put(keys[0], str(int(source) - int(step["n"])))
            on.put(keys[1], str(int(target) + int(step["n"])))
        case "watch":
            async for batch in items(db.watch(key, key=keys[0] if keys else None, after=int(step["n"]))):
                trace.extend(change.value or b"absent" for change in batch.changes)
                if trace[-1:] == [b"absent"]:
                    break


async def main() -> None:
    for line in sys.stdin:
        trace.clear()
        try:
            await run(json.loads(line), db, True)
        except shoal.Error as error:
            print(repr(error)[:300], file=sys.stderr)
            if isinstance(error, shoal.ConflictError):
                trace.append(error.key or b"")
            trace.append(b"!" + type(error).__name__.removesuffix("Error").encode())
        print(json.dumps([b64encode(entry).decode() for entry in trace]), flush=True)
    await result(db.close())


finish(main()) if BLOCKING else asyncio.run(main())
