"""Runs one load of the shop from Python, on the data of the program in Go, and prints its figures."""

import argparse
import asyncio
import json
import random
import time
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from typing import LiteralString, Protocol

import psycopg

import shoal.aio

WARMUP = 1  # seconds
MAX_ID = 2**63 - 1


class Shop(Protocol):
    """One client of a system. The methods are those of `shop` in loads.go."""

    async def read(self, ids: list[int]) -> int: ...
    async def put(self, id: int, document: bytes) -> None: ...
    async def transfer(self, payer: int, payee: int) -> None: ...
    async def sign_up(self, id: int, address: str, row: bytes) -> None: ...
    async def order(self, id: int, customer: int, items: list[int]) -> None: ...
    async def insert(self, ids: list[int], rows: list[bytes]) -> None: ...


def key(table: str, id: int) -> str:
    return f"{table}/{id:016x}"


async def change(tx: shoal.aio.Transaction, keys: list[str], amounts: list[int]) -> None:
    for name, row, by in zip(keys, await tx.get_many(keys), amounts, strict=True):
        if row is None:
            raise LookupError(f"{name} does not exist: fill the shop first")
        tx.put(name, (int.from_bytes(row[:8]) + by).to_bytes(8) + row[8:])


class ShoalShop:
    """Has the keys of shoal.go. All clients share one DB."""

    def __init__(self, db: shoal.aio.DB, customers: int) -> None:
        self.db, self.stride = db, MAX_ID // customers

    def spread(self, table: str, ids: list[int]) -> list[str]:
        return [key(table, id * self.stride) for id in ids]

    async def read(self, ids: list[int]) -> int:
        keys = self.spread("customers", ids)
        rows = [await self.db.get(keys[0])] if len(keys) == 1 else await self.db.get_many(keys)
        return sum(row is not None for row in rows)

    async def put(self, id: int, document: bytes) -> None:
        await self.db.put(key("documents", id), document)

    async def transfer(self, payer: int, payee: int) -> None:
        await self.db.update(lambda tx: change(tx, self.spread("customers", [payer, payee]), [-1, 1]))

    async def sign_up(self, id: int, address: str, row: bytes) -> None:
        async def run(tx: shoal.aio.Transaction) -> None:
            if await tx.get(f"addresses/{address}") is not None:
                raise ValueError(f"{address} is taken")
            tx.put(f"addresses/{address}", key("users", id))
            tx.put(key("users", id), row)

        await self.db.update(run)

    async def order(self, id: int, customer: int, items: list[int]) -> None:
        keys = self.spread("customers", [customer]) + self.spread("items", items)

        async def run(tx: shoal.aio.Transaction) -> None:
            await change(tx, keys, [-len(items)] + [-1] * len(items))
            for line, item in enumerate(keys[1:]):
                tx.put(f"{key('lines', id)}/{line}", item)
            tx.put(key("orders", id), keys[0])

        await self.db.update(run)

    async def insert(self, ids: list[int], rows: list[bytes]) -> None:
        async def run(tx: shoal.aio.Transaction) -> None:
            for id, row in zip(ids, rows, strict=True):
                tx.put(key("events", id), row)

        await self.db.update(run)


class PostgresShop:
    """Sends the prepared statements of postgresql.go, in binary form. Each client has a connection of its own."""

    def __init__(self, connection: psycopg.AsyncConnection) -> None:
        self.cursor = connection.cursor(binary=True)

    async def run(self, statement: LiteralString, *arguments: object) -> None:
        await self.cursor.execute(statement, arguments, prepare=True)

    async def read(self, ids: list[int]) -> int:
        if len(ids) == 1:
            await self.run("SELECT amount, pad FROM customers WHERE id = %b::bigint", ids[0])
        else:
            await self.run("SELECT amount, pad FROM customers WHERE id = ANY(%b::bigint[])", ids)
        return len(await self.cursor.fetchall())

    async def put(self, id: int, document: bytes) -> None:
        upsert = "INSERT INTO documents VALUES (%b, %b) ON CONFLICT (id) DO UPDATE SET body = excluded.body"
        await self.run(upsert, id, document)

    async def transfer(self, payer: int, payee: int) -> None:
        await self.run("SELECT transfer(%b, %b)", payer, payee)

    async def sign_up(self, id: int, address: str, row: bytes) -> None:
        await self.run("INSERT INTO users VALUES (%b, %b, %b)", id, address, row)

    async def order(self, id: int, customer: int, items: list[int]) -> None:
        await self.run("SELECT place_order(%b, %b, %b::bigint[])", id, customer, items)

    async def insert(self, ids: list[int], rows: list[bytes]) -> None:
        await self.run("INSERT INTO events SELECT * FROM unnest(%b::bigint[], %b::bytea[])", ids, rows)


def operations(customers: int) -> dict[str, Callable[[Shop], Awaitable[None]]]:
    """Returns the operations of loads.go."""

    def new_id() -> int:
        return random.getrandbits(63)

    def distinct(n: int) -> list[int]:
        return sorted(random.sample(range(customers), n))

    async def read_all(shop: Shop, n: int) -> None:
        if await shop.read(distinct(n)) != n:
            raise LookupError("a customer does not exist: fill the shop first")

    return {
        "get": lambda shop: read_all(shop, 1),
        "get-20": lambda shop: read_all(shop, 20),
        "put": lambda shop: shop.put(new_id(), random.randbytes(1024)),
        "transfer": lambda shop: shop.transfer(*distinct(2)),
        "sign-up": lambda shop: shop.sign_up(new_id(), f"{new_id():016x}@example.com", random.randbytes(300)),
        "order": lambda shop: shop.order(new_id(), random.randrange(customers), distinct(8)),
        "insert-500": lambda shop: shop.insert(
            [new_id() for _ in range(500)], [random.randbytes(200) for _ in range(500)]
        ),
    }


async def connect(stack: AsyncExitStack, system: str, address: str, clients: int, customers: int) -> list[Shop]:
    if system == "shoal":
        return [ShoalShop(await stack.enter_async_context(shoal.aio.connect(address)), customers)] * clients
    url = f"postgres://postgres@{address}/postgres?sslmode=disable"
    return [
        PostgresShop(await stack.enter_async_context(await psycopg.AsyncConnection.connect(url, autocommit=True)))
        for _ in range(clients)
    ]


async def measure(system: str, address: str, load: str, customers: int, seconds: float) -> dict[str, float]:
    """Counts the operations that end within the measured time. Any failure ends the run."""
    name, clients = load.split("/")
    operation = operations(customers)[name]
    latencies: list[float] = []
    async with AsyncExitStack() as stack, asyncio.TaskGroup() as group:
        shops = await connect(stack, system, address, int(clients), customers)
        start = time.monotonic() + WARMUP

        async def client(shop: Shop) -> None:
            while (began := time.monotonic()) < start + seconds:
                await operation(shop)
                if start < (ended := time.monotonic()) < start + seconds:
                    latencies.append((ended - began) * 1000)

        for shop in shops:
            group.create_task(client(shop))
    latencies.sort()
    n = len(latencies)
    return {"rate": n / seconds, "p50_ms": latencies[n // 2], "p99_ms": latencies[n * 99 // 100]}


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("system", choices=["shoal", "postgresql"])
    parser.add_argument("address", help="the gateway's URL, or PostgreSQL's host and port")
    parser.add_argument("load", help="an operation with its number of clients, as in get/64")
    parser.add_argument("customers", type=int)
    parser.add_argument("seconds", type=float)
    print(json.dumps(asyncio.run(measure(**vars(parser.parse_args())))))
