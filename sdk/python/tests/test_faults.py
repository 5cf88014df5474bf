"""A proxy before the gateway loses, delays and forges requests and answers."""

import asyncio
import base64
import contextlib
import http.client
import http.server
import os
import queue
import socket
import ssl
import threading
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

from test_client import TLS, TOKEN, URL, connect, fill

import shoal
from shoal import _gateways, _http, _locks, _runtime, _scope, _tasks, _threads

Answer = tuple[int, list[tuple[str, str]], bytes]
NOTICE: Answer = (200, [], b'{"status":"maintenance","timestamp":"1"}')
NOT_FOUND: Answer = (404, [], b"<html>")
# Limits each wait for something that must happen.
LONG = 60
# The proxies have no TLS, because a slow handshake would outlast the short timeouts of some tests.
OPTIONS: dict[str, Any] = {"keyspace": "python", "token": TOKEN}
EXPIRED = ssl.create_default_context(cafile=os.environ["SHOAL_CA"])
EXPIRED.load_cert_chain(os.environ["SHOAL_EXPIRED_CERT"], os.environ["SHOAL_EXPIRED_KEY"])
BEGIN_WITH_FIRST_URL = mock.patch("random.randrange", return_value=0)


class Request(http.server.BaseHTTPRequestHandler):
    server: Proxy

    def forward(self) -> Answer:
        with contextlib.closing(http.client.HTTPSConnection(URL.removeprefix("https://"), context=TLS)) as gateway:
            gateway.request(self.command, self.path, self.body, dict(self.headers))
            got = gateway.getresponse()
            return got.status, [h for h in got.getheaders() if h[0] != "Transfer-Encoding"], got.read()

    def forward_to_raw_keys(self) -> Answer:
        self.path = self.path.replace("/txn/", "/raw/")
        return self.forward()

    def do_GET(self) -> None:
        self.body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.server.holds(self):
            self.server.held.put(self)
            self.rfile.read()  # until the client gives up
            return
        status, headers, body = self.server.answer(self)
        self.send_response_only(status)
        for header in headers:
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_PUT = do_DELETE = do_GET


class Proxy(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, test: unittest.TestCase) -> None:
        super().__init__(("127.0.0.1", 0), Request)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.answer: Callable[[Request], Answer] = Request.forward
        self.holds: Callable[[Request], bool] = lambda _: False
        self.held: queue.Queue[Request] = queue.Queue()
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()
        test.addCleanup(self.server_close)
        test.addCleanup(self.shutdown)

    def handle_error(self, *_: Any) -> None:
        pass  # a client has left


class Blocking(unittest.TestCase):
    def setUp(self) -> None:
        self.proxy, self.direct = Proxy(self), self.enterContext(connect())
        self.db = self.enterContext(shoal.connect(self.proxy.url, **OPTIONS, timeout=3600))

    def test_a_wait_ends_although_its_time_is_over_before_it_begins(self) -> None:
        def wait_briefly() -> None:
            for nanoseconds in range(2000):
                _runtime.finish(_threads.ThreadWakeup().wait(nanoseconds / 1e9))

        waiter = threading.Thread(target=wait_briefly, daemon=True)
        waiter.start()
        waiter.join(LONG)
        self.assertFalse(waiter.is_alive())

    def test_a_notice_answers_no_request(self) -> None:
        lease = self.db.lease(4)
        self.proxy.answer = lambda r: r.forward() if "/begin" in r.path else NOTICE
        self.assertRaises(shoal.UnavailableError, self.db.get, "notice", timeout=0.1)
        self.assertRaises(shoal.UnavailableError, list, self.db.scan("notice", timeout=0.1))
        self.assertRaises(shoal.UnavailableError, self.db.lease, timeout=0.1)
        self.assertRaises((shoal.UndeterminedError, shoal.UnavailableError), self.db.put, "notice", "1", timeout=1)
        self.assertRaises(shoal.LeaseEndedError, lease.lock, "notice")
        self.assertIn("no renewal", str(lease.reason))

    def test_an_address_without_a_gateway_is_left(self) -> None:
        self.proxy.answer = lambda _: NOT_FOUND
        self.assertRaisesRegex(shoal.InvalidError, "404", self.db.get, "absent")
        urls = [self.proxy.url, Proxy(self).url]
        for _ in range(8):
            with shoal.connect(urls, **OPTIONS) as db:
                self.assertIsNone(db.get("absent"))

    def test_a_silent_gateway_outlasts_no_timeout_and_fails_no_block(self) -> None:
        with self.db.lease(6) as lease, lease.lock("silent"):
            self.proxy.holds = lambda _: True
            self.assertRaises(shoal.UnavailableError, self.db.get, "silent", timeout=0.05)
            self.assertRaises(shoal.UnavailableError, self.db.put, "silent", "1", timeout=0.05)

    def test_a_delayed_release_does_not_free_the_next_holder(self) -> None:
        lease = self.db.lease(LONG)
        first = lease.lock("delayed")
        self.proxy.holds = lambda r: r.command == "DELETE" or "/batch" in r.path
        self.assertRaises(shoal.UndeterminedError, first.release, timeout=2)
        self.proxy.holds = lambda _: False
        second = lease.lock("delayed")
        while not self.proxy.held.empty():
            self.proxy.held.get().forward()
        self.assertGreater(second.token, first.token)
        self.db.update(lambda tx: tx.fence(second))

    def test_another_thread_ends_a_watch(self) -> None:
        closed, orphaned = self.db.watch("idle/", after=1), self.db.watch("idle/", after=1)
        self.proxy.holds = lambda _: True
        with ThreadPoolExecutor() as threads:
            first, second = threads.submit(lambda: list(closed)), threads.submit(lambda: list(orphaned))
            for _ in range(2):
                self.assertIn("wait=5s", self.proxy.held.get(timeout=LONG).path)
            closed.close()
            self.assertEqual(first.result(LONG), [])
            self.db.close()
            self.assertIsInstance(second.exception(LONG), shoal.InvalidError)

    def test_long_keys_stay_out_of_the_url_of_a_scan(self) -> None:
        keys = [b"long/%03d" % i + b"x" * 5000 for i in range(101)]
        fill(self.direct, keys)
        self.proxy.answer = lambda r: r.forward() if len(r.path) < 8000 else (414, [], b"")
        self.assertEqual([row.key for row in self.db.scan("long/")], keys)

    def test_a_large_commit_leaves_a_silent_gateway(self) -> None:
        self.proxy.holds = lambda r: "/atomic" in r.path
        with BEGIN_WITH_FIRST_URL, shoal.connect([self.proxy.url, Proxy(self).url], **OPTIONS, timeout=5) as db:
            db.put("large commit", bytes(200_000))

    def test_an_upload_may_use_all_of_its_timeout(self) -> None:
        limits: list[int] = []

        def refuse(request: Request) -> Answer:
            limits.append(int(request.path.partition("timeout=")[2].removesuffix("ms")))
            return 413, [], b""

        self.proxy.answer = lambda r: refuse(r) if "/atomic" in r.path else r.forward()
        self.assertRaises(shoal.TooLargeError, self.db.put, "upload", bytes(6 << 20), timeout=60)
        self.assertGreater(limits[0], 31_000)

    def test_a_longer_timeout_gives_an_upload_more_time(self) -> None:
        answer = mock.Mock(side_effect=lambda r: (413, [], b"") if "/atomic" in r.path else r.forward())
        self.proxy.answer = answer
        self.assertRaises(shoal.TooLargeError, self.db.put, "upload", bytes(300_000), timeout=100)
        limit = int(answer.call_args.args[0].path.partition("timeout=")[2].removesuffix("ms"))
        self.assertIn(limit, range(30_000, 51_000))

    def test_one_short_timeout_leaves_no_gateway(self) -> None:
        self.proxy.holds = lambda r: base64.b64encode(b"hasty") in r.body
        self.enterContext(mock.patch.object(_gateways, "time")).monotonic.return_value = 1.0
        with BEGIN_WITH_FIRST_URL, shoal.connect([self.proxy.url, Proxy(self).url], **OPTIONS) as db:
            self.assertRaises(shoal.UnavailableError, db.get, "hasty", timeout=0.05)
            self.proxy.answer = mock.Mock(wraps=Request.forward)
            db.get("patient")
        self.proxy.answer.assert_called()

    def test_calls_with_short_timeouts_leave_a_silent_gateway(self) -> None:
        self.proxy.holds = lambda _: True
        with BEGIN_WITH_FIRST_URL, shoal.connect([self.proxy.url, Proxy(self).url], **OPTIONS) as db:
            for _ in range(20):
                with contextlib.suppress(shoal.UnavailableError):
                    db.get("hasty", timeout=0.6)
                    return
        self.fail("no read has reached the second gateway")

    def test_a_lock_without_a_timeout_outlasts_that_of_the_db(self) -> None:
        db = self.enterContext(shoal.connect(self.proxy.url, **OPTIONS, timeout=0.001))
        refusals: list[Answer] = [(502, [], b"")] * 3
        self.proxy.answer = lambda r: refusals.pop() if r.command == "PUT" and refusals else r.forward()
        db.lease(LONG, timeout=LONG).lock("patient")

    def test_an_interrupt_strands_no_lock(self) -> None:
        lease, other = self.direct.lease(10 * LONG), self.direct.lease(10 * LONG)
        for step in "__init__", "leave", "release":
            interrupt = mock.patch.object(_locks.Lock, step, side_effect=KeyboardInterrupt)
            with interrupt, self.assertRaises(KeyboardInterrupt), lease.lock("interrupted", timeout=20):
                pass
            other.lock("interrupted", timeout=20).release()

    def test_a_watch_reports_a_wrong_authority(self) -> None:
        with ThreadPoolExecutor() as threads, connect(tls=None, timeout=LONG) as db:
            first = threads.submit(next, db.watch("wary", after=1))
            self.assertIsInstance(first.exception(20), shoal.UnavailableError)

    def test_a_refused_certificate_is_no_outage(self) -> None:
        with ThreadPoolExecutor() as threads, connect(tls=EXPIRED) as db:
            self.assertIsInstance(threads.submit(next, db.watch("late", after=1)).exception(20), shoal.DeniedError)
            self.assertRaisesRegex(shoal.DeniedError, "client's certificate", db.add_with_ttl, "late", 1, 60)

    def test_a_refusal_beside_an_outage_is_an_outage(self) -> None:
        down = self.proxy.url.replace("http:", "https:")  # no handshake succeeds there
        for _ in range(8):  # either URL may get the last attempt
            with shoal.connect([URL, down], tls=EXPIRED) as db:
                self.assertRaises(shoal.UnavailableError, db.get, "late", timeout=0.5)

    def test_a_refusal_beside_a_gateway_that_hangs_is_an_outage(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as silent, mock.patch("random.randrange", return_value=0):
            db = shoal.connect([URL, f"https://127.0.0.1:{silent.getsockname()[1]}"], tls=EXPIRED)
            with db:
                self.assertRaises(shoal.UnavailableError, db.get, "late", timeout=1)

    def test_the_timeout_does_not_hide_a_gateways_answer(self) -> None:
        def throttle_once(_: Request) -> Answer:
            self.proxy.holds = lambda _: True
            return 429, [], b'{"code":"busy","error":"above its limit"}'

        self.proxy.answer = throttle_once
        self.assertRaises(shoal.ThrottledError, self.db.get, "throttled", timeout=2)

    def test_raw_keys_are_unsupported(self) -> None:
        self.proxy.answer = Request.forward_to_raw_keys
        self.assertRaisesRegex(shoal.UnsupportedError, "data forget", self.db.get, "raw", timeout=20)
        self.assertRaisesRegex(shoal.UnsupportedError, "data forget", list, self.db.scan("raw", timeout=20))


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.proxy = Proxy(self)
        self.db = await self.enterAsyncContext(shoal.aio.connect(self.proxy.url, **OPTIONS))

    async def held(self) -> Request:
        return await asyncio.to_thread(self.proxy.held.get, timeout=LONG)

    async def test_a_refused_certificate_is_no_outage(self) -> None:
        async with shoal.aio.connect(URL, keyspace="python", tls=EXPIRED) as db:
            with self.assertRaisesRegex(shoal.DeniedError, "client's certificate"):
                await db.get("late", timeout=20)

    async def test_a_lock_that_arrives_after_its_cancellation_is_released(self) -> None:
        lease, other = await self.db.lease(10 * LONG), await self.db.lease(LONG)
        self.proxy.holds = lambda r: r.command == "PUT"
        taking = asyncio.create_task(lease.lock("late"))
        request = await self.held()
        taking.cancel()
        await asyncio.wait([taking])
        self.proxy.holds = lambda _: False
        self.assertEqual(request.forward()[0], 204)
        await other.lock("late", timeout=LONG)
        self.assertFalse(lease.ended)

    async def test_a_renewal_does_not_wait_behind_reads(self) -> None:
        await self.db.lease(6)
        self.proxy.holds = lambda _: True
        reads = asyncio.gather(*(self.db.get("burst") for _ in range(200)), return_exceptions=True)
        earlier = 0
        while "/renew" not in (await self.held()).path:
            earlier += 1
        self.assertLessEqual(earlier, 64)
        await self.db.close()
        self.assertEqual({type(error) for error in await reads}, {shoal.InvalidError})

    async def test_a_cancellation_is_never_lost_and_cuts_no_scan(self) -> None:
        await self.db.put("cancelled", "1")
        rows = self.db.scan("cancelled")
        self.proxy.holds = lambda _: True
        for turns in range(16):
            task = asyncio.ensure_future(anext(rows))
            for _ in range(turns):
                await asyncio.sleep(0)
            task.cancel()
            await asyncio.wait([task])
            self.assertTrue(task.cancelled())
        self.proxy.holds = lambda _: False
        self.assertEqual([row async for row in rows], [(b"cancelled", b"1")])

    async def test_callers_that_cancel_leave_a_silent_gateway(self) -> None:
        self.proxy.holds = lambda _: True
        with BEGIN_WITH_FIRST_URL:
            db = await self.enterAsyncContext(shoal.aio.connect([self.proxy.url, Proxy(self).url], **OPTIONS))
        for _ in range(20):
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(db.get("impatient"), 0.6)
                return
        self.fail("no read has reached the second gateway")

    async def test_a_burst_of_cancellations_leaves_no_gateway(self) -> None:
        self.proxy.holds = lambda _: True
        clock = self.enterContext(mock.patch.object(_gateways, "time")).monotonic
        clock.return_value = 1.0
        with BEGIN_WITH_FIRST_URL:
            db = await self.enterAsyncContext(shoal.aio.connect([self.proxy.url, Proxy(self).url], **OPTIONS))
        reads = [asyncio.create_task(db.get("burst")) for _ in range(20)]
        for _ in reads:
            await self.held()
        clock.return_value = 1.1
        for read in reads:
            read.cancel()
        await asyncio.wait(reads)
        self.proxy.holds, self.proxy.answer = lambda _: False, mock.Mock(wraps=Request.forward)
        await db.get("burst")
        self.proxy.answer.assert_called()

    async def test_additions_to_one_key_delay_no_read(self) -> None:
        self.proxy.holds = lambda r: "/atomic" in r.path
        additions = asyncio.gather(*(self.db.add_with_ttl("hot", 1, LONG) for _ in range(100)), return_exceptions=True)
        await self.held()
        await self.db.get("cold", timeout=8)
        await self.db.close()
        self.assertIn([type(error) for error in await additions].count(shoal.UndeterminedError), range(1, 9))

    async def test_the_second_address_of_a_name_is_tried(self) -> None:
        full = self.enterContext(socket.create_server(("127.0.0.1", 0), backlog=0))
        self.enterContext(socket.create_connection(full.getsockname()))  # further connections get no answer
        found = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", s.getsockname()) for s in (full, self.proxy.socket)]
        with mock.patch("socket.getaddrinfo", return_value=found):
            (await _tasks.Tasks().connect("localhost", self.proxy.server_port, None, 3)).close()

    async def test_a_large_request_on_a_closed_connection_logs_nothing(self) -> None:
        tls, tasks = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), _tasks.Tasks()
        tls.load_cert_chain(os.environ["SHOAL_CERT"], os.environ["SHOAL_KEY"])
        server = self.enterContext(tls.wrap_socket(socket.create_server(("127.0.0.1", 0)), server_side=True))
        connecting = tasks.connect("127.0.0.1", server.getsockname()[1], TLS, LONG)
        connection, (peer, _) = await asyncio.gather(connecting, asyncio.to_thread(server.accept))
        peer.close()
        with self.assertNoLogs("asyncio"), contextlib.closing(connection):
            await _http.send(connection, memoryview(bytes(1 << 20)), _scope.Scope(tasks, ()), LONG)
