"""Transaction functions: read, decide, write, and run again after a conflict."""

import asyncio
from weakref import WeakValueDictionary

from . import _calls, kv_pb2 as pb
from ._cluster import Cluster, pause
from ._errors import Error, RefusedError
from ._ops import Absent, Bytes, Condition, Delete, Duration, Put, Version, encode_txn_op, to_bytes
from ._results import Record

# One lock for each key on which calls of a client have conflicted, while a call has it or waits for it.
HotKeys = WeakValueDictionary[bytes, asyncio.Lock]


class AsyncTransaction:
    """One run of a transaction function. It is valid until that returns."""

    def __init__(self, cluster: Cluster, deadline: float) -> None:
        self._cluster = cluster
        self._deadline = deadline
        self._known: dict[bytes, Record | None] = {}
        self._reads: dict[bytes, Condition] = {}
        self._writes: list[pb.TxnOp] = []
        self._written: set[bytes] = set()
        self._failure: Error | None = None  # prevents the commit, even if the function catches it
        self._pending_reads = 0
        self._ended = False

    async def get(self, key: Bytes) -> Record | None:
        """Reads a key. It sees the run's own writes, which have the version 0."""
        self._check_running()
        key = to_bytes(key)
        if key not in self._known:
            self._pending_reads += 1
            try:
                record = await _calls.get(self._cluster, key, None, self._deadline)
            except Error as error:
                self._failure = error
                raise
            finally:
                self._pending_reads -= 1
            if key not in self._known:  # a concurrent get or put may have been faster
                self._known[key] = record
                self._reads[key] = Version(record.version) if record else Absent()
        return self._known[key]

    def put(self, key: Bytes, value: Bytes, *, ttl: Duration | None = None, keep_ttl: bool = False) -> None:
        """Writes a key at the commit."""
        self._check_running()
        key, value = to_bytes(key), to_bytes(value)
        self._writes.append(encode_txn_op(Put(key, value, ttl=ttl, keep_ttl=keep_ttl)))
        self._written.add(key)
        self._known[key] = Record(key, value, 0)

    def delete(self, key: Bytes) -> None:
        """Removes a key at the commit."""
        self._check_running()
        key = to_bytes(key)
        self._writes.append(encode_txn_op(Delete(key)))
        self._written.add(key)
        self._known[key] = None

    def _check_running(self) -> None:
        if self._ended:
            raise RuntimeError("the transaction function has returned: it must wait for all work that uses tx")


class Runs:
    """The runs of one transaction function.

    Calls that conflict on a key take turns, or they would spoil each other's runs. A turn decides
    only who runs: the commit still compares all that was read. A call waits only for a part of its
    time, so a stuck or nested call cannot block it for good.
    """

    def __init__(self, cluster: Cluster, hot_keys: HotKeys, deadline: float) -> None:
        self._cluster = cluster
        self._hot_keys = hot_keys
        self._deadline = deadline
        self._conflicts = 0
        self._turns: list[asyncio.Lock] = []
        self._run: AsyncTransaction | None = None

    def begin(self) -> AsyncTransaction:
        self._run = AsyncTransaction(self._cluster, self._deadline)
        return self._run

    async def finish(self, run: AsyncTransaction, raised: bool) -> bool:
        """Commits a run, or only checks its reads if it has raised. Returns False if another must follow."""
        await asyncio.sleep(0)  # tasks that the function has left behind begin their reads
        run._ended = True
        if run._failure:
            raise run._failure
        if run._pending_reads and not raised:
            raise RuntimeError("the transaction function returned during a read, so nothing was written: wait for it")
        writes = [] if raised else run._writes
        if not writes and len(run._reads) <= 1:
            return True  # one read is of one moment
        rewritten = sorted(run._written & run._reads.keys())
        overtakes = writes and self._conflicts == 0 and any(key in self._hot_keys for key in rewritten)
        if not overtakes:
            commit = _calls.encode_txn(run._reads, (), ())
            commit.then_ops.extend(writes)
            if (await _calls.txn(self._cluster, commit, self._deadline)).succeeded:
                return True
        self._conflicts += 1
        if self._conflicts == 1 and await self._await_turns(rewritten):
            return False
        # With a turn, a longer pause would let another process win again.
        if await pause(0 if self._turns else self._conflicts, self._deadline):
            return False
        raise RefusedError(
            "DEADLINE", f"other writers changed the transaction's keys in all {self._conflicts} runs: allow more time"
        )

    def close(self) -> None:
        if self._run is not None:
            self._run._ended = True
        self._end_turns()

    def _end_turns(self) -> None:
        while self._turns:
            self._turns.pop().release()

    async def _await_turns(self, keys: list[bytes]) -> bool:
        """The keys are sorted, so that two calls do not wait for each other."""
        try:
            async with asyncio.timeout((self._deadline - asyncio.get_running_loop().time()) * 3 / 4):
                for key in keys:
                    turn = self._hot_keys.setdefault(key, asyncio.Lock())
                    await turn.acquire()
                    self._turns.append(turn)
        except TimeoutError:
            self._end_turns()
        return bool(self._turns)
