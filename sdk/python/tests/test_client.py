"""What the shared scenarios of test/sdk do not cover. That package starts the cluster, and runs this file."""

import asyncio
import datetime
import functools
import multiprocessing
import os
import ssl
import time
import unittest
from collections.abc import Sequence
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


def fill(db: shoal.DB, keys: Sequence[str | bytes], value: str = "1") -> None:
    def function(tx: shoal.Transaction) -> None:
        for key in keys:
            tx.put(key, value)

    db.update(function)


class Blocking(unittest.TestCase):
    def setUp(self) -> None:
        self.db = self.enterContext(connect())

    def test_an_async_hook_is_refused(self) -> None:
        async def hook(_: object) -> None:
            pass

        self.assertRaises(shoal.InvalidError, self.db.update, lambda tx: tx.on_commit(hook))
        self.assertRaises(shoal.InvalidError, self.db.on_attempt, hook)
        self.assertRaises(shoal.InvalidError, shoal.aio.connect(URL).on_attempt, hook)
        with self.assertLogs("shoal"):
            self.db.update(lambda tx: tx.on_commit(lambda timestamp: hook(timestamp)))

    def test_an_error_shows_no_password(self) -> None:
        for url in "http://ann:secret@localhost/?x", "ann:secret@localhost", "http://ann:@/secret@localhost":
            self.assertRaisesRegex(shoal.InvalidError, "^(?!.*secret).*localhost", shoal.connect, url)

    def test_no_secret_is_sent_unencrypted(self) -> None:
        self.assertRaisesRegex(shoal.InvalidError, "https", shoal.connect, [URL, "http://127.0.0.1"], tls=TLS)
        self.assertRaisesRegex(shoal.InvalidError, "https", shoal.connect, "http://127.0.0.1.invalid", token=TOKEN)
        self.assertRaisesRegex(shoal.InvalidError, "^(?!.*secret).*https", shoal.connect, "http://a:secret@b.invalid")
        shoal.connect(["http://localhost", "http://127.0.0.1", "http://[::1]", "https://b.invalid"], token=TOKEN)

    def test_the_default_lease_outlasts_a_scheduler_that_hangs(self) -> None:
        with self.db.lease() as lease, mock.patch("time.monotonic", return_value=time.monotonic() + 21):
            self.assertFalse(lease.ended)

    def test_a_scan_yields_no_fetched_row_after_close(self) -> None:
        fill(self.db, ["fetched/1", "fetched/2"])
        with connect() as db:
            rows = db.scan("fetched/")
            next(rows)
        self.assertRaises(shoal.InvalidError, next, rows)

    def test_a_pair_as_a_prefix_gets_advice(self) -> None:
        self.assertRaisesRegex(shoal.InvalidError, "start=", self.db.delete_range, shoal.tuple.range("pair"))

    def test_the_time_of_a_timestamp(self) -> None:
        moment = datetime.datetime(2030, 1, 2, 3, 4, 5, 678000, datetime.UTC)
        self.assertEqual(shoal.time_of(shoal.timestamp_at(moment) + 7), moment)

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
        self.assertRaises(shoal.InvalidError, self.db.watch, after=float(self.db.now()))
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

    def test_a_counter_keeps_its_lease(self) -> None:
        def change(tx: shoal.Transaction) -> None:
            tx.add("kept/add", 2)
            tx.add("kept/mixed", -9)
            tx.max("kept/mixed", 3)
            tx.put("kept/own", "6", lease=lease)
            tx.add("kept/own")

        with self.db.lease() as lease:
            for key in ("kept/add", "kept/mixed"):
                self.db.put(key, "5", lease=lease)
            self.db.update(change)
            self.assertEqual([value for _, value in self.db.scan("kept/")], [b"7", b"3", b"7"])
        self.assertEqual(list(self.db.scan("kept/")), [])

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

    def test_a_holder_learns_that_its_key_was_deleted(self) -> None:
        with self.db.lease(60) as lease:
            lock = lease.lock("deleted")
            self.db.delete("deleted")
            self.assertTrue(lock.wait_lost(60))
            lease.lock("deleted", timeout=0)

    def test_no_scan_looks_complete_too_early(self) -> None:
        async def first() -> shoal.Row:
            return next(rows)

        fill(self.db, [f"loops/{i}" for i in range(3)])
        rows, failing = self.db.scan("loops/"), self.db.scan(limit=-1)
        self.assertEqual(len([asyncio.run(first()), *rows]), 3)
        for _ in range(2):
            self.assertRaises(shoal.InvalidError, next, failing)

    def test_a_moment_has_a_timestamp(self) -> None:
        self.assertEqual(shoal.timestamp_at(datetime.datetime.fromtimestamp(1.001, datetime.UTC)), 1001 << 18)

    def test_different_operations_on_one_key(self) -> None:
        def function(tx: shoal.Transaction) -> None:
            tx.add("mixed", 5)
            tx.min("mixed", 14)
            tx.max("greatest", -3)
            tx.max("greatest", -4)

        self.db.put("mixed", "10")
        self.db.update(function)
        self.assertEqual(self.db.get_many(["mixed", "greatest"]), [b"14", b"-3"])

    def test_calls_log_nothing(self) -> None:
        with self.assertNoLogs(level="DEBUG"):
            self.db.put("secret", "1")

    def test_hooks_see_each_attempt_and_a_read_of_the_snapshot_has_no_conflict(self) -> None:
        def function(tx: shoal.Transaction) -> None:
            (tx if tx.attempt == 1 else tx.snapshot()).get("hooked/read")
            self.db.add("hooked/read")
            tx.put("hooked/written", "")
            tx.on_commit(lambda _: 1 / 0)
            tx.on_commit(seen.append)

        seen: list[Any] = []
        with connect() as db, self.assertLogs("shoal"):
            db.on_attempt(seen.append)
            db.update(function)
        failed, committed, succeeded = seen
        self.assertEqual((failed.error.key, succeeded.error), (b"hooked/read", None))
        with self.db.view() as snapshot:
            self.assertEqual(snapshot.get_entry("hooked/written"), (b"hooked/written", b"", committed))

    def test_a_range_is_deleted_in_steps_beside_a_watch_of_one_key(self) -> None:
        fill(self.db, [f"steps/{i}" for i in range(1002)], "")
        batches = self.db.watch(key="steps/1", after=self.db.now())
        self.assertRaises(shoal.InvalidError, self.db.delete_range, "")
        self.assertEqual(self.db.delete_range("steps/", start="steps/1"), 1001)
        self.assertEqual(list(self.db.scan("steps/")), [(b"steps/0", b"")])
        self.assertEqual(next(batch.changes for batch in batches if batch.changes), [(b"steps/1", None)])


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)  # it is slow, and warns about a busy machine
        self.db = await self.enterAsyncContext(shoal.aio.connect(URL, **OPTIONS))

    async def test_concurrent_first_reads_share_a_snapshot(self) -> None:
        async with self.db.view() as snapshot:
            self.assertEqual(len(set(await asyncio.gather(*(snapshot.timestamp() for _ in range(4))))), 1)

    async def test_calls_take_effect_in_their_order(self) -> None:
        async def replace(tx: shoal.aio.Transaction) -> None:
            tx.put("order/0", "1")
            before = tx.get_many(["order/0", "order/1"])
            deletion = tx.delete_range("order/")
            after = tx.get_many(["order/0", "order/1"])
            tx.put("order/1", "2")
            tx.add("order/2", 3)
            self.assertEqual([row async for row in tx.scan("order/")], want)
            await deletion
            self.assertEqual([await before, await after], [[b"1", b"7"], [None, None]])

        want = [(b"order/1", b"2"), (b"order/2", b"3")]
        for i in 1, 2, 3:
            await self.db.put(f"order/{i}", "7")
        await self.db.update(replace)
        self.assertEqual([row async for row in self.db.scan("order/")], want)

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

    async def test_a_function_that_has_not_run_to_its_end_commits_nothing(self) -> None:
        async def helper(tx: shoal.aio.Transaction) -> None:
            tx.put("part/late", await tx.get("part/stored") or "1")

        async def forgetful(mistake: Any, tx: shoal.aio.Transaction) -> Any:
            tx.put("part/own", "1")
            return mistake(tx)

        for mistake in [
            helper,
            lambda tx: asyncio.gather(helper(tx), return_exceptions=True),
            lambda tx: tx.delete_range("part/").close(),
            lambda tx: (tx.delete(key) for key in "ab"),
        ]:
            with self.assertRaises(shoal.InvalidError):
                await self.db.update(functools.partial(forgetful, mistake))
        self.assertEqual(await self.db.get_many(["part/own", "part/late"]), [None, None])

    async def test_a_large_gather_does_not_begin_in_one_round_of_the_loop(self) -> None:
        async def function(_: shoal.aio.Transaction) -> None:
            begun.append(True)

        begun: list[bool] = []
        updates = asyncio.gather(*(self.db.update(function) for _ in range(300)))
        while not begun:  # noqa: ASYNC110
            await asyncio.sleep(0)
        self.assertLess(len(begun), 300)
        await updates

    async def test_the_calls_of_one_lease_do_not_fight_each_other(self) -> None:
        attempts: list[shoal.Attempt] = []
        self.db.on_attempt(attempts.append)
        async with await self.db.lease(60) as lease:
            await asyncio.gather(*(self.db.put(f"crowd/{i}", "1", lease=lease) for i in range(20)))
            self.assertLessEqual(max(attempt.number for attempt in attempts), 2)
            await asyncio.gather(*(lease.lock(f"free/{i}", timeout=0) for i in range(8)))
