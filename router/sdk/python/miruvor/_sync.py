"""The client for threads, which runs an AsyncClient on a background thread."""

import asyncio
import atexit
import functools
import os
import threading
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Sequence
from contextlib import closing, suppress
from typing import Any, Concatenate, ParamSpec, Self, TypeVar

from . import _limits, _scan
from ._async import AsyncClient
from ._claim import AsyncClaim
from ._connection import TLS
from ._ops import Bytes, Duration, to_seconds
from ._results import Record
from ._transact import AsyncTransaction

P = ParamSpec("P")
T = TypeVar("T")


class _Background:
    """The event loop of all Clients of a process. gRPC serves several loops badly."""

    _lock = threading.Lock()
    _instance: "_Background | None" = None

    def __init__(self) -> None:
        self.clients: set[AsyncClient] = set()
        self.loop = asyncio.new_event_loop()
        self._pid = os.getpid()
        self._thread = threading.Thread(target=self.loop.run_forever, name="miruvor", daemon=True)
        self._thread.start()
        atexit.register(self._exit)

    @classmethod
    def get(cls) -> "_Background":
        with cls._lock:
            if cls._instance is None:
                cls._instance = cls()
            return cls._instance

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        if self._pid != os.getpid():
            work.close()
            raise RuntimeError("gRPC does not survive a fork: create the first client after it, or use spawn")
        future = asyncio.run_coroutine_threadsafe(work, self.loop)
        try:
            return future.result()
        finally:
            future.cancel()  # after KeyboardInterrupt

    def iterate(self, items: AsyncGenerator[T, None]) -> Generator[T, None, None]:
        """The loop closes an abandoned generator when that is collected."""

        async def step() -> list[T]:
            async for item in items:
                return [item]
            return []

        while some := self.run(step()):
            yield some[0]

    def _exit(self) -> None:
        if self._pid == os.getpid():
            for client in list(self.clients):
                self.run(client.close())


def _blocking(
    method: Callable[Concatenate[AsyncClient, P], Coroutine[Any, Any, T]]
) -> Callable[Concatenate["Client", P], T]:
    def call(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._background.run(method(self._client, *args, **kwargs))

    return functools.update_wrapper(call, method)


def _iterating(
    method: Callable[Concatenate[AsyncClient, P], AsyncGenerator[T, None]]
) -> Callable[Concatenate["Client", P], Generator[T, None, None]]:
    def call(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> Generator[T, None, None]:
        return self._background.iterate(method(self._client, *args, **kwargs))

    return functools.update_wrapper(call, method)


def _claiming(
    method: Callable[Concatenate[AsyncClient, P], Coroutine[Any, Any, AsyncClaim]]
) -> Callable[Concatenate["Client", P], "Claim"]:
    def call(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> "Claim":
        return Claim(self._background, self._background.run(method(self._client, *args, **kwargs)))

    return functools.update_wrapper(call, method)


class Client:
    """AsyncClient with blocking methods. It connects at once, and threads may share it."""

    def __init__(
        self,
        routers: str | Sequence[str],
        *,
        tls: TLS | None = None,
        user: str | None = None,
        password: str | None = None,
        token: str | None = None,
        timeout: Duration = _limits.TIMEOUT,
    ) -> None:
        self._client = AsyncClient(routers, tls=tls, user=user, password=password, token=token, timeout=timeout)
        self._background = _Background.get()
        self._background.run(self._client.__aenter__())
        self._background.clients.add(self._client)

    def close(self) -> None:
        """Closes all connections. Calls in flight fail, and claims expire."""
        self._background.clients.discard(self._client)
        self._background.run(self._client.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    get = _blocking(AsyncClient.get)
    put = _blocking(AsyncClient.put)
    delete = _blocking(AsyncClient.delete)
    increment = _blocking(AsyncClient.increment)
    expire = _blocking(AsyncClient.expire)
    batch_get = _blocking(AsyncClient.batch_get)
    batch_write = _blocking(AsyncClient.batch_write)
    txn = _blocking(AsyncClient.txn)
    watch = _iterating(AsyncClient.watch)
    lock = _claiming(AsyncClient.lock)
    campaign = _claiming(AsyncClient.campaign)
    leader = _blocking(AsyncClient.leader)
    observe = _iterating(AsyncClient.observe)

    def transact(self, fn: Callable[["Transaction"], T], *, timeout: Duration | None = None) -> T:
        """Runs fn on this thread, and commits its writes if no key that it read has changed.

        Otherwise it runs fn again, so fn should have no other effects. If it raises, nothing is written.
        """
        runs = self._background.run(self._client._runs(timeout))
        try:
            while True:
                run = runs.begin()
                try:
                    result = fn(Transaction(self._background, run))
                except Exception:
                    if self._background.run(runs.finish(run, raised=True)):
                        raise
                else:
                    if self._background.run(runs.finish(run, raised=False)):
                        return result
        finally:
            self._background.loop.call_soon_threadsafe(runs.close)

    def scan(
        self,
        prefix: Bytes = b"",
        *,
        start: Bytes = b"",
        end: Bytes = b"",
        limit: int | None = None,
        reverse: bool = False,
        keys_only: bool = False,
        stale: Duration | None = None,
    ) -> Generator[Record, None, None]:
        """Yields the records with a prefix, or from start to before end, in key order.

        It is no snapshot, but a key that exists throughout comes exactly once, also if a router fails.
        """
        request = _scan.encode_scan(prefix, start, end, limit, reverse, keys_only, stale)
        with closing(self._background.iterate(_scan.pages(self._client._cluster, request))) as pages:
            for page in pages:
                yield from page

    def try_lock(
        self, key: Bytes, *, ttl: Duration = _limits.CLAIM_TTL, margin: Duration | None = None
    ) -> "Claim | None":
        """Takes a lock, or returns None if it has a holder."""
        claim = self._background.run(self._client.try_lock(key, ttl=ttl, margin=margin))
        return None if claim is None else Claim(self._background, claim)


class Transaction:
    """One run of a transaction function. It is valid until that returns."""

    def __init__(self, background: _Background, run: AsyncTransaction) -> None:
        self._background = background
        self._run = run
        self.put = run.put
        self.delete = run.delete

    def get(self, key: Bytes) -> Record | None:
        """Reads a key. It sees the run's own writes, which have the version 0."""
        return self._background.run(self._run.get(key))


class Claim:
    """A hold on a lock or a leadership, which a background thread renews.

    As a context manager it releases the key at the end, and raises ClaimLostError if the claim was
    lost meanwhile. It cannot interrupt a thread: call check between steps, and use fence or held.
    """

    def __init__(self, background: _Background, claim: AsyncClaim) -> None:
        # Higher than that of every earlier claim on the key.
        self.fence = claim.fence
        # A comparison for txn that holds only while the key is this claim's.
        self.held = claim.held
        self._background = background
        self._claim = claim

    def check(self) -> None:
        """Raises ClaimLostError if the claim has ended."""

        async def check() -> None:
            self._claim.check()

        self._background.run(check())

    def wait(self, timeout: Duration | None = None) -> bool:
        """Waits until the claim ends, and returns False if it has outlasted the timeout."""
        seconds = None if timeout is None else to_seconds("timeout", timeout)
        with suppress(TimeoutError):
            self._background.run(asyncio.wait_for(self._claim.wait(), seconds))
            return True
        return False

    def release(self) -> None:
        """Ends the claim, and removes its key unless a successor has it. After an error the key expires."""
        self._background.run(self._claim.release())

    def __enter__(self) -> Self:
        self.check()
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._background.run(self._claim._leave(error))
