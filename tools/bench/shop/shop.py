"""Runs the shop's gets and transfers through a gateway, on the data of the program in Go, and prints its figures."""

import argparse
import asyncio
import json
import random
import time

import shoal.aio

WARMUP = 1  # seconds


class Shop:
    def __init__(self, db: shoal.aio.DB, customers: int) -> None:
        self.db, self.customers = db, customers

    def keys(self, n: int) -> list[str]:
        """Returns the keys of some different customers, as `spread` in shoal.go forms them."""
        stride = (2**63 - 1) // self.customers
        return [f"customers/{customer * stride:016x}" for customer in random.sample(range(self.customers), n)]

    async def get(self) -> None:
        found(await self.db.get(self.keys(1)[0]))

    async def get_20(self) -> None:
        for row in await self.db.get_many(self.keys(20)):
            found(row)

    async def transfer(self) -> None:
        keys = self.keys(2)

        async def move(tx: shoal.aio.Transaction) -> None:
            for key, row, change in zip(keys, map(found, await tx.get_many(keys)), (-1, 1), strict=True):
                tx.put(key, (int.from_bytes(row[:8]) + change).to_bytes(8) + row[8:])

        await self.db.update(move)


def found(row: bytes | None) -> bytes:
    if row is None:
        raise LookupError("a customer does not exist: fill the shop first")
    return row


async def measure(url: str, load: str, customers: int, seconds: float) -> dict[str, float]:
    """Counts the operations that end within the measured time. Any failure ends the run."""
    name, clients = load.split("/")
    latencies: list[float] = []
    async with shoal.aio.connect(url) as db, asyncio.TaskGroup() as group:
        shop = Shop(db, customers)
        operation = {"get": shop.get, "get-20": shop.get_20, "transfer": shop.transfer}[name]
        start = time.monotonic() + WARMUP

        async def client() -> None:
            while (began := time.monotonic()) < start + seconds:
                await operation()
                if start < (ended := time.monotonic()) < start + seconds:
                    latencies.append((ended - began) * 1000)

        for _ in range(int(clients)):
            group.create_task(client())
    latencies.sort()
    n = len(latencies)
    return {"rate": n / seconds, "p50_ms": latencies[n // 2], "p99_ms": latencies[n * 99 // 100]}


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("url", help="the gateway")
    parser.add_argument("load", help="get, get-20 or transfer, with the number of clients, as in get/64")
    parser.add_argument("-customers", type=int, default=300_000)
    parser.add_argument("-duration", type=lambda text: float(text.removesuffix("s")), default=3.0)
    parser.add_argument("-servers", help="ignored: this program does not measure the servers' CPU time")
    flags = parser.parse_args()
    print(json.dumps(asyncio.run(measure(flags.url, flags.load, flags.customers, flags.duration))))
