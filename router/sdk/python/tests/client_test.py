"""Tests what only the Python client has. make sdk-test runs it, and names a cluster in the environment."""

import asyncio
import importlib.util
import os
import secrets
import subprocess
import sys
import unittest
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Any
from unittest.mock import Mock, patch

import grpc

import miruvor
from miruvor import kv_pb2 as pb
from miruvor._connection import Call


def open_client(**changes: Any) -> miruvor.AsyncClient:
    options: dict[str, Any] = {
        "routers": os.environ["MIRUVOR_ENDPOINTS"],
        "tls": miruvor.TLS(os.environ["MIRUVOR_TLS_CA"]),
        "user": os.environ["MIRUVOR_USER"],
        "password": os.environ["MIRUVOR_PASSWORD"],
        "timeout": 30,
    }
    return miruvor.AsyncClient(**options | changes)


class OnACluster(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.kv = await self.enterAsyncContext(open_client())
        self.key = secrets.token_hex(8)

    async def test_any_bytes_are_kept(self) -> None:
        key, value = self.key.encode() + b"\xff\x00", bytes(range(256))
        await self.kv.put(bytearray(key), memoryview(value))
        self.assertEqual([(r.key, r.value) async for r in self.kv.scan(self.key)], [(key, value)])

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
            await self.kv.txn(success=[miruvor.Put(self.key + k, "v", when=miruvor.Absent()) for k in "ab"])
            if (first is None) != (await tx.get(self.key + "b") is None):
                raise AssertionError("saw half of a transaction")

        await self.kv.transact(read_both)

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

    async def test_close_ends_a_watch(self) -> None:
        events = self.kv.watch(self.key)
        await anext(events)
        waiting = asyncio.ensure_future(anext(events))
        await self.kv.close()
        for call in waiting, self.kv.get(self.key):
            with self.assertRaisesRegex(miruvor.RefusedError, "CLOSED"):
                await call


class InAProcess(unittest.TestCase):
    def test_a_client_refuses_a_forked_child_and_needs_no_close(self) -> None:
        program = """if True:
            import miruvor, os, sys
            env = os.environ
            tls = miruvor.TLS(env["MIRUVOR_TLS_CA"])
            kv = miruvor.Client(env["MIRUVOR_ENDPOINTS"], tls=tls, user="app", password=env["MIRUVOR_PASSWORD"])
            events = kv.watch("unused")
            next(events)
            kv.lock(os.urandom(8))
            if os.fork() == 0:
                try:
                    kv.get("unused")
                except RuntimeError as error:
                    print(error, flush=True)
                os._exit(0)
            os.wait()
        """
        env = os.environ | {"GRPC_ENABLE_FORK_SUPPORT": "0"}
        ended = subprocess.run(
            [sys.executable, "-B", "-W", "ignore", "-c", program], env=env, capture_output=True, text=True, timeout=60
        )
        self.assertEqual((ended.returncode, ended.stderr), (0, ""))
        self.assertIn("fork", ended.stdout)


class WithoutARouter(unittest.TestCase):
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
        }
        handlers = [grpc.method_handlers_generic_handler("miruvor.kv.v1.KV", methods)]
        server = grpc.aio.server(handlers=handlers, options=[("grpc.http2.bdp_probe", 0)])
        port = server.add_insecure_port("127.0.0.1:0")
        await server.start()
        self.addAsyncCleanup(server.stop, 0)
        return await self.enterAsyncContext(miruvor.AsyncClient(f"127.0.0.1:{port}", **options))

    async def test_a_forked_child_does_not_use_the_session_on_the_same_loop(self) -> None:
        kv = await self.connect(stall)
        with patch("os.getpid", return_value=os.getpid() + 1), self.assertRaisesRegex(RuntimeError, "process"):
            await kv.increment("k", timeout=0.2)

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
        with trace.get_tracer("test").start_as_current_span("parent"):
            await increment()
            self.assertEqual([record async for record in kv.scan()], [])

        call, scan, parent = exporter.get_finished_spans()
        self.assertEqual(
            (call.name, call.attributes["error.type"], call.parent), ("increment", "OVERFLOW", parent.context)
        )
        self.assertEqual(sent[:2], ["", ""])
        for span, header in (call, sent[2]), (scan, self.scan_metadata["traceparent"]):
            self.assertRegex(header, f"^00-{parent.context.trace_id:032x}-{span.context.span_id:016x}-0[13]$")


if __name__ == "__main__":
    unittest.main()
