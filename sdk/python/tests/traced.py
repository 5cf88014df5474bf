"""Runs an update that loses against another one, and prints its spans for test/sdk: traced.py URL KEYSPACE."""

import asyncio
import json
import sys

from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

import shoal

URL, KEYSPACE = sys.argv[1:]
attempts: list[shoal.Attempt] = []


def restock(attempt: int) -> None:
    if attempt == 1:
        with shoal.connect(URL, keyspace=KEYSPACE) as db, shoal.tag("restock"):
            db.put("stock/pears", "1")


def blocking() -> None:
    def checkout(tx: shoal.Transaction) -> None:
        list(tx.scan("stock/"))
        restock(tx.attempt)
        tx.put("order", "1")

    with shoal.connect(URL, keyspace=KEYSPACE) as db:
        db.on_attempt(attempts.append)
        db.update(checkout)


async def concurrent() -> None:
    async def checkout(tx: shoal.aio.Transaction) -> None:
        _ = [row async for row in tx.scan("stock/")]
        await asyncio.to_thread(restock, tx.attempt)
        tx.put("order", "1")

    async with shoal.aio.connect(URL, keyspace=KEYSPACE) as db:
        db.on_attempt(attempts.append)
        await db.update(checkout)


exporter, provider = InMemorySpanExporter(), TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(exporter))
trace.set_tracer_provider(provider)
with trace.get_tracer("shop").start_as_current_span("request"), shoal.tag("checkout größe\n"):
    if KEYSPACE == "asyncio":
        asyncio.run(concurrent())
    else:
        blocking()

conflict = attempts[0].error
assert isinstance(conflict, shoal.ConflictError)
assert (conflict.key, conflict.range) == (b"stock/pears", (b"stock/", b"stock0"))
spans = [
    {
        "name": span.name,
        "trace": f"{span.context.trace_id:032x}",
        "id": f"{span.context.span_id:016x}",
        "parent": f"{span.parent.span_id:016x}" if span.parent else "",
        "error": span.status.description,
    }
    for span in exporter.get_finished_spans()
]
print(json.dumps(spans))
