"""The client for threads, which runs an AsyncClient on a background thread."""

import asyncio
import functools
import inspect
import os
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Concatenate, Generic, ParamSpec, Self, TypeVar

from . import _background, _limits, _scan
from ._async import AsyncClient
from ._block import BlockExit, ExitMethod
from ._claim import AsyncClaim
from ._connection import TLS
from ._ops import Bytes, Duration, to_seconds
from ._ranges import Range
from ._results import Record
from ._snapshot import AsyncSnapshot
from ._stream import AsyncStream, Stream
from ._token import TokenSource
from ._transaction import AsyncTransaction

P = ParamSpec("P")
T = TypeVar("T")
A = TypeVar("A")


class _Facade(Generic[A]):
    """Has blocking methods for those of an asynchronous object."""

    _async: A


def _blocking(method: Callable[Concatenate[A, P], Coroutine[Any, Any, T]]) -> Callable[Concatenate[_Facade[A], P], T]:
    def call(self: _Facade[A], /, *args: P.args, **kwargs: P.kwargs) -> T:
        return _background.run(method(self._async, *args, **kwargs))

    return functools.update_wrapper(call, method, updated=())  # without the mark of a coroutine function


def _iterating(method: Callable[Concatenate[A, P], AsyncStream[T]]) -> Callable[Concatenate[_Facade[A], P], Stream[T]]:
    def call(self: _Facade[A], /, *args: P.args, **kwargs: P.kwargs) -> Stream[T]:
        return Stream(method(self._async, *args, **kwargs))

    return functools.update_wrapper(call, method)


def _starting(
    method: Callable[Concatenate[A, P], Coroutine[Any, Any, AsyncStream[T]]]
) -> Callable[Concatenate[_Facade[A], P], Stream[T]]:
    def call(self: _Facade[A], /, *args: P.args, **kwargs: P.kwargs) -> Stream[T]:
        return Stream(_background.run(method(self._async, *args, **kwargs)))

    return functools.update_wrapper(call, method)


def _claiming(
    method: Callable[Concatenate[AsyncClient, P], Coroutine[Any, Any, AsyncClaim]]
) -> Callable[Concatenate["Client", P], "Claim"]:
    def call(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> "Claim":
        async def acquire() -> Claim:
            return Claim(await method(self._async, *args, **kwargs))

        return _background.run(acquire(), undo=_abandon)

    return functools.update_wrapper(call, method)


def _abandon(claim: "Claim | None") -> None:
    if claim is not None:
        claim._claim._abandon()


class Client(_Facade[AsyncClient]):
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
        full_keys: bool = False,
        timeout: Duration = _limits.TIMEOUT,
        max_queued_bytes: int = _limits.MAX_QUEUED_BYTES,
        lazy: bool = False,
    ) -> None:
        self._async = AsyncClient(
            routers,
            tls=tls,
            user=user,
            password=password,
            token=token,
            token_file=token_file,
            token_source=token_source,
            namespace=namespace,
            database=database,
            full_keys=full_keys,
            timeout=timeout,
            max_queued_bytes=max_queued_bytes,
        )
        if not lazy:
            _background.run(self._async.__aenter__())

    def close(self) -> None:
        """Closes all connections. Calls in flight fail, and claims expire."""
        if self._async._cluster.refuse_calls():
            _background.run(self._async.close())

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
    count = _blocking(AsyncClient.count)
    watch = _iterating(AsyncClient.watch)
    start_watch = _starting(AsyncClient.start_watch)
    watch_commits = _starting(AsyncClient.watch_commits)
    lock = _claiming(AsyncClient.lock)
    campaign = _claiming(AsyncClient.campaign)
    leader = _blocking(AsyncClient.leader)
    observe = _iterating(AsyncClient.observe)

    def transact(self, fn: Callable[["Transaction"], T], *, timeout: Duration | None = None) -> T:
        """Runs fn on this thread, and commits its writes if no key or range that it read has changed.

        Otherwise it runs fn again, so fn should have no other effects. If it raises, nothing is written, and an
        exception that came from outdated reads leads to another run. If conflicts use up the timeout, it raises
        ConflictError.
        """
        runs = _background.run(self._async._runs(timeout))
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

    def begin(self, *, timeout: Duration | None = None) -> "Transaction":
        """Begins a transaction that is not run again after a conflict. The timeout bounds each of its calls.

        End it with commit, or use it as a context manager, which commits unless the block raises. It holds
        nothing in the cluster, so to roll it back, drop it.
        """
        return Transaction(self._async.begin(timeout=timeout))

    def snapshot(
        self,
        prefix: Bytes = b"",
        *,
        start: Bytes = b"",
        end: Bytes = b"",
        with_watch: bool = False,
        timeout: Duration | None = None,
    ) -> "Snapshot":
        """Fixes the present state of a range, for reads without conflicts. with_watch lets a watch continue from it.

        A range with a whole {tag}, or in a namespace of one shard, pauses no write.
        """
        taken = self._async.snapshot(prefix, start=start, end=end, with_watch=with_watch, timeout=timeout)
        return Snapshot(_background.run(taken))

    def scan(
        self,
        prefix: Bytes = b"",
        *,
        start: Bytes = b"",
        end: Bytes = b"",
        after: Bytes = b"",
        limit: int | None = None,
        reverse: bool = False,
        keys_only: bool = False,
        loose: bool = False,
        stale: Duration | None = None,
    ) -> Stream[Record]:
        """Yields the records that have the prefix and lie from start to before end, in key order.

        after is the last key of the previous page. The records show one state, with no part of a transaction, also if
        a router fails. If a store fails or an hour has passed, it raises a RefusedError with CUT_LOST.

        loose gives up the one state, and in return outlives both. A key that exists throughout still comes exactly
        once. stale implies loose.
        """
        keys = Range(prefix, start=start, end=end, after=after, limit=limit, reverse=reverse)
        request = _scan.encode_scan(keys, keys_only, stale, loose)
        return Stream(AsyncStream(_scan.pages(self._async._cluster, request)))

    def try_lock(
        self, key: Bytes, *, ttl: Duration = _limits.CLAIM_TTL, margin: Duration | None = None
    ) -> "Claim | None":
        """Takes a lock, or returns None if it has a holder."""

        async def acquire() -> Claim | None:
            claim = await self._async.try_lock(key, ttl=ttl, margin=margin)
            return None if claim is None else Claim(claim)

        return _background.run(acquire(), undo=_abandon)


class Transaction(_Facade[AsyncTransaction]):
    """AsyncTransaction with blocking methods. While one thread scans, no other may use it."""

    def __init__(self, run: AsyncTransaction) -> None:
        self._async = run
        self.put = run.put
        self.delete = run.delete
        self.increment = run.increment
        self.require = run.require

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        _background.run(self._async.__aexit__(kind, error, traceback))

    get = _blocking(AsyncTransaction.get)
    batch_get = _blocking(AsyncTransaction.batch_get)
    scan = _iterating(AsyncTransaction.scan)
    delete_range = _blocking(AsyncTransaction.delete_range)
    commit = _blocking(AsyncTransaction.commit)


class Snapshot(_Facade[AsyncSnapshot]):
    """AsyncSnapshot with blocking methods. Threads may share it."""

    def __init__(self, snapshot: AsyncSnapshot) -> None:
        self._async = snapshot

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    get = _blocking(AsyncSnapshot.get)
    batch_get = _blocking(AsyncSnapshot.batch_get)
    scan = _iterating(AsyncSnapshot.scan)
    count = _blocking(AsyncSnapshot.count)
    get_collection = _blocking(AsyncSnapshot.get_collection)
    dump = _iterating(AsyncSnapshot.dump)
    watch = _iterating(AsyncSnapshot.watch)
    watch_commits = _starting(AsyncSnapshot.watch_commits)
    close = _blocking(AsyncSnapshot.close)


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
        """Raises ClaimLostError if the claim has ended. It reads the clock, so it is right after a pause too."""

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

    def resume(self, timeout: Duration | None = None) -> "Claim":
        """Continues a claim that could not be renewed in time, and waits through an outage for that.

        If no other process has had the key, it returns a new claim with the same fence, and otherwise raises
        ClaimLostError. Releasing either claim releases both. A valid claim returns itself.
        """

        async def resume() -> Claim:
            claim = await self._claim.resume(timeout)
            return self if claim is self._claim else Claim(claim)

        return _background.run(resume(), undo=_abandon)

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
