"""The client for threads, which runs an AsyncClient on a background thread."""

import asyncio
import functools
import inspect
import os
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, Self, TypeVar

from . import _background, _limits, _scan
from ._async import AsyncClient
from ._block import BlockExit, ExitMethod
from ._claim import AsyncClaim
from ._connection import TLS
from ._ops import Bytes, Duration, to_seconds
from ._results import Record
from ._stream import AsyncStream, Stream
from ._token import TokenSource
from ._transact import AsyncTransaction

P = ParamSpec("P")
T = TypeVar("T")


def _blocking(
    method: Callable[Concatenate[AsyncClient, P], Coroutine[Any, Any, T]]
) -> Callable[Concatenate["Client", P], T]:
    def call(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return _background.run(method(self._client, *args, **kwargs))

    return functools.update_wrapper(call, method)


def _iterating(
    method: Callable[Concatenate[AsyncClient, P], AsyncStream[T]]
) -> Callable[Concatenate["Client", P], Stream[T]]:
    def call(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> Stream[T]:
        return Stream(method(self._client, *args, **kwargs))

    return functools.update_wrapper(call, method)


def _claiming(
    method: Callable[Concatenate[AsyncClient, P], Coroutine[Any, Any, AsyncClaim]]
) -> Callable[Concatenate["Client", P], "Claim"]:
    def call(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> "Claim":
        async def acquire() -> Claim:
            return Claim(await method(self._client, *args, **kwargs))

        return _background.run(acquire(), undo=_abandon)

    return functools.update_wrapper(call, method)


def _abandon(claim: "Claim | None") -> None:
    if claim is not None:
        claim._claim._abandon()


class Client:
    """AsyncClient with blocking methods. Threads may share it.

    It connects at once, or with lazy at its first call. A lazy client may be created before the process forks.
    """

    def __init__(
        self,
        routers: str | Sequence[str],
        *,
        tls: TLS | None = None,
        user: str | None = None,
        password: str | None = None,
        token: str | None = None,
        token_file: str | os.PathLike[str] | None = None,
        token_source: TokenSource | None = None,
        namespace: str | None = None,
        database: int | None = None,
        timeout: Duration = _limits.TIMEOUT,
        lazy: bool = False,
    ) -> None:
        self._client = AsyncClient(
            routers,
            tls=tls,
            user=user,
            password=password,
            token=token,
            token_file=token_file,
            token_source=token_source,
            namespace=namespace,
            database=database,
            timeout=timeout,
        )
        if not lazy:
            _background.run(self._client.__aenter__())

    def close(self) -> None:
        """Closes all connections. Calls in flight fail, and claims expire."""
        if self._client._cluster.refuse_calls():
            _background.run(self._client.close())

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
    get_collection = _blocking(AsyncClient.get_collection)
    dump = _iterating(AsyncClient.dump)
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
        runs = _background.run(self._client._runs(timeout))
        try:
            while True:
                run = runs.begin()
                try:
                    result = fn(Transaction(run))
                    if inspect.iscoroutine(result):
                        result.close()
                        raise TypeError("Client.transact cannot run an async function: use def, or AsyncClient")
                except Exception:
                    if _background.run(runs.finish(run, raised=True)):
                        raise
                else:
                    if _background.run(runs.finish(run, raised=False)):
                        return result
        finally:
            _background.soon(runs.close)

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
    ) -> Stream[Record]:
        """Yields the records with a prefix, or from start to before end, in key order.

        It is no snapshot, but a key that exists throughout comes exactly once, also if a router fails.
        """
        request = _scan.encode_scan(prefix, start, end, limit, reverse, keys_only, stale)
        return Stream(AsyncStream(_scan.pages(self._client._cluster, request)))

    def try_lock(
        self, key: Bytes, *, ttl: Duration = _limits.CLAIM_TTL, margin: Duration | None = None
    ) -> "Claim | None":
        """Takes a lock, or returns None if it has a holder."""

        async def acquire() -> Claim | None:
            claim = await self._client.try_lock(key, ttl=ttl, margin=margin)
            return None if claim is None else Claim(claim)

        return _background.run(acquire(), undo=_abandon)


class Transaction:
    """One run of a transaction function. It is valid until that returns."""

    def __init__(self, run: AsyncTransaction) -> None:
        self._run = run
        self.put = run.put
        self.delete = run.delete

    def get(self, key: Bytes) -> Record | None:
        """Reads a key. It sees the run's own writes, which have the version 0."""
        return _background.run(self._run.get(key))


class Claim:
    """A hold on a lock or a leadership, which a background thread renews.

    As a context manager it releases the key at the end, and raises ClaimLostError if the claim was
    lost meanwhile. It cannot interrupt a thread: call check between steps, and use fence or held.
    """

    def __init__(self, claim: AsyncClaim) -> None:
        # Higher than that of every earlier claim on the key.
        self.fence = claim.fence
        # A comparison for txn that holds only while the key is this claim's.
        self.held = claim.held
        self._claim = claim
        self._exit = BlockExit(claim)
        self._look_up_exit = self._exit.look_up

    def check(self) -> None:
        """Raises ClaimLostError if the claim has ended."""

        async def check() -> None:
            self._claim.check()

        _background.run(check())

    def wait(self, timeout: Duration | None = None) -> bool:
        """Waits until the claim ends, and returns False if it has outlasted the timeout."""
        seconds = None if timeout is None else to_seconds("timeout", timeout)
        with suppress(TimeoutError):
            _background.run(asyncio.wait_for(self._claim.wait(), seconds))
            return True
        return False

    def release(self) -> None:
        """Ends the claim, and removes its key unless a successor has it. After an error the key expires."""
        try:
            _background.run(self._claim.release())
        except BaseException:
            _background.soon(self._claim._abandon)
            raise

    def __enter__(self) -> Self:
        try:
            self.check()
            return self
        except BaseException:
            _background.soon(self._claim._abandon)
            raise

    if TYPE_CHECKING:

        def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
            ...

    else:
        __exit__ = ExitMethod()
