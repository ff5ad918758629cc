"""A transaction: it reads from the cluster, collects its writes, and commits them if its reads still hold."""

import asyncio
from bisect import insort
from collections import deque
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator
from contextlib import aclosing, contextmanager
from dataclasses import replace
from typing import Self

from . import _calls, _limits, _scan, kv_pb2 as pb
from ._cluster import Cluster, within
from ._errors import ConditionFailedError, ConflictError, Error, RefusedError
from ._ops import Bytes, Delete, Duration, Put, encode_txn_op, to_bytes, to_keys
from ._ranges import Bounds, Comparisons, Range, bounds_of, encode_comparisons
from ._reads import Reads, keys_within
from ._results import Record
from ._stream import AsyncStream


class AsyncTransaction:
    """One run of a transaction function, or a transaction from begin. It can read and write 16,384 keys.

    Its reads see its own writes, which have the version 0. Only the commit proves that they were of one moment, so
    until then they may show a state that never existed. After a failed read it commits nothing.
    """

    def __init__(self, cluster: Cluster, deadline: Callable[[], float], is_run: bool) -> None:
        self._cluster = cluster
        self._deadline = deadline  # of a call that begins now
        self._is_run = is_run  # of a function, after which transact commits it
        self._reads = Reads()
        self._known: dict[bytes, Record | None] = {}  # what get has fetched, or the last own write
        self._written: list[bytes] = []  # sorted
        self._writes: list[pb.TxnOp] = []
        self._required: list[pb.Compare] = []
        self._keys: set[bytes] = set()  # read or written
        self._failure: Error | None = None  # prevents the commit, even if the application catches it
        self._pending_reads = 0
        self._ended = False

    async def get(self, key: Bytes) -> Record | None:
        """Reads a key."""
        key = to_bytes(key)
        with self._reading():
            if self._needs_read(key):
                self._learn(key, await _calls.get(self._cluster, key, None, self._deadline()))
        return self._known.get(key)

    async def batch_get(self, keys: Iterable[Bytes]) -> list[Record | None]:
        """Reads many keys in one round trip."""
        encoded = to_keys(keys)
        with self._reading():
            deadline = self._deadline()
            missing = list(filter(self._needs_read, dict.fromkeys(encoded)))
            for first in range(0, len(missing), _limits.MAX_BATCH_CALLS):
                some = missing[first : first + _limits.MAX_BATCH_CALLS]
                records = await asyncio.gather(*(_calls.get(self._cluster, key, None, deadline) for key in some))
                for key, record in zip(some, records):
                    self._learn(key, record)
        return [self._known.get(key) for key in encoded]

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
    ) -> AsyncStream[Record]:
        """Yields the records of a range, with the writes that the transaction has made before the loop.

        The commit fails if a key has come, gone or changed in the part of the range that the loop has passed.
        """
        scan = _Scan(self, Range(prefix, start=start, end=end, after=after, limit=limit, reverse=reverse), keys_only)
        return AsyncStream(scan.batches(), on_item=scan.advance)

    def put(self, key: Bytes, value: Bytes, *, ttl: Duration | None = None, keep_ttl: bool = False) -> None:
        """Writes a key at the commit."""
        key, value = to_bytes(key), to_bytes(value)
        self._write(key, Put(key, value, ttl=ttl, keep_ttl=keep_ttl), Record(key, value, 0))

    def delete(self, key: Bytes) -> None:
        """Removes a key at the commit."""
        key = to_bytes(key)
        self._write(key, Delete(key), None)

    async def delete_range(
        self,
        prefix: Bytes = b"",
        *,
        start: Bytes = b"",
        end: Bytes = b"",
        after: Bytes = b"",
        limit: int | None = None,
        reverse: bool = False,
    ) -> int:
        """Scans a range, removes its keys at the commit, and returns their number."""
        records = self.scan(prefix, start=start, end=end, after=after, limit=limit, reverse=reverse, keys_only=True)
        with self._reading():
            if not (prefix or start or end or after):
                raise RefusedError("INVALID_ARGUMENT", 'the range has no bound: to delete all keys, give start="\\0"')
            async with records:
                keys = [record.key async for record in records]
        for key in keys:
            self.delete(key)
        return len(keys)

    def require(self, compare: Comparisons) -> None:
        """Commits only if the comparisons hold, such as claim.held. Otherwise it raises ConditionFailedError."""
        self._check_running()
        self._required += encode_comparisons(compare)

    async def commit(self) -> None:
        """Ends a transaction from begin. If what it has read has changed, it raises ConflictError."""
        if self._is_run or self._ended:
            cause = "transact commits when its function returns" if self._is_run else "it has ended: begin another"
            raise self._fail(RefusedError("INVALID_ARGUMENT", f"cannot commit the transaction, because {cause}"))
        await self._end(raised=False)
        if not await self._commit():
            raise ConflictError("BUSY", "another writer changed what the transaction has read: begin again")

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if error is None and not self._ended:
            await self.commit()
        self._ended = True

    async def _end(self, raised: bool) -> None:
        """Refuses further use, and raises whatever prevents the commit. After an exception, only the reads remain."""
        await asyncio.sleep(0)  # tasks that the application has left behind begin their reads
        self._ended = True
        if self._failure:
            raise self._failure
        if raised:
            self._writes.clear()
            self._required.clear()
        elif self._pending_reads:
            raise RuntimeError("the transaction ended during a read, so nothing was written: wait for it")

    async def _commit(self) -> bool:
        """Returns False after a conflict."""
        if not self._writes and not self._required and self._reads.is_of_one_moment():
            return True
        deadline = self._deadline()
        if await _calls.commit(self._cluster, self._reads.encode() + self._required, self._writes, deadline):
            return True
        if self._required and not await _calls.commit(self._cluster, self._required, [], deadline):
            message = "a condition that the transaction requires does not hold, so nothing was written"
            raise ConditionFailedError("INVALID_ARGUMENT", message)
        return False

    @contextmanager
    def _reading(self) -> Iterator[None]:
        self._check_running()
        if self._failure:
            raise self._failure
        self._pending_reads += 1
        try:
            yield
        except Error as error:
            self._fail(error)
            raise
        finally:
            self._pending_reads -= 1

    def _needs_read(self, key: bytes) -> bool:
        return key not in self._known and self._reads.version_of(key) != 0

    def _learn(self, key: bytes, record: Record | None) -> None:
        if key not in self._known:  # a concurrent get or put may have been faster
            self._observe(key, record.version if record else 0)
            self._known[key] = record

    def _observe(self, key: bytes, version: int) -> None:
        self._reads.observe(key, version)
        self._count(key)
        if self._failure:
            raise self._failure

    def _write(self, key: bytes, op: Put | Delete, record: Record | None) -> None:
        self._check_running()
        self._writes.append(encode_txn_op(op))
        if not keys_within(self._written, Bounds(key, key + b"\0")):
            insort(self._written, key)
        self._known[key] = record
        self._count(key)

    def _count(self, key: bytes) -> None:
        self._keys.add(key)
        if len(self._keys) > _limits.MAX_TRANSACTION_KEYS:
            message = "the transaction reads and writes more than 16,384 keys: split it, or read from a snapshot"
            self._fail(RefusedError("TOO_LARGE", message))

    def _fail(self, error: Error) -> Error:
        self._failure = self._failure or error
        return error

    def _check_running(self) -> None:
        if self._ended and self._is_run:
            raise RuntimeError("the transaction function has returned: it must wait for all work that uses tx")
        if self._ended:
            raise RuntimeError("the transaction has ended: begin another")


class _Scan:
    """Merges a scan with the writes of its transaction.

    batches runs a page ahead of the application. The transaction learns of a key only when advance passes it, so
    the commit compares no more than the application has read.
    """

    def __init__(self, tx: AsyncTransaction, keys: Range, keys_only: bool) -> None:
        self._tx = tx
        self._keys = keys
        self._keys_only = keys_only
        self._bounds = self._rest = bounds_of(keys)
        self._own: deque[tuple[bytes, Record | None]] = deque()  # the writes that are not merged yet
        self._ahead: deque[tuple[bytes, int]] = deque()  # the merged keys in _rest, with their stored versions

    async def batches(self) -> AsyncGenerator[list[Record], None]:
        tx, left = self._tx, self._keys.limit
        with tx._reading():
            if self._bounds.is_empty():
                return
        written = keys_within(tx._written, self._bounds)
        self._own.extend((key, tx._known[key]) for key in (reversed(written) if self._keys.reverse else written))
        hidden = sum(record is None for _, record in self._own)
        request = _scan.encode_scan(replace(self._keys, limit=left and left + hidden), self._keys_only)
        async with aclosing(_scan.pages(tx._cluster, request)) as pages:
            page: list[Record] | None = []
            while page is not None:
                with tx._reading():
                    async with within(tx._deadline()):
                        page = await anext(pages, None)
                batch = [record for record in self._merge(page) if record][:left]
                yield batch
                if left is not None and (left := left - len(batch)) == 0:
                    return
        self.advance(None)

    def _merge(self, page: list[Record] | None) -> Iterator[Record | None]:
        """Yields what the transaction sees at each key of a page, or with None at each remaining key."""
        own = self._own
        for stored in page or ():
            while own and own[0][0] != stored.key and (own[0][0] < stored.key) != self._keys.reverse:
                yield self._take_own(0)
            if own and own[0][0] == stored.key:
                yield self._take_own(stored.version)
            else:
                self._ahead.append((stored.key, stored.version))
                yield stored
        while own and page is None:
            yield self._take_own(0)

    def _take_own(self, stored_version: int) -> Record | None:
        key, record = self._own.popleft()
        self._ahead.append((key, stored_version))
        return record and Record(key, b"" if self._keys_only else record.value, 0)

    def advance(self, to: Record | None) -> None:
        """Records the range as read through a record that the application takes, or with None to its end."""
        reads, reverse = self._tx._reads, self._keys.reverse
        with self._tx._reading():
            while self._ahead:
                key, version = self._ahead.popleft()
                reads.observe_gap(self._rest.beyond(key, not reverse))
                self._tx._observe(key, version)
                reads.cover(self._bounds.through(key, reverse))
                self._rest = self._rest.beyond(key, reverse)
                if to and to.key == key:
                    return
            reads.observe_gap(self._rest)
            reads.cover(self._bounds)
