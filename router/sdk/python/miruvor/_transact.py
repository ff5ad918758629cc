"""Transaction functions: read, decide, write, and run again after a conflict."""

import asyncio
import time
from weakref import WeakValueDictionary

from . import _limits
from ._cluster import Cluster, pause
from ._errors import ConflictError, Error, RefusedError, UnknownOutcomeError
from ._ranges import Bounds
from ._reads import Reads, Suspect
from ._transaction import AsyncTransaction

# One lock for each key or range on which calls of a client have conflicted, while a call has it or waits for it.
HotKeys = WeakValueDictionary[Bounds, asyncio.Lock]


class Runs:
    """The runs of one transaction function.

    Calls that conflict on a key or a range take turns, or they would spoil each other's runs. A turn decides
    only who runs: the commit still compares all that was read. A call waits only for a part of its
    time, so a stuck or nested call cannot block it for good.
    """

    def __init__(self, cluster: Cluster, hot_keys: HotKeys, deadline: float) -> None:
        self._cluster = cluster
        self._hot_keys = hot_keys
        self._deadline = deadline
        self._conflicts = 0
        self._has_queued = False  # a call waits for its turns only once
        self._turns: list[asyncio.Lock] = []
        self._run: AsyncTransaction | None = None
        self._began = 0.0  # the last run
        self._earlier: Reads | None = None  # of the run before it
        self._suspect: Suspect | None = None  # after a conflict

    def begin(self) -> AsyncTransaction:
        deadline = self._deadline
        self._earlier = self._run._reads if self._run else None
        self._run = AsyncTransaction(self._cluster, lambda: deadline, is_run=True)
        self._began = time.monotonic()
        return self._run

    async def finish(self, run: AsyncTransaction, raised: bool) -> bool:
        """Commits a run, or only checks its reads if it has raised. Returns False if another must follow."""
        try:
            await run._end(raised)
            overtakes = not self._has_queued and any(keys in self._hot_keys for keys in _contended(run))
            if not overtakes and await run._commit():
                return True
        except ConflictError:
            pass
        except Error as error:
            if not self._suspect or not _is_for_lack_of_time(error):
                raise
            message = _explain(self._suspect, f"{self._conflicts} of {self._conflicts + 1} attempts")
            kind: type[Error] = ConflictError if isinstance(error, RefusedError) else UnknownOutcomeError
            raise kind(error.reason, f"{message}; the last attempt: {error.message}") from None
        self._conflicts += 1
        self._suspect = run._reads.find_suspect(self._earlier, self._suspect)
        if await self._await_rerun(run):
            return False
        raise ConflictError("DEADLINE", _explain(self._suspect, f"all {self._conflicts} attempts; nothing was written"))

    def close(self) -> None:
        if self._run is not None:
            self._run._ended = True
        self._end_turns()

    async def _await_rerun(self, run: AsyncTransaction) -> bool:
        """Returns False if no time is left for one."""
        duration = time.monotonic() - self._began
        if not self._has_queued and (contended := _contended(run)) and await self._await_turns(contended):
            return True
        # With a turn, a longer pause would let another process win again.
        attempt = 0 if self._turns else self._conflicts
        at_least = min(_limits.backoff(attempt, duration), self._remaining() / 4)
        return await pause(attempt, self._deadline, at_least)

    async def _await_turns(self, contended: list[Bounds]) -> bool:
        self._has_queued = True
        try:
            async with asyncio.timeout(self._remaining() * 3 / 4):
                for keys in contended:
                    turn = self._hot_keys.setdefault(keys, asyncio.Lock())
                    await turn.acquire()
                    self._turns.append(turn)
        except TimeoutError:
            self._end_turns()
        return bool(self._turns)

    def _end_turns(self) -> None:
        while self._turns:
            self._turns.pop().release()

    def _remaining(self) -> float:
        return self._deadline - asyncio.get_running_loop().time()


def _contended(run: AsyncTransaction) -> list[Bounds]:
    """Returns the keys and ranges that a run reads and writes, sorted so that two calls do not wait for each other."""
    reads, contended = run._reads, set()
    for key in run._writes.keys():
        if key in reads.versions:
            contended.add(Bounds(key, key + b"\0"))
        if (scanned := reads.range_of(key)) is not None:
            contended.add(scanned)
    return sorted(contended)


def _explain(suspect: Suspect, attempts: str) -> str:
    return f"other writers changed {suspect.changed} in {attempts}: {suspect.remedy}"


def _is_for_lack_of_time(error: Error) -> bool:
    return error.temporary if isinstance(error, RefusedError) else error.reason == "DEADLINE_PASSED"
