"""Tests what only the Python client has. make sdk-test runs it, and names a cluster in the environment."""

import asyncio
import contextvars
import gc
import importlib.util
import inspect
import os
import random
import secrets
import socket
import subprocess
import sys
import textwrap
import threading
import unittest
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import ExitStack, suppress
from functools import partial
from typing import Any
from unittest.mock import Mock, patch

import grpc

import miruvor
from miruvor import _background, _calls, _ops, _results, _stream, kv_pb2 as pb
from miruvor._connection import Call


def settings() -> dict[str, Any]:
    return {
        "routers": os.environ["MIRUVOR_ENDPOINTS"],
        "tls": miruvor.TLS(os.environ["MIRUVOR_TLS_CA"]),
        "user": os.environ["MIRUVOR_USER"],
        "password": os.environ["MIRUVOR_PASSWORD"],
        "timeout": 30,
    }


def open_client(**changes: Any) -> miruvor.AsyncClient:
    return miruvor.AsyncClient(**settings() | changes)


class OnACluster(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.kv = await self.enterAsyncContext(open_client())
        self.key = secrets.token_hex(8)

    async def test_any_bytes_are_kept(self) -> None:
        key, value = self.key.encode() + b"\xff\x00", bytes(range(256))
        await self.kv.put(bytearray(key), memoryview(value))
        self.assertEqual([(r.key, r.value) async for r in self.kv.scan(self.key)], [(key, value)])

    async def test_an_event_has_the_fields_of_its_record(self) -> None:
        version = (await self.kv.put(self.key, "v")).version
        async with self.kv.watch(self.key, with_state=True) as events:
            reset, put = await events.next(), await events.next()
        self.assertEqual((reset.kind, reset.key, reset.value, reset.text, reset.version), ("reset", *[None] * 4))
        self.assertEqual((put.key, put.value, put.text, put.version), (self.key.encode(), b"v", "v", version))

    async def test_version_0_gets_one_warning(self) -> None:
        _ops.warn_once.cache_clear()
        with self.assertLogs("miruvor") as logs:
            for _ in range(2):
                self.assertFalse((await self.kv.put(self.key, "v", when=miruvor.Version(0))).applied)
        self.assertEqual(sum("give Absent()" in line for line in logs.output), 1)

    async def test_mistakes_are_refused_before_anything_is_sent(self) -> None:
        number: Any = 5
        with self.assertRaisesRegex(TypeError, "not int"):
            await self.kv.put(self.key, number)
        with self.assertRaisesRegex(TypeError, "no condition"):
            await self.kv.put(self.key, "v", when=number)
        with self.assertRaisesRegex(ValueError, "ttl is 0"):
            await self.kv.put(self.key, "v", ttl=0)
        with self.assertRaisesRegex(ValueError, "key is empty"):
            self.kv.watch("")
        with self.assertRaisesRegex(ValueError, "host:port"):
            open_client(routers="https://localhost:7400")
        with self.assertRaisesRegex(miruvor.RefusedError, "missing.pem"):
            await self.enterAsyncContext(open_client(tls=miruvor.TLS("missing.pem")))
        self.assertIsNone(await self.kv.get(self.key))

    async def test_more_calls_than_fit_in_flight_count_once(self) -> None:
        sums = await asyncio.gather(*(self.kv.increment(self.key) for _ in range(5000)))
        self.assertEqual(sorted(sums), list(range(1, 5001)))

    async def test_conflicting_transaction_functions_take_turns(self) -> None:
        runs = 0

        async def count(tx: miruvor.AsyncTransaction) -> int:
            nonlocal runs
            runs += 1
            record = await tx.get(self.key)
            total = int(record.value) + 1 if record else 1
            tx.put(self.key, str(total))
            return total

        totals = await asyncio.gather(*(self.kv.transact(count) for _ in range(50)))
        self.assertEqual(sorted(totals), list(range(1, 51)))
        self.assertLessEqual(runs, 150)

    async def test_an_error_from_outdated_reads_is_not_raised(self) -> None:
        async def read_both(tx: miruvor.AsyncTransaction) -> None:
            first = await tx.get(self.key + "a")
            puts = [miruvor.Put(self.key + k, "v") for k in "ab"]
            await self.kv.txn(compare={self.key + "a": miruvor.Absent()}, success=puts)
            if (first is None) != (await tx.get(self.key + "b") is None):
                raise AssertionError("saw half of a transaction")

        await self.kv.transact(read_both)

    async def test_a_scan_in_a_transaction_agrees_with_a_dictionary(self) -> None:
        chance, prefix = random.Random(1), self.key.encode()
        keys = [prefix + bytes([a, *b]) for a in b"\0a\xff" for b in (b"", b"\0", b"a", b"\xff")]
        model: dict[bytes, bytes] = {}
        for _ in range(8):
            async with self.kv.begin() as tx:
                for step in range(8):
                    model[key := chance.choice(keys)] = b"%d" % step
                    tx.put(key, model[key])
                    model.pop(key := chance.choice(keys), None)
                    tx.delete(key)
                    stem = chance.choice([prefix, chance.choice(keys)])
                    start, end, after = (chance.choice([b"", b"", chance.choice(keys)]) for _ in range(3))
                    limit, reverse = chance.choice([None, 1, 3]), chance.random() < 0.5
                    wanted = [
                        (k, v)
                        for k, v in sorted(model.items(), reverse=reverse)
                        if k.startswith(stem) and start <= k < (end or b"\xff")
                        if not after or (k < after if reverse else k > after)
                    ]
                    records = tx.scan(stem, start=start, end=end, after=after, limit=limit, reverse=reverse)
                    self.assertEqual([(r.key, r.value) async for r in records], wanted[:limit])
        self.assertEqual({r.key: r.value async for r in self.kv.scan(prefix)}, model)

    async def test_a_scan_that_was_left_neither_blocks_the_commit_nor_outlasts_it(self) -> None:
        await self.kv.batch_write(miruvor.Put(self.key + k, "v") for k in "ab")

        async def take_first(tx: miruvor.AsyncTransaction) -> miruvor.AsyncStream[miruvor.Record]:
            records = tx.scan(self.key)
            tx.delete((await anext(records)).key)
            return records

        with self.assertRaisesRegex(RuntimeError, "has returned"):
            await anext(await self.kv.transact(take_first))
        self.assertEqual(await self.kv.count(self.key), 1)

    async def test_functions_that_conflict_on_a_range_take_turns(self) -> None:
        runs = 0

        async def append(tx: miruvor.AsyncTransaction) -> None:
            nonlocal runs
            runs += 1
            tx.put(f"{{{self.key}}}{secrets.token_hex(8)}", str(len([r async for r in tx.scan(f"{{{self.key}}}")])))

        await asyncio.gather(*(self.kv.transact(append) for _ in range(20)))
        self.assertEqual(sorted([int(r.value) async for r in self.kv.scan(f"{{{self.key}}}")]), list(range(20)))
        self.assertLessEqual(runs, 45)

    async def test_a_snapshot_reads_more_than_fits_a_response_and_ends_with_its_block(self) -> None:
        keys = [f"{{{self.key}}}{i}" for i in range(1100)]
        for key in keys[:5]:
            await self.kv.put(key, bytes(4 << 20))
        async with await self.kv.snapshot(f"{{{self.key}}}") as snapshot:
            await self.kv.batch_write(map(miruvor.Delete, keys[:5]))
            records = await snapshot.batch_get(keys)
        self.assertEqual([r and len(r.value) for r in records], [4 << 20] * 5 + [None] * 1095)
        with self.assertRaisesRegex(miruvor.RefusedError, "CUT_LOST"):
            await snapshot.count()

    async def test_a_snapshot_is_renewed_only_while_records_are_taken(self) -> None:
        keys = [f"{{{self.key}}}{i}".encode() for i in range(7)]
        await self.kv.batch_write(miruvor.Put(key, "v") for key in keys)
        clock = Mock()

        def spend_a_second() -> None:
            clock.monotonic.return_value += 1

        async def read() -> None:
            async with await self.kv.snapshot(f"{{{self.key}}}") as snapshot:
                async for _ in snapshot.scan():
                    spend_a_second()

        def read_blocking() -> None:
            with miruvor.Client(**settings()) as kv, kv.snapshot(f"{{{self.key}}}") as snapshot:
                for _ in snapshot.scan():
                    spend_a_second()

        for reading in (read(), asyncio.to_thread(read_blocking)):
            clock.monotonic.return_value = 0
            with patch.object(_stream, "time", clock), patch.object(_calls, "unary", wraps=_calls.unary) as unary:
                await reading
            renewals = [call.args[3] for call in unary.call_args_list if call.args[2] == "GetSnapshot"]
            self.assertEqual([(r.keys, r.omit_values) for r in renewals], [([key], True) for key in keys[2::2]])

    async def test_a_claim_is_not_renewed_after_its_client_is_closed(self) -> None:
        claim = await self.kv.lock(self.key, ttl=4)
        await self.kv.close()
        with patch.object(_calls, "write", wraps=_calls.write) as write:
            await claim.wait()
        write.assert_not_called()
        self.assertRaisesRegex(miruvor.ClaimLostError, "client is closed", claim.check)

    async def test_a_lapsed_claim_is_resumed_only_while_it_has_its_key(self) -> None:
        async def lapse(claim: miruvor.AsyncClaim) -> None:
            with patch.object(_calls, "write", side_effect=miruvor.UnknownOutcomeError("CONNECTION_LOST", "planted")):
                await claim.wait()

        with patch.object(self.kv._cluster, "call", wraps=self.kv._cluster.call) as call:
            first = await self.kv.lock(self.key, ttl=600, margin=598)
            await lapse(first)
            second = await first.resume()
        put, renewal = call.call_args_list[0].args[1].put, call.call_args_list[-1].args[1].expire
        self.assertTrue(put.expiry.lease and renewal.expiry.lease)
        second.check()
        self.assertEqual(second.fence, first.fence)
        with self.assertRaises(miruvor.ClaimLostError):
            await first.resume()
        await first.release()
        self.assertRaisesRegex(miruvor.ClaimLostError, "released", second.check)

        third = await self.kv.lock(self.key, ttl=600, margin=598)
        await lapse(third)
        await self.kv.put(self.key, "successor")
        with self.assertRaisesRegex(miruvor.ClaimLostError, "another process"):
            await third.resume()

    async def test_a_lost_claim_cancels_its_block(self) -> None:
        with self.assertRaisesRegex(miruvor.ClaimLostError, "another process"):
            async with await self.kv.lock(self.key, ttl=4):
                await self.kv.put(self.key, "successor")
                await asyncio.Event().wait()
        self.assertIsNotNone(await self.kv.get(self.key))

    async def test_a_block_releases_its_claim_also_if_it_is_cancelled(self) -> None:
        with self.assertRaises(TimeoutError):
            async with asyncio.timeout(None) as limit, await self.kv.lock(self.key, ttl=600):
                with self.assertRaises(TimeoutError):
                    await self.kv.lock(self.key, timeout=0.2)
                limit.reschedule(0)
                await asyncio.Event().wait()
        async with await self.kv.lock(self.key, timeout=30) as claim:
            claim.check()

    async def test_a_result_is_true_only_if_its_condition_held(self) -> None:
        create = miruvor.Put(self.key, "v", when=miruvor.Absent())
        self.assertTrue(await self.kv.put(self.key, "v", when=miruvor.Absent()))
        self.assertFalse(await self.kv.put(self.key, "v", when=miruvor.Absent()))
        self.assertTrue(await self.kv.txn(compare={self.key: miruvor.Present()}))
        self.assertFalse(await self.kv.txn(compare={self.key: miruvor.Absent()}))
        with self.assertRaises(miruvor.ConditionFailedError):
            await self.kv.txn(success=[create])

    def test_a_value_that_was_left_out_is_not_empty(self) -> None:
        record = _results.decode_record(pb.Change(kind=pb.CHANGE_KIND_PUT, key=b"k", value_omitted=True))
        with self.assertRaisesRegex(miruvor.RefusedError, "left out"):
            record.text
        self.assertEqual(_results.decode_record(pb.Change(kind=pb.CHANGE_KIND_DELETE, key=b"k")).value, b"")

    async def test_a_transaction_function_must_await_its_reads(self) -> None:
        tasks = []

        async def credit(tx: miruvor.AsyncTransaction) -> None:
            await tx.get(self.key + "x")
            tx.put(self.key + "x", "credit")

        async def debit(tx: miruvor.AsyncTransaction) -> None:
            tx.put(self.key, "debit")
            tasks.append(asyncio.create_task(credit(tx)))

        with self.assertRaisesRegex(RuntimeError, "during a read"):
            await self.kv.transact(debit)
        with self.assertRaisesRegex(RuntimeError, "has returned"):
            await tasks[0]
        self.assertIsNone(await self.kv.get(self.key))

    async def test_a_stream_continues_after_a_cancelled_wait(self) -> None:
        await self.kv.put(self.key, "id ann")
        streams: list[miruvor.AsyncStream[Any]] = [
            self.kv.scan(self.key),
            self.kv.watch(self.key),
            self.kv.observe(self.key),
        ]
        for stream in streams:
            with self.assertRaises(TimeoutError):
                async with asyncio.timeout(0):
                    await anext(stream)
            self.assertIsNotNone(await anext(stream, None))
            await stream.aclose()

    async def test_renewals_do_not_run_in_the_context_of_the_caller(self) -> None:
        span = contextvars.ContextVar("span", default="none")
        span.set("request")
        seen: asyncio.Queue[str] = asyncio.Queue()

        async def write(*_: object, **__: object) -> miruvor.Outcome:
            seen.put_nowait(span.get())
            return miruvor.Outcome(applied=True)

        with patch.object(_calls, "write", write):
            async with await self.kv.lock(self.key, ttl=6):
                self.assertEqual([await seen.get(), await seen.get()], ["request", "none"])

    async def test_close_ends_a_watch(self) -> None:
        events = self.kv.watch(self.key)
        await anext(events)
        waiting = asyncio.ensure_future(anext(events))
        await self.kv.close()
        for call in waiting, self.kv.get(self.key):
            with self.assertRaisesRegex(miruvor.RefusedError, "CLOSED"):
                await call


class OnThreads(unittest.TestCase):
    def setUp(self) -> None:
        self.kv = self.enterContext(miruvor.Client(**settings()))
        self.key = secrets.token_hex(8)

    def test_a_claim_is_released_if_its_call_is_interrupted_as_it_wins(self) -> None:
        wait = _background._Job.wait

        def interrupt(job: Any) -> None:
            wait(job)
            raise KeyboardInterrupt

        for acquire in "lock", "try_lock":
            with patch.object(_background._Job, "wait", interrupt), self.assertRaises(KeyboardInterrupt):
                getattr(self.kv, acquire)(self.key, ttl=600)
            self.kv.lock(self.key, timeout=30).release()

    def test_a_claim_is_released_if_its_block_is_interrupted_at_either_end(self) -> None:
        for step, arguments in ("__enter__", ()), ("__exit__", (None, None, None)), ("release", ()):
            claim = self.kv.lock(self.key, ttl=600, timeout=30)
            with patch.object(_background, "_running_loop", side_effect=KeyboardInterrupt):
                self.assertRaises(KeyboardInterrupt, getattr(claim, step), *arguments)
        self.kv.lock(self.key, timeout=30).release()

    def test_a_claim_is_released_if_python_skips_the_end_of_its_block(self) -> None:
        def interrupt(_: object) -> None:
            raise KeyboardInterrupt

        with patch.object(miruvor.Claim, "__enter__", interrupt), suppress(KeyboardInterrupt):
            with self.kv.lock(self.key, ttl=6):
                pass
        with ExitStack() as stack:
            stack.enter_context(self.kv.lock(self.key, timeout=30))
        self.assertIsNone(self.kv.get(self.key))

    def test_a_claim_without_a_variable_is_renewed(self) -> None:
        events = self.kv.watch(prefix=self.key)
        next(events)
        self.kv.lock(self.key + "dropped")
        with self.kv.lock(self.key + "block"):
            changes = (event.kind for event in events if event.record)
            self.assertEqual([next(changes) for _ in range(4)], ["put"] * 4)

    def test_a_transaction_commits_with_its_block_unless_that_raises(self) -> None:
        with suppress(KeyError), self.kv.begin() as tx:
            tx.put(self.key, "discarded")
            raise KeyError
        self.assertRaisesRegex(miruvor.RefusedError, "has ended", tx.commit)
        with self.assertRaises(miruvor.ConflictError), self.kv.begin() as tx:
            self.assertEqual(list(tx.scan(self.key)), [])
            tx.put(self.key, "late")
            with self.kv.begin() as other:
                other.put(self.key + "x", "first")
        self.assertEqual([record.text for record in self.kv.scan(self.key)], ["first"])

    def test_an_async_transaction_function_is_refused(self) -> None:
        async def write(tx: miruvor.Transaction) -> None:
            tx.put(self.key, "v")

        self.assertRaisesRegex(TypeError, "AsyncClient", self.kv.transact, write)

    def test_a_watch_has_a_timeout_and_another_thread_can_end_it(self) -> None:
        leaders = self.kv.observe(self.key)
        self.assertIsNone(next(leaders))
        self.assertRaises(TimeoutError, leaders.next, timeout=0.01)
        self.kv.put(self.key, "id ann")
        self.assertEqual(next(leaders), miruvor.Leader("id", "ann"))
        threading.Timer(0.05, leaders.cancel).start()
        self.assertRaises(StopIteration, leaders.next, timeout=30)

    def test_a_dropped_client_is_closed_once_nothing_uses_it(self) -> None:
        kv = miruvor.Client(**settings())
        (router,) = kv._async._cluster._routers
        records = kv.scan(self.key)
        del kv
        gc.collect()
        with self.assertWarnsRegex(ResourceWarning, "was not closed"):
            self.assertEqual(list(records), [])
            for _ in range(300):
                gc.collect()
                _background.run(asyncio.wait([router.task], timeout=0.1))
                if router.task.done():
                    break
        self.assertFalse(router.is_up)


class InAProcess(unittest.TestCase):
    PRELUDE = """
        import asyncio, atexit, os, miruvor
        from miruvor import TLS

        def in_child(*calls):
            if os.fork():
                os.wait()
                return
            for call in calls:
                try:
                    print(call(), flush=True)
                except RuntimeError as error:
                    print("fork" if "fork" in str(error) else error, flush=True)
            os._exit(0)

        async def count(kv):
            async with kv:
                return await kv.increment(key)

        key = os.urandom(8)
    """

    def output(self, program: str, **variables: str) -> list[str]:
        source = f"{textwrap.dedent(self.PRELUDE)}settings = {settings()}\n{textwrap.dedent(program)}"
        env = os.environ | {"GRPC_ENABLE_FORK_SUPPORT": "0"} | variables
        ended = subprocess.run(
            [sys.executable, "-B", "-W", "ignore", "-c", source], env=env, capture_output=True, text=True, timeout=60
        )
        self.assertEqual((ended.returncode, ended.stderr), (0, ""))
        return ended.stdout.split()

    def test_a_client_refuses_a_forked_child_and_lasts_through_atexit(self) -> None:
        program = """
            atexit.register(lambda: print(kv.increment(key)))
            kv = miruvor.Client(**settings)
            events = kv.watch("unused")
            next(events)
            kv.lock(os.urandom(8))
            in_child(lambda: kv.get(key), lambda: asyncio.run(count(miruvor.AsyncClient(**settings))))
        """
        self.assertEqual(self.output(program), ["fork", "fork", "1"])

    def test_a_fork_is_safe_exactly_until_a_client_has_connected(self) -> None:
        program = """
            blocking, other = miruvor.Client(**settings, lazy=True), miruvor.AsyncClient(**settings)
            for _ in range(2):
                in_child(lambda: blocking.increment(key))
            in_child(lambda: asyncio.run(count(other)))
            print(asyncio.run(count(other)), flush=True)
            in_child(lambda: miruvor.Client(**settings))
        """
        self.assertEqual(self.output(program), ["1", "2", "3", "4", "fork"])

    def test_a_proxy_is_not_used_for_this_machine(self) -> None:
        with socket.socket() as proxy:
            proxy.bind(("127.0.0.1", 0))
            url = f"http://127.0.0.1:{proxy.getsockname()[1]}"
            program = "print(miruvor.Client(**settings).increment(key))"
            self.assertEqual(self.output(program, grpc_proxy=url, no_proxy=""), ["1"])


class WithoutARouter(unittest.TestCase):
    def test_a_name_of_the_go_client_is_refused_with_its_counterpart(self) -> None:
        for name, ending in ("PutOp", ": use Put$"), ("Compare", ": use a dict"), ("Other", "'Other'$"):
            with self.assertRaisesRegex(AttributeError, ending):
                getattr(miruvor, name)

    def test_both_clients_take_the_same_arguments(self) -> None:
        blocking, asynchronous = (inspect.signature(kind).parameters for kind in (miruvor.Client, miruvor.AsyncClient))
        self.assertEqual(list(blocking), [*asynchronous, "lazy"])

    def test_green_threads_are_refused(self) -> None:
        for module in "gevent.monkey", "eventlet.patcher":
            with patch.dict(sys.modules, {module: Mock()}), self.assertRaisesRegex(RuntimeError, "Redis port"):
                miruvor.Client(**settings())

    def test_a_key_in_place_of_its_path_is_not_quoted(self) -> None:
        with self.assertRaisesRegex(ValueError, "not their contents$"):
            miruvor.AsyncClient("127.0.0.1:7400", tls=miruvor.TLS(cert="app.pem", key="-----BEGIN PRIVATE KEY-----"))


class OnAFailedCall(unittest.IsolatedAsyncioTestCase):
    async def test_a_cancellation_that_grpc_swallows_is_raised(self) -> None:
        async def fail(*_: object) -> None:
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            raise grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, (), ())

        call = Call(Mock(), Mock(read=fail, write=fail), lambda: True)
        for task in asyncio.create_task(call.read()), asyncio.create_task(call.write(b"")):
            await asyncio.sleep(0)  # the task begins
            task.cancel()
            await asyncio.wait([task])
            self.assertTrue(task.cancelled())


async def stall(*_: object) -> None:
    await asyncio.Event().wait()


class OnAFakeRouter(unittest.IsolatedAsyncioTestCase):
    async def connect(self, stream: Any, **options: Any) -> miruvor.AsyncClient:
        return await self.enterAsyncContext(miruvor.AsyncClient(await self.serve(stream), **options))

    async def serve(self, stream: Any, watch: Any = stall) -> str:
        async def answer(*_: object) -> bytes:
            return b""

        async def scan(_: bytes, context: Any) -> AsyncIterator[bytes]:
            self.scan_metadata = dict(context.invocation_metadata())
            yield b""

        asyncio.get_running_loop().set_debug(False)
        methods = {
            "BatchGet": grpc.unary_unary_rpc_method_handler(answer),
            "Scan": grpc.unary_stream_rpc_method_handler(scan),
            "Stream": grpc.stream_stream_rpc_method_handler(stream),
            "Watch": grpc.unary_stream_rpc_method_handler(watch),
        }
        handlers = [grpc.method_handlers_generic_handler("miruvor.kv.v1.KV", methods)]
        server = grpc.aio.server(handlers=handlers, options=[("grpc.http2.bdp_probe", 0)])
        port = server.add_insecure_port("127.0.0.1:0")
        await server.start()
        self.addAsyncCleanup(server.stop, 0)
        return f"127.0.0.1:{port}"

    async def test_a_commit_raises_its_refusal(self) -> None:
        refusal = pb.ErrorDetail(kind=pb.KIND_REFUSED, reason=pb.REASON_OVERFLOW)
        quiet = pb.TxnResponse(succeeded=True, refusal=refusal, failed_op=1)

        async def refuse(messages: AsyncIterator[bytes], _: object) -> AsyncIterator[bytes]:
            async for message in messages:
                responses = [pb.Response(id=r.id, txn=txn) for r in pb.Requests.FromString(message).requests]
                yield pb.Responses(responses=responses).SerializeToString()

        kv = await self.connect(refuse)
        for txn, reason in (quiet, "OVERFLOW"), (pb.TxnResponse(succeeded=True), "FAULT"):
            with self.assertRaisesRegex(miruvor.Error, reason):
                async with kv.begin() as tx:
                    tx.put("a", "v")
                    tx.put("b", "v")

    async def test_a_watch_drops_a_broken_commit(self) -> None:
        a, b = pb.Change(key=b"a", version=1), pb.Change(key=b"b", version=1)
        responses = [
            pb.WatchResponse(whole_commits=True, changes=[a]),
            pb.WatchResponse(whole_commits=True, changes=[a, b], resume_token=b"1"),
        ]

        async def watch(*_: object) -> AsyncIterator[bytes]:
            yield responses.pop(0).SerializeToString()

        kv = await self.enterAsyncContext(miruvor.AsyncClient(await self.serve(stall, watch)))
        async with await kv.watch_commits() as batches:
            self.assertEqual([e.record and e.record.key for e in (await anext(batches)).events], [b"a", b"b"])

    @unittest.skipIf([int(n) for n in grpc.__version__.split(".")[:2]] < [1, 57], "grpcio cannot shuffle addresses")
    async def test_clients_spread_over_the_addresses_of_a_name(self) -> None:
        reached: asyncio.Queue[int] = asyncio.Queue()

        async def note(router: int, *_: object) -> None:
            reached.put_nowait(router)
            await stall()

        resolved = "ipv4:" + ",".join([await self.serve(partial(note, router)) for router in range(2)])
        open_channel, routers = grpc.aio.insecure_channel, set()
        with patch.object(grpc.aio, "insecure_channel", lambda _, options: open_channel(resolved, options)):
            for _ in range(30):
                async with miruvor.AsyncClient("localhost:7400"):
                    routers.add(await reached.get())
                if len(routers) == 2:
                    return
        self.fail("all clients have used one address")

    async def test_a_forked_child_does_not_use_the_session_on_the_same_loop(self) -> None:
        kv = await self.connect(stall)
        with patch("os.getpid", return_value=os.getpid() + 1), self.assertRaisesRegex(RuntimeError, "process"):
            await kv.increment("k", timeout=0.2)

    async def test_refused_calls_share_one_new_token_and_name_the_failure_of_its_source(self) -> None:
        tokens, valid = ["new", "old"], "Bearer new"

        async def source() -> str:
            return tokens.pop()

        async def serve(messages: AsyncIterator[bytes], context: Any) -> AsyncIterator[bytes]:
            refusal = pb.ErrorDetail(kind=pb.KIND_REFUSED, reason=pb.REASON_UNAUTHENTICATED)
            async for message in messages:
                error = None if dict(context.invocation_metadata())["authorization"] == valid else refusal
                responses = [pb.Response(id=r.id, error=error) for r in pb.Requests.FromString(message).requests]
                yield pb.Responses(responses=responses).SerializeToString()

        kv = await self.connect(serve, token_source=source)
        await asyncio.gather(*(kv.get("k") for _ in range(50)))
        valid = ""
        with self.assertRaisesRegex(miruvor.RefusedError, "UNAUTHENTICATED.*empty list"):
            await kv.get("k")

    async def test_memory_is_bounded_if_the_router_does_not_read(self) -> None:
        kv = await self.connect(stall, max_queued_bytes=4 << 20)
        value = bytes(1 << 20)
        errors: Counter[str] = Counter()
        for _ in range(5):
            puts = [kv.put("k", value, timeout=0.2) for _ in range(100)]
            for error in await asyncio.gather(*puts, return_exceptions=True):
                assert isinstance(error, miruvor.Error)
                errors["full" if "max_queued_bytes" in error.message else type(error).__name__] += 1
        # 16 MiB were in flight and 4 MiB waited in each round. What gRPC had not taken was dropped.
        self.assertGreaterEqual(errors["full"], 5 * 80)
        self.assertLessEqual(errors["UnknownOutcomeError"], 16)

    @unittest.skipUnless(importlib.util.find_spec("opentelemetry"), "OpenTelemetry is not installed")
    async def test_a_sampled_call_sends_its_span(self) -> None:
        from opentelemetry import trace
        from opentelemetry.sdk.trace import TracerProvider, export
        from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

        sent = []

        async def refuse(messages: AsyncIterator[bytes], _: object) -> AsyncIterator[bytes]:
            async for message in messages:
                (request,) = pb.Requests.FromString(message).requests
                sent.append(request.traceparent)
                error = pb.ErrorDetail(kind=pb.KIND_REFUSED, reason=pb.REASON_OVERFLOW)
                yield pb.Responses(responses=[pb.Response(id=request.id, error=error)]).SerializeToString()

        async def increment() -> None:
            with self.assertRaises(miruvor.RefusedError):
                await kv.increment("k")

        kv = await self.connect(refuse)
        await increment()  # without a provider
        exporter, provider = InMemorySpanExporter(), TracerProvider()
        provider.add_span_processor(export.SimpleSpanProcessor(exporter))
        trace.set_tracer_provider(provider)
        with trace.use_span(trace.NonRecordingSpan(trace.SpanContext(1, 1, is_remote=True))):
            await increment()  # not sampled
        with trace.get_tracer("test").start_as_current_span("parent") as started:
            await increment()
            self.assertEqual([record async for record in kv.scan()], [])

        # The provider is global, so it also sees the renewals of claims that earlier tests have left.
        traces = (1, started.get_span_context().trace_id)
        call, scan, parent = (span for span in exporter.get_finished_spans() if span.context.trace_id in traces)
        self.assertEqual(
            (call.name, call.attributes["error.type"], call.parent), ("increment", "OVERFLOW", parent.context)
        )
        self.assertEqual(sent[:2], ["", ""])
        for span, header in (call, sent[2]), (scan, self.scan_metadata["traceparent"]):
            self.assertRegex(header, f"^00-{parent.context.trace_id:032x}-{span.context.span_id:016x}-0[13]$")


if __name__ == "__main__":
    unittest.main()
