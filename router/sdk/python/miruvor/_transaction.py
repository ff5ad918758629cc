"""A transaction: it reads from the cluster, collects its writes, and commits them if its reads still hold."""

import asyncio
import inspect
from collections import deque
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterable, Iterator
from contextlib import aclosing, contextmanager
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import Any, Self, TypeVar

from . import _calls, _limits, _long_string, _scan, kv_pb2 as pb
from ._cluster import Cluster, within
from ._errors import ConditionFailedError, ConflictError, Error, RefusedError
from ._ops import Bytes, Delete, Duration, Increment, Put, encode_txn_op, to_bytes, to_keys
from ._ranges import Bounds, Comparisons, Range, bounds_of, encode_comparisons
from ._reads import Reads
from ._results import Record
from ._stream import AsyncStream
from ._writes import Effect, KeyWrite, RangeDeletion, Writes

F = TypeVar("F", bound=Callable[..., Coroutine[Any, Any, Any]])


def _coroutine_function(method: F) -> F:
    """Lets mocks take a method for an async def. It is none, because that would run only after later calls."""
    if mark := getattr(inspect, "markcoroutinefunction", None):
        mark(method)
    else:  # Python 3.11
        setattr(method, "_is_coroutine", getattr(asyncio.coroutines, "_is_coroutine"))
    return method


class AsyncTransaction:
    """One run of a transaction function, or a transaction from begin. It can read and write 16,384 keys.

    Its reads see its own writes, which have the version 0. Only the commit proves that they were of one moment, so
    until then they may show a state that never existed. After a failed read it commits nothing.

    Its calls may overlap. They take effect in the order in which they were made, whenever they are awaited.
    """

    def __init__(self, cluster: Cluster, deadline: Callable[[], float], is_run: bool) -> None:
        self._cluster = cluster
        self._deadline = deadline  # of a call that begins now
        self._is_run = is_run  # of a function, after which transact commits it
        self._reads = Reads()
        self._stored: dict[bytes, Record | None] = {}  # what gets have fetched
        self._writes = Writes()
        self._required: list[pb.Compare] = []
        self._keys: set[bytes] = set()  # read or written
        self._failure: Error | None = None  # prevents the commit, even if the application catches it
        self._pending_reads = 0
        self._ended = False

    @_coroutine_function
    def get(self, key: Bytes) -> Coroutine[Any, Any, Record | None]:
        """Reads a key."""
        return self._get(to_bytes(key), self._writes.position())

    @_coroutine_function
    def batch_get(self, keys: Iterable[Bytes]) -> Coroutine[Any, Any, list[Record | None]]:
        """Reads many keys in one round trip."""
        return self._batch_get(to_keys(keys), self._writes.position())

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

        The commit fails if a key has come, gone or changed in the part of the range that the loop has passed. If
        another task runs the loop, it sees the writes before this call.
        """
        keys = Range(prefix, start=start, end=end, after=after, limit=limit, reverse=reverse)
        return _ScanStream(_Scan(self, keys, keys_only, self._writes.position()))

    def put(self, key: Bytes, value: Bytes, *, ttl: Duration | None = None, keep_ttl: bool = False) -> None:
        """Writes a key at the commit."""
        key, value = to_bytes(key), to_bytes(value)
        self._write(KeyWrite(key, encode_txn_op(Put(key, value, ttl=ttl, keep_ttl=keep_ttl)), value=value))

    def delete(self, key: Bytes) -> None:
        """Removes a key at the commit."""
        key = to_bytes(key)
        self._write(KeyWrite(key, encode_txn_op(Delete(key))))

    def increment(self, key: Bytes, delta: int = 1) -> None:
        """Adds to a decimal integer at the commit. An absent key counts as 0, and the expiry stays.

        It reads nothing, so it causes no conflict unless the transaction also reads the key. If the value is no
        integer or the sum overflows, the transaction raises RefusedError and writes nothing.
        """
        key = to_bytes(key)
        op = encode_txn_op(Increment(key, delta))
        self._write(KeyWrite(key, op, delta=op.write.increment.delta))

    @_coroutine_function
    def delete_range(
        self,
        prefix: Bytes = b"",
        *,
        start: Bytes = b"",
        end: Bytes = b"",
        after: Bytes = b"",
        limit: int | None = None,
        reverse: bool = False,
    ) -> Coroutine[Any, Any, int]:
        """Scans a range, removes its keys at the commit, and returns their number."""
        keys = Range(prefix, start=start, end=end, after=after, limit=limit, reverse=reverse)
        deletion = RangeDeletion(bounds_of(keys), partial(self._delete_range, keys))
        self._writes.append(deletion)
        return deletion.call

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
            self._writes = Writes()
            self._required.clear()
        elif self._pending_reads or self._writes.pending_before(self._writes.position()):
            raise RuntimeError("the transaction ended during a read, so nothing was written: wait for it")

    async def _commit(self) -> bool:
        """Returns False after a conflict."""
        writes = self._writes.encode()
        if not writes and not self._required and self._reads.is_of_one_moment():
            return True
        deadline = self._deadline()
        if await _calls.commit(self._cluster, self._reads.encode() + self._required, writes, deadline):
            return True
        if self._required and not await _calls.commit(self._cluster, self._required, [], deadline):
            message = "a condition that the transaction requires does not hold, so nothing was written"
            raise ConditionFailedError("INVALID_ARGUMENT", message)
        return False

    async def _get(self, key: bytes, position: int) -> Record | None:
        return (await self._batch_get([key], position))[0]

    async def _batch_get(self, keys: list[bytes], position: int) -> list[Record | None]:
        with self._reading():
            await self._await_deletions(position, lambda bounds: any(map(bounds.contains, keys)))
            effects = {key: self._writes.effect_before(position, key) for key in keys}
            missing = [key for key, effect in effects.items() if not effect.replaces and self._needs_read(key)]
            deadline = self._deadline()
            for first in range(0, len(missing), _limits.MAX_BATCH_CALLS):
                some = missing[first : first + _limits.MAX_BATCH_CALLS]
                gets = [_long_string.get(self._cluster, key, None, deadline) for key in some]
                records = [await gets[0]] if len(gets) == 1 else await asyncio.gather(*gets)  # gather makes tasks
                for key, record in zip(some, records):
                    self._learn(key, record)
            return [effects[key].apply(self._stored.get(key)) for key in keys]

    async def _delete_range(self, keys: Range, deletion: RangeDeletion) -> int:
        with self._reading():
            if not (keys.prefix or keys.start or keys.end or keys.after):
                raise RefusedError("INVALID_ARGUMENT", 'the range has no bound: to delete all keys, give start="\\0"')
            scan = _Scan(self, keys, True, self._writes.position_of(deletion))
            async with AsyncStream(scan.batches(), on_item=scan.advance) as records:
                found = [record.key async for record in records]
            if not deletion.is_abandoned():
                self._writes.complete(deletion, found)
        return len(found)

    async def _await_deletions(self, position: int, overlaps: Callable[[Bounds], bool]) -> None:
        """Waits for the earlier range deletions that may remove a key of a read. No other call delays a read."""
        pending = self._writes.pending_before(position)
        if scans := [deletion.start() for deletion in pending if overlaps(deletion.bounds)]:
            await asyncio.wait(scans)
            self._check_readable()

    @contextmanager
    def _reading(self) -> Iterator[None]:
        self._check_readable()
        self._pending_reads += 1
        try:
            yield
        except Error as error:
            self._fail(error)
            raise
        finally:
            self._pending_reads -= 1

    def _needs_read(self, key: bytes) -> bool:
        return key not in self._stored and self._reads.version_of(key) != 0

    def _learn(self, key: bytes, record: Record | None) -> None:
        if key not in self._stored:  # another get may have been faster
            self._observe(key, record.version if record else 0)
            self._stored[key] = record

    def _observe(self, key: bytes, version: int) -> None:
        self._reads.observe(key, version)
        self._count(key)
        if self._failure:
            raise self._failure

    def _write(self, write: KeyWrite) -> None:
        self._check_running()
        self._writes.append(write)
        self._count(write.key)

    def _count(self, key: bytes) -> None:
        self._keys.add(key)
        if len(self._keys) > _limits.MAX_TRANSACTION_KEYS:
            message = "the transaction reads and writes more than 16,384 keys: split it, or read from a snapshot"
            self._fail(RefusedError("TOO_LARGE", message))

    def _fail(self, error: Error) -> Error:
        self._failure = self._failure or error
        return error

    def _check_readable(self) -> None:
        self._check_running()
        if self._failure:
            raise self._failure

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

    def __init__(self, tx: AsyncTransaction, keys: Range, keys_only: bool, position: int) -> None:
        self.position = position  # see Writes
        self.tx = tx
        self._keys = keys
        self._keys_only = keys_only
        self._bounds = self._rest = bounds_of(keys)
        self._own: deque[Effect] = deque()  # of the writes that are not merged yet
        self._ahead: deque[tuple[bytes, int]] = deque()  # the merged keys in _rest, with their stored versions

    async def batches(self) -> AsyncGenerator[list[Record], None]:
        tx, left = self.tx, self._keys.limit
        with tx._reading():
            if self._bounds.is_empty():
                return
            await tx._await_deletions(self.position, self._bounds.overlaps)
        effects = tx._writes.effects_before(self.position, self._bounds)
        self._own.extend(reversed(effects) if self._keys.reverse else effects)
        hidden = sum(effect.removes() for effect in effects)
        request = _scan.encode_scan(replace(self._keys, limit=left and left + hidden), self._keys_only, loose=True)
        async with aclosing(_scan.pages(tx._cluster, request)) as pages:
            page: list[Record] | None = []
            while page is not None:
                with tx._reading():
                    async with within(tx._deadline()):
                        page = await anext(pages, None)
                    batch = list(islice(filter(None, self._merge(page)), left))
                yield batch
                if left is not None and (left := left - len(batch)) == 0:
                    return
        self.advance(None)

    def _merge(self, page: list[Record] | None) -> Iterator[Record | None]:
        """Yields what the transaction sees at each key of a page, or with None at each remaining key."""
        own = self._own
        for stored in page or ():
            while own and own[0].key != stored.key and (own[0].key < stored.key) != self._keys.reverse:
                yield self._take_own(None)
            if own and own[0].key == stored.key:
                yield self._take_own(stored)
            else:
                self._ahead.append((stored.key, stored.version))
                yield stored
        while own and page is None:
            yield self._take_own(None)

    def _take_own(self, stored: Record | None) -> Record | None:
        effect = self._own.popleft()
        self._ahead.append((effect.key, stored.version if stored else 0))
        if self._keys_only:
            return None if effect.removes() else Record(effect.key, b"", 0)
        return effect.apply(stored)

    def advance(self, to: Record | None) -> None:
        """Records the range as read through a record that the application takes, or with None to its end."""
        reads, reverse = self.tx._reads, self._keys.reverse
        with self.tx._reading():
            while self._ahead:
                key, version = self._ahead.popleft()
                reads.observe_gap(self._rest.beyond(key, not reverse))
                self.tx._observe(key, version)
                reads.cover(self._bounds.through(key, reverse))
                self._rest = self._rest.beyond(key, reverse)
                if to and to.key == key:
                    return
            reads.observe_gap(self._rest)
            reads.cover(self._bounds)


class _ScanStream(AsyncStream[Record]):
    """Moves a scan to the position at which its loop begins, unless another task runs the loop.

    A new task begins only after its creator has made further calls, which the scan must not see.
    """

    def __init__(self, scan: _Scan) -> None:
        super().__init__(scan.batches(), on_item=scan.advance)
        self._scan = scan
        self._creator = _current_task()
        self._has_begun = False

    def __anext__(self) -> Coroutine[Any, Any, Record]:
        self._begin()  # at once, because wait_for of Python 3.11 runs the result in another task
        return self.next()

    def _begin(self) -> None:
        if not self._has_begun and not self._is_handed_over():
            self._scan.position = self._scan.tx._writes.position()
        self._has_begun = True

    async def _fill(self, timeout: Duration | None) -> bool:
        tx = self._scan.tx
        self._begin()
        tx._pending_reads += 1  # the task that reads the pages begins later
        try:
            return await super()._fill(timeout)
        finally:
            tx._pending_reads -= 1

    def _is_handed_over(self) -> bool:
        """Is false for a blocking client, which reads on a loop of its own while the creator waits."""
        creator, reader = self._creator, _current_task()
        if creator is None or reader is None or creator is reader:
            return False
        return creator.get_loop() is reader.get_loop()


def _current_task() -> asyncio.Task[Any] | None:
    try:
        return asyncio.current_task()
    except RuntimeError:  # the thread has no event loop
        return None
