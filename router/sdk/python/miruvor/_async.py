"""The client for asyncio."""

import asyncio
import os
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import closing
from typing import Self, TypeVar

from . import _calls, _collection, _limits, _long_string, _scan, _snapshot, kv_pb2 as pb
from ._claim import AsyncClaim, Contender, Leader, leader_of, leaders
from ._cluster import Cluster
from ._collection import Collection
from ._connection import TLS, Credentials
from ._ops import Bytes, Condition, Delete, Duration, Expire, Get, Increment, Put, Write, to_bytes, to_keys
from ._ranges import Comparisons, Range
from ._results import Outcome, Record, TxnResult
from ._selection import Selection
from ._snapshot import AsyncSnapshot
from ._stream import AsyncStream
from ._token import TokenSource
from ._transact import HotKeys, Runs
from ._transaction import AsyncTransaction
from ._watch import CommitWatch, Event, EventBatch, Watch, encode_watch

T = TypeVar("T")


class AsyncClient:
    """A connection to a cluster, for the tasks of one event loop. One for a process is enough.

    routers lists addresses as host:port; a string separates them with commas. Without a password or
    a token, the certificate of tls names the user. timeout bounds a call with its retries. Calls beyond
    2,048 in flight wait, and beyond max_queued_bytes they are refused with BUSY.

    token_file and token_source give a token that can change. The client reads the file or calls the function
    when it connects, and again when a router refuses the token. The function may block or be async.

    namespace and database select the keys that a Redis client of them sees. The default namespace is that
    of the user or token, or else the root. In the root, keys are full keys unless a database is given. With the
    credentials of a namespace, they are so only with full_keys.

    As a context manager it connects, and closes at the end. A write that is cancelled may take effect nevertheless.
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
    ) -> None:
        selection = Selection(namespace, database, full_keys)
        credentials = Credentials(tls, user, password, token, token_file, token_source, selection)
        self._cluster = Cluster(routers, credentials, timeout, max_queued_bytes)
        self._hot_keys = HotKeys()

    async def connect(self) -> None:
        """Waits for a router, and tests the credentials. Otherwise the first call connects."""
        await self._cluster.connect()

    async def close(self) -> None:
        """Closes all connections. Calls in flight fail, and claims expire."""
        await self._cluster.close()

    async def __aenter__(self) -> Self:
        try:
            await self.connect()
        except BaseException:
            await self.close()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def get(self, key: Bytes, *, stale: Duration | None = None, timeout: Duration | None = None) -> Record | None:
        """Reads a key. It sees every acknowledged write, unless stale lets a replica of that age answer.

        It reads a string of over 4 MiB in pieces of one version, and starts over if the key is written meanwhile.
        """
        return await _long_string.get(self._cluster, to_bytes(key), stale, self._cluster.deadline(timeout))

    async def put(
        self,
        key: Bytes,
        value: Bytes,
        *,
        ttl: Duration | None = None,
        keep_ttl: bool = False,
        when: Condition | None = None,
        return_previous: bool = False,
        timeout: Duration | None = None,
    ) -> Outcome:
        """Writes a key. Without ttl or keep_ttl the record never expires."""
        op = Put(key, value, ttl=ttl, keep_ttl=keep_ttl, when=when, return_previous=return_previous)
        return await _calls.write(self._cluster, op, self._cluster.deadline(timeout))

    async def delete(
        self,
        key: Bytes,
        *,
        when: Condition | None = None,
        return_previous: bool = False,
        timeout: Duration | None = None,
    ) -> Outcome:
        """Removes a key."""
        op = Delete(key, when=when, return_previous=return_previous)
        return await _calls.write(self._cluster, op, self._cluster.deadline(timeout))

    async def increment(self, key: Bytes, delta: int = 1, *, timeout: Duration | None = None) -> int:
        """Adds to a decimal integer of 64 bits, and returns the sum. An absent key counts as 0."""
        return (await _calls.write(self._cluster, Increment(key, delta), self._cluster.deadline(timeout))).sum

    async def expire(
        self, key: Bytes, ttl: Duration | None, *, when: Condition | None = None, timeout: Duration | None = None
    ) -> Outcome:
        """Sets the TTL of a key, or with None removes it."""
        return await _calls.write(self._cluster, Expire(key, ttl, when=when), self._cluster.deadline(timeout))

    async def batch_get(
        self, keys: Iterable[Bytes], *, one_moment: bool = False, timeout: Duration | None = None
    ) -> list[Record | None]:
        """Reads keys. They are a snapshot only with one_moment, which allows at most 1,024.

        The record of a collection has its type, and no value.
        """
        encoded = to_keys(keys)
        deadline = self._cluster.deadline(timeout)
        records: list[Record | None] = []
        if one_moment and encoded:
            gets = (pb.TxnOp(get=pb.GetRequest(key=key, with_types=True)) for key in encoded)
            result = await _calls.txn(self._cluster, pb.TxnRequest(then_ops=gets), deadline)
            return [outcome.record for outcome in result.outcomes]
        for first in range(0, len(encoded), _limits.BATCH_GET_WIDTH):
            some = encoded[first : first + _limits.BATCH_GET_WIDTH]
            reads = (_long_string.get(self._cluster, key, None, deadline, with_types=True) for key in some)
            records += await asyncio.gather(*reads)
        return records

    async def get_collection(self, key: Bytes) -> Collection | None:
        """Reads all elements of a hash, set, sorted set, list or stream, at one version."""
        return await _collection.whole(self._cluster, to_bytes(key))

    def dump(self, key: Bytes) -> AsyncStream[Collection]:
        """Yields a collection in pieces of about 1 MiB at most. A write between two of them ends it with BUSY."""
        return AsyncStream(_collection.pieces(self._cluster, to_bytes(key)))

    async def batch_write(self, ops: Iterable[Write], *, timeout: Duration | None = None) -> list[Outcome]:
        """Applies up to 1,024 writes, not atomically. If only some fail, it raises BatchError.

        If the batch has over 8 MiB, or a write is too large or invalid, it raises RefusedError and writes nothing.
        """
        return await _calls.batch(self._cluster, ops, self._cluster.deadline(timeout))

    async def txn(
        self,
        *,
        compare: Comparisons | None = None,
        success: Iterable[Get | Write] = (),
        failure: Iterable[Get | Write] = (),
        timeout: Duration | None = None,
    ) -> TxnResult:
        """Runs success if all comparisons hold, and failure otherwise, in one atomic step on any keys.

        compare maps keys to conditions, and ranges to their records, as in {Range("dir/"): Unchanged(records)}.
        A range cannot be combined with failure.

        If a write rolls the branch back, it raises that write's RefusedError, or ConditionFailedError. If a Get fails
        although the writes took effect, it raises BatchError.
        """
        message = _calls.encode_txn(compare or {}, success, failure)
        return await _calls.txn(self._cluster, message, self._cluster.deadline(timeout))

    async def transact(self, fn: Callable[[AsyncTransaction], Awaitable[T]], *, timeout: Duration | None = None) -> T:
        """Runs fn, and commits its writes if no key or range that it read has changed. Otherwise it runs fn again.

        So fn should have no other effects. If it raises, nothing is written, and an exception that came from
        outdated reads leads to another run. If conflicts use up the timeout, it raises ConflictError.
        """
        with closing(await self._runs(timeout)) as runs:
            while True:
                run = runs.begin()
                try:
                    result = await fn(run)
                except Exception:
                    if await runs.finish(run, raised=True):
                        raise
                else:
                    if await runs.finish(run, raised=False):
                        return result

    async def _runs(self, timeout: Duration | None) -> Runs:
        return Runs(self._cluster, self._hot_keys, self._cluster.deadline(timeout))

    def begin(self, *, timeout: Duration | None = None) -> AsyncTransaction:
        """Begins a transaction that is not run again after a conflict. The timeout bounds each of its calls.

        End it with commit, or use it as a context manager, which commits unless the block raises. It holds
        nothing in the cluster, so to roll it back, drop it.
        """
        return AsyncTransaction(self._cluster, lambda: self._cluster.deadline(timeout), is_run=False)

    async def snapshot(
        self,
        prefix: Bytes = b"",
        *,
        start: Bytes = b"",
        end: Bytes = b"",
        with_watch: bool = False,
        timeout: Duration | None = None,
    ) -> AsyncSnapshot:
        """Fixes the present state of a range, for reads without conflicts. with_watch lets a watch continue from it.

        A range with a whole {tag}, or in a namespace of one shard, pauses no write.
        """
        keys = Range(prefix, start=start, end=end)
        return await _snapshot.create(self._cluster, keys, with_watch, self._cluster.deadline(timeout))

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
    ) -> AsyncStream[Record]:
        """Yields the records that have the prefix and lie from start to before end, in key order.

        after is the last key of the previous page. The records show one state, with no part of a transaction, also if
        a router fails. If a store fails or an hour has passed, it raises a RefusedError with CUT_LOST.

        loose gives up the one state, and in return outlives both. A key that exists throughout still comes exactly
        once. stale implies loose.
        """
        keys = Range(prefix, start=start, end=end, after=after, limit=limit, reverse=reverse)
        request = _scan.encode_scan(keys, keys_only, stale, loose)
        return AsyncStream(_scan.pages(self._cluster, request))

    async def count(
        self,
        prefix: Bytes = b"",
        *,
        start: Bytes = b"",
        end: Bytes = b"",
        after: Bytes = b"",
        limit: int | None = None,
        loose: bool = False,
    ) -> int:
        """Counts the records that scan would yield. It reads all their keys."""
        keys = Range(prefix, start=start, end=end, after=after, limit=limit)
        request = _scan.encode_scan(keys, keys_only=True, loose=loose)
        return await _scan.count(_scan.pages(self._cluster, request))

    def watch(
        self,
        key: Bytes | None = None,
        *,
        prefix: Bytes = b"",
        start: Bytes = b"",
        end: Bytes = b"",
        with_state: bool = False,
        resume_token: bytes | None = None,
        keys_only: bool = False,
        report_outages: bool = False,
    ) -> AsyncStream[Event]:
        """Yields each change of a key, a prefix or a range once, and reconnects for as long as it takes.

        It begins with the loop, and misses the writes before that: see start_watch.
        with_state yields the present records first, and again instead of failing with HISTORY_GONE.
        resume_token continues an earlier watch of the same keys, and the present records then do not come first.
        """
        request = encode_watch(key, prefix, start, end, with_state, resume_token, keys_only)
        return AsyncStream(Watch(self._cluster, request, report_outages).batches())

    async def start_watch(
        self,
        key: Bytes | None = None,
        *,
        prefix: Bytes = b"",
        start: Bytes = b"",
        end: Bytes = b"",
        with_state: bool = False,
        resume_token: bytes | None = None,
        keys_only: bool = False,
        report_outages: bool = False,
    ) -> AsyncStream[Event]:
        """Is like watch, but returns once the watch is established. No later write is missed."""
        request = encode_watch(key, prefix, start, end, with_state, resume_token, keys_only)
        return await Watch(self._cluster, request, report_outages).start()

    async def watch_commits(
        self,
        key: Bytes | None = None,
        *,
        prefix: Bytes = b"",
        start: Bytes = b"",
        end: Bytes = b"",
        with_state: bool = False,
        resume_token: bytes | None = None,
        keys_only: bool = False,
        report_outages: bool = False,
    ) -> AsyncStream[EventBatch]:
        """Is like start_watch, but yields batches of whole commits, in which no value is omitted.

        A cache that applies each batch at once never shows a part of a transaction of one shard. A batch can be
        empty, also the first, so read them in a loop.
        """
        request = encode_watch(key, prefix, start, end, with_state, resume_token, keys_only)
        return await CommitWatch(self._cluster, request, report_outages).start()

    async def lock(
        self,
        key: Bytes,
        *,
        ttl: Duration = _limits.CLAIM_TTL,
        margin: Duration | None = None,
        timeout: Duration | None = None,
    ) -> AsyncClaim:
        """Waits for a lock, also through outages, or raises TimeoutError after the timeout.

        ttl is the longest wait after a holder dies. A claim that cannot be renewed ends a margin before that.
        """
        return await Contender(self._cluster, to_bytes(key), b"", ttl, margin).acquire(timeout)

    async def try_lock(
        self, key: Bytes, *, ttl: Duration = _limits.CLAIM_TTL, margin: Duration | None = None
    ) -> AsyncClaim | None:
        """Takes a lock, or returns None if it has a holder."""
        return await Contender(self._cluster, to_bytes(key), b"", ttl, margin).try_acquire()

    async def campaign(
        self,
        key: Bytes,
        value: str,
        *,
        ttl: Duration = _limits.CLAIM_TTL,
        margin: Duration | None = None,
        timeout: Duration | None = None,
    ) -> AsyncClaim:
        """Waits until this process leads. Others see the value, such as its address."""
        return await Contender(self._cluster, to_bytes(key), b" " + to_bytes(value), ttl, margin).acquire(timeout)

    async def leader(self, key: Bytes) -> Leader | None:
        """Reads the leader of an election. One that has died is named until its key expires."""
        return leader_of(await self.get(key))

    def observe(self, key: Bytes) -> AsyncStream[Leader | None]:
        """Yields the leader of an election, and then each change."""
        return AsyncStream(leaders(self.watch(key, with_state=True)))
