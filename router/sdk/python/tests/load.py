"""Keeps 256 calls in flight until its input ends, and prints their counts as JSON.

Usage: load.py ROUTERS get|put|increment sdk|unary|flood. A flood starts calls without waiting for any.
"""

import asyncio
import itertools
import json
import resource
import sys
import time
from collections import Counter
from collections.abc import Awaitable, Callable

import grpc

import miruvor
from miruvor import kv_pb2 as pb

IN_FLIGHT = 256
KEYS = [f"load/{i}".encode() for i in range(1000)]
VALUE = bytes(100)

Call = Callable[[bytes], Awaitable[object]]


def sdk_call(kv: miruvor.AsyncClient, op: str) -> Call:
    calls: dict[str, Call] = {
        "get": kv.get,
        "put": lambda key: kv.put(key, VALUE),
        "increment": lambda _: kv.increment("counter"),
    }
    return calls[op]


def unary_call(router: str, op: str) -> Call:
    """Does what generated stubs do."""
    channel = grpc.aio.insecure_channel(router)
    get = channel.unary_unary("/miruvor.kv.v1.KV/Get", pb.GetRequest.SerializeToString, pb.GetResponse.FromString)
    put = channel.unary_unary("/miruvor.kv.v1.KV/Put", pb.PutRequest.SerializeToString, pb.PutResponse.FromString)

    async def call(key: bytes) -> None:
        if op == "get":
            await get(pb.GetRequest(key=key), timeout=10)
        else:
            await put(pb.PutRequest(key=key, value=VALUE), timeout=10)

    return call


async def main(routers: str, op: str, way: str) -> None:
    counts: Counter[str] = Counter()
    keys = itertools.cycle(KEYS)

    async def count() -> None:
        try:
            await call(next(keys))
            counts["acknowledged"] += 1
        except miruvor.Error as error:
            counts["refused" if isinstance(error, miruvor.RefusedError) else "unknown"] += 1

    async def repeat() -> None:
        while not stop.done():
            await count()

    async with miruvor.AsyncClient(routers) as kv:
        call = unary_call(routers, op) if way == "unary" else sdk_call(kv, op)
        print("ready", flush=True)
        begin = time.monotonic()
        stop = asyncio.create_task(asyncio.to_thread(sys.stdin.read))
        async with asyncio.TaskGroup() as tasks:
            while way == "flood" and not stop.done():
                for _ in range(4 * IN_FLIGHT):
                    tasks.create_task(count())
                await asyncio.sleep(0)
            for _ in range(IN_FLIGHT):
                tasks.create_task(repeat())
        peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        print(json.dumps({**counts, "seconds": time.monotonic() - begin, "peak_kib": peak}))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
