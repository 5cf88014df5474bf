"""What the shared scenarios of test/sdk do not cover. That package starts the cluster, and runs this file."""

import asyncio
import multiprocessing
import os
import ssl
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

import httpx

import shoal

URL, TOKEN = os.environ["SHOAL_URL"], os.environ["SHOAL_TOKEN"]
TLS = ssl.create_default_context(cafile=os.environ["SHOAL_CA"])
OPTIONS: dict[str, Any] = {"keyspace": "python", "token": TOKEN, "tls": TLS}


def connect(**changed: Any) -> shoal.DB:
    return shoal.connect(URL, **OPTIONS | changed)


class Blocking(unittest.TestCase):
    def setUp(self) -> None:
        self.db = self.enterContext(connect())

    def test_access(self) -> None:
        certified = ssl.create_default_context(cafile=os.environ["SHOAL_CA"])
        certified.load_cert_chain(os.environ["SHOAL_CERT"], os.environ["SHOAL_KEY"])
        with connect(token=None, tls=certified) as db:
            db.put("é", "ü")
        with connect(token=os.environ["SHOAL_READER"]) as db:
            self.assertEqual(db.get("é".encode()), "ü".encode())
            self.assertRaises(shoal.DeniedError, db.put, "é", "other")
        with connect(token="wrong") as db:
            self.assertRaises(shoal.DeniedError, db.get, "é")
        with connect(tls=None, timeout=0.5) as db:
            self.assertRaises(shoal.UnavailableError, db.get, "é")

    def test_mistakes(self) -> None:
        async def asynchronous(tx: shoal.Transaction) -> None:
            tx.put("mistake", "1")

        def failing(tx: shoal.Transaction) -> None:
            tx.put("mistake", "1")
            raise KeyError

        self.assertRaises(shoal.InvalidError, shoal.connect, "127.0.0.1:8379")
        self.assertRaises(shoal.InvalidError, self.db.put, "mistake", 5)
        self.assertRaises(shoal.InvalidError, self.db.put, "\ud800", "1")
        self.assertRaises(shoal.InvalidError, self.db.put, "mistake", "1", ttl=1)
        self.assertRaises(shoal.NotIntegerError, self.db.add, "mistake", 1.5)
        self.assertRaises(shoal.InvalidError, self.db.update, asynchronous)
        self.assertRaises(shoal.TooLargeError, next, self.db.scan(b"\xfb\xef\xbe" * 2730))
        self.assertRaises(KeyError, self.db.update, failing)
        self.assertRaises(shoal.InvalidError, self.db.update(lambda tx: tx).put, "mistake", "1")
        self.assertIsNone(self.db.get("mistake"))
        self.db.close()
        self.assertRaises(shoal.InvalidError, self.db.get, "mistake")

    def test_threads_and_forks_share_a_db(self) -> None:
        def increment(_: int) -> None:
            self.db.update(lambda tx: tx.put("shared", str(int(tx.get("shared") or 0) + 1)))

        def work() -> None:
            with ThreadPoolExecutor(3) as threads:
                list(threads.map(increment, range(9)))

        work()  # the children inherit open connections
        children = [multiprocessing.get_context("fork").Process(target=work) for _ in range(3)]
        for child in children:
            child.start()
        work()
        for child in children:
            child.join()
        self.assertEqual([child.exitcode for child in children], [0, 0, 0])
        self.assertEqual(self.db.get("shared"), b"45")

    def test_a_forked_process_leaves_a_lock_to_its_parent(self) -> None:
        with self.db.lease() as lease, lease.lock("inherited") as lock:

            def leave() -> None:
                with lease, lock:
                    pass

            child = multiprocessing.get_context("fork").Process(target=leave)
            child.start()
            child.join()
            self.assertEqual(child.exitcode, 0)
            self.db.update(lambda tx: tx.fence(lock))

    def test_a_lease_outlives_its_ttl(self) -> None:
        with self.db.lease(5) as lease:
            self.db.put("expiring/leased", "1", lease=lease)
            self.db.put("expiring/timed", "1", ttl=2)
            self.assertFalse(lease.wait_ended(6))
            while self.db.get("expiring/timed"):
                time.sleep(0.1)
            self.assertEqual(self.db.get("expiring/leased"), b"1")
        self.assertTrue(lease.ended)
        self.assertEqual(list(self.db.scan("expiring/")), [])
        self.assertRaises(shoal.LeaseEndedError, self.db.put, "expiring/late", "1", lease=lease)

    def test_a_lock_is_exclusive_and_fences(self) -> None:
        with self.db.lease() as first, self.db.lease() as second:
            with first.lock("lock") as earlier:
                self.assertRaises(shoal.LockedError, first.lock, "lock", timeout=0)
                self.assertRaises(shoal.LockedError, second.lock, "lock", timeout=0.1)
            lock, later = first.lock("lock"), []
            self.assertGreater(lock.token, earlier.token)

            def overtaken(tx: shoal.Transaction) -> None:
                tx.fence(lock)
                url = f"{URL}/v1/keyspaces/python/txn/leases/{first.id}"
                httpx.delete(url, headers={"Authorization": f"Bearer {TOKEN}"}, verify=TLS, trust_env=False)
                later.append(second.lock("lock"))
                tx.put("fenced", "1")

            self.assertRaises(shoal.LockLostError, self.db.update, overtaken)
            self.assertIsNone(self.db.get("fenced"))
            self.assertRaises(shoal.LockLostError, lock.release)
            self.assertTrue(lock.wait_lost(60))
            later[0].release()


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)  # it is slow, and warns about a busy machine
        self.db = await self.enterAsyncContext(shoal.aio.connect(URL, **OPTIONS))

    async def test_concurrent_first_reads_share_a_snapshot(self) -> None:
        async with self.db.view() as snapshot:
            self.assertEqual(len(set(await asyncio.gather(*(snapshot.timestamp() for _ in range(4))))), 1)

    async def test_a_watch_begins_now_and_can_be_cancelled(self) -> None:
        await self.db.put("watched/old", "1")
        batches = self.db.watch("watched/")
        self.assertEqual((await anext(batches)).changes, [])
        await self.db.delete("watched/old")
        while not (changes := (await anext(batches)).changes):
            pass
        self.assertEqual(changes, [(b"watched/old", None)])
        with self.assertRaises(TimeoutError):
            await asyncio.wait_for(anext(batches), 0.1)

    async def test_tasks_take_turns_at_a_lock(self) -> None:
        tokens = []

        async def hold(lease: shoal.aio.Lease) -> None:
            async with await lease.lock("turns") as lock:
                tokens.append(lock.token)
                await self.db.update(lambda tx: tx.fence(lock))
                tokens.append(lock.token)

        async with await self.db.lease() as lease:
            await asyncio.gather(*(hold(lease) for _ in range(4)))
        self.assertEqual((tokens, len(set(tokens))), (sorted(tokens), 4))

    async def test_a_fence_that_is_not_awaited_prevents_the_commit(self) -> None:
        async def forgetful(tx: shoal.aio.Transaction) -> None:
            tx.fence(lock).close()
            tx.put("unfenced", "1")

        async with await self.db.lease() as lease:
            lock = await lease.lock("forgotten")
        with self.assertRaisesRegex(shoal.InvalidError, "await"):
            await self.db.update(forgetful)
        self.assertIsNone(await self.db.get("unfenced"))

    async def test_a_paused_holder_knows_its_loss_at_once(self) -> None:
        lock = await (await self.db.lease(60)).lock("paused")
        with mock.patch("time.monotonic", return_value=time.monotonic() + 60):
            self.assertTrue(lock.lost)
        with self.assertRaises(shoal.LockLostError):
            await self.db.update(lambda tx: tx.fence(lock))
