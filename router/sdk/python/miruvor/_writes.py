"""What a transaction has written, in the order of its calls."""

import asyncio
import inspect
import re
from bisect import bisect_left, insort
from collections.abc import Callable, Coroutine
from operator import itemgetter
from typing import Any, NamedTuple

from . import kv_pb2 as pb
from ._errors import RefusedError, increment_failure
from ._ops import Delete, encode_txn_op
from ._ranges import Bounds
from ._reads import keys_within
from ._results import Record

_INTEGER = re.compile(rb"0|-?[1-9][0-9]{0,18}")


class KeyWrite(NamedTuple):
    """A put has a value, an increment has a delta, and a delete has neither."""

    key: bytes
    op: pb.TxnOp
    value: bytes | None = None
    delta: int | None = None


class RangeDeletion:
    """A write whose keys are known only when its scan has ended. If that is cancelled, it deletes nothing."""

    def __init__(self, bounds: Bounds, scan: Callable[["RangeDeletion"], Coroutine[Any, Any, int]]) -> None:
        self.bounds = bounds
        self.position = 0  # set by Writes
        self.deletes: list[KeyWrite] = []
        self._scan = scan
        self._task: asyncio.Task[int] | None = None
        self.call = self._delete_range()  # the application awaits it

    def start(self) -> asyncio.Task[int]:
        """Scans once. A later read may need the keys before the application awaits the deletion."""
        self._task = self._task or asyncio.create_task(self._scan(self))
        return self._task

    def is_pending(self) -> bool:
        if self._task is None:
            return not self.is_abandoned()
        return not self._task.done()

    def is_abandoned(self) -> bool:
        """Is meaningful until the scan has ended. A call that is cancelled before its first step runs no code."""
        return inspect.getcoroutinestate(self.call) == inspect.CORO_CLOSED

    async def _delete_range(self) -> int:
        return await self.start()


class Effect(NamedTuple):
    """What some writes do to one key: a put or delete replaces its stored value, and then increments add to it."""

    key: bytes
    replaces: bool
    value: bytes | None
    deltas: list[int]

    def removes(self) -> bool:
        return self.replaces and self.value is None and not self.deltas

    def apply(self, stored: Record | None) -> Record | None:
        """Returns what a read sees. It raises the refusal that the commit would get for an increment."""
        if not self.replaces and not self.deltas:
            return stored
        value = stored.value if stored and not self.replaces else self.value
        if self.deltas:
            value = self._add_to(b"0" if value is None else value)
        return None if value is None else Record(self.key, value, 0)

    def _add_to(self, value: bytes) -> bytes:
        if not _INTEGER.fullmatch(value) or not _fits(total := int(value)):
            cause = RefusedError("NOT_AN_INTEGER", "the value is not a decimal integer of 64 bits")
            raise increment_failure(self.key, cause)
        for delta in self.deltas:
            total += delta
            if not _fits(total):
                raise increment_failure(self.key, RefusedError("OVERFLOW", "the sum would not fit 64 bits"))
        return b"%d" % total


class Writes:
    """The writes of a transaction. The position of a call is the number of writes that were made before it.

    A read keeps its position, and sees only the writes before it, however late its answer comes. The commit sends
    the writes by position too, so a slow range deletion does not remove a key that a later call has put.

    The threads of a blocking client only append to the log and take its length. The event loop owns the rest.
    """

    def __init__(self) -> None:
        self._log: list[KeyWrite | RangeDeletion] = []
        self._indexed = 0  # so many entries of the log are in the fields below
        self._histories: dict[bytes, list[tuple[int, KeyWrite]]] = {}  # by position
        self._keys: list[bytes] = []  # sorted
        self._deletions: list[RangeDeletion] = []  # at least the pending ones

    def append(self, write: KeyWrite | RangeDeletion) -> None:
        self._log.append(write)

    def position(self) -> int:
        """Returns that of a call that is made now."""
        return len(self._log)

    def position_of(self, deletion: RangeDeletion) -> int:
        self._index()
        return deletion.position

    def pending_before(self, position: int) -> list[RangeDeletion]:
        self._index()
        self._deletions = [deletion for deletion in self._deletions if deletion.is_pending()]
        return [deletion for deletion in self._deletions if deletion.position < position]

    def complete(self, deletion: RangeDeletion, keys: list[bytes]) -> None:
        position = self.position_of(deletion)
        deletion.deletes = [KeyWrite(key, encode_txn_op(Delete(key))) for key in keys]
        for write in deletion.deletes:
            self._add(position, write)

    def effect_before(self, position: int, key: bytes) -> Effect:
        """The deletions before the position that may have the key must have ended."""
        self._index()
        history = self._histories.get(key, [])
        deltas: list[int] = []
        for place in reversed(range(bisect_left(history, position, key=itemgetter(0)))):
            _, write = history[place]
            if write.delta is None:
                return Effect(key, True, write.value, deltas[::-1])
            deltas.append(write.delta)
        return Effect(key, False, None, deltas[::-1])

    def effects_before(self, position: int, bounds: Bounds) -> list[Effect]:
        """Returns those of the written keys in a range, in key order."""
        effects = (self.effect_before(position, key) for key in keys_within(self.keys(), bounds))
        return [effect for effect in effects if effect.replaces or effect.deltas]

    def keys(self) -> list[bytes]:
        self._index()
        return self._keys

    def encode(self) -> list[pb.TxnOp]:
        groups = (entry.deletes if isinstance(entry, RangeDeletion) else [entry] for entry in self._log)
        return [write.op for group in groups for write in group]

    def _index(self) -> None:
        while self._indexed < len(self._log):
            entry = self._log[self._indexed]
            if isinstance(entry, RangeDeletion):
                entry.position = self._indexed
                self._deletions.append(entry)
            else:
                self._add(self._indexed, entry)
            self._indexed += 1

    def _add(self, position: int, write: KeyWrite) -> None:
        if write.key not in self._histories:
            self._histories[write.key] = []
            insort(self._keys, write.key)
        insort(self._histories[write.key], (position, write), key=itemgetter(0))


def _fits(number: int) -> bool:
    return -(1 << 63) <= number < 1 << 63
