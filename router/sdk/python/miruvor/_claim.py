"""Locks and elections: a key with a TTL that its holder renews. They exclude those of Go and Node.js."""

import asyncio
import contextvars
import logging
import random
import secrets
import time
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, suppress
from dataclasses import dataclass
from typing import Self

from . import _calls, _limits, kv_pb2 as pb
from ._cluster import Cluster
from ._errors import ClaimLostError, Error, RefusedError, closed, may_pass
from ._ops import Absent, Condition, Delete, Duration, Expire, Put, Value, to_seconds
from ._results import Outcome, Record, has_value
from ._stream import AsyncStream
from ._watch import Event, Watch

log = logging.getLogger("miruvor")


class _Stopwatch:
    """The monotonic clock stops while a machine is suspended, and the wall clock can be set back."""

    def __init__(self) -> None:
        self._monotonic = time.monotonic()
        self._wall = time.time()

    def elapsed(self) -> float:
        return max(time.monotonic() - self._monotonic, time.time() - self._wall)


class Contender:
    """Tries to create a key with a value that no other claim has. At most one of its claims is valid."""

    def __init__(self, cluster: Cluster, key: bytes, suffix: bytes, ttl: Duration, margin: Duration | None) -> None:
        self.cluster = cluster
        self.key = key
        self.owner = secrets.token_hex(13).encode() + suffix
        self.ttl = to_seconds("ttl", ttl)
        self.validity = self.ttl - (1 + self.ttl / 10 if margin is None else to_seconds("margin", margin))
        if self.validity < _limits.MIN_VALIDITY:
            raise ValueError("ttl must exceed the margin by 0.1 s; by default that is 1 s and a tenth of ttl")
        self._uncertain = False  # the key may have the owner's value, although no claim has begun
        self._holder: Record | None = None  # at the last attempt
        self.claim: AsyncClaim | None = None  # the latest, until it is released

    async def acquire(self, timeout: Duration | None) -> "AsyncClaim":
        try:
            async with asyncio.timeout(None if timeout is None else to_seconds("timeout", timeout)):
                while True:
                    try:
                        if claim := await self._attempt():
                            return claim
                        await self._await_removal()
                    except Error as error:
                        if not may_pass(error):
                            raise
                        await asyncio.sleep(_retry_pause())
        except BaseException:
            await self._withdraw()
            raise

    async def try_acquire(self) -> "AsyncClaim | None":
        try:
            return await self._attempt()
        except BaseException:
            await self._withdraw()
            raise

    async def _attempt(self) -> "AsyncClaim | None":
        sent = _Stopwatch()
        put = await self._put(Absent())
        if not put.applied and put.previous and has_value(put.previous) and put.previous.value == self.owner:
            # An earlier attempt has created the key, at a time that is not known.
            sent = _Stopwatch()
            put = await self._put(Value(self.owner))
        self._uncertain = False
        self._holder = put.previous
        return AsyncClaim(self, sent, put.version) if put.applied else None

    async def _put(self, when: Condition) -> Outcome:
        was_uncertain, self._uncertain = self._uncertain, True
        # Half of the validity remains for the first renewal.
        deadline = self.cluster.deadline(self.validity / 2)
        put = Put(self.key, self.owner, ttl=self.ttl, when=when)
        try:
            return await _calls.write(self.cluster, put, deadline, lease=True)
        except RefusedError:
            self._uncertain = was_uncertain
            raise

    async def _await_removal(self) -> None:
        """Also returns when the holder's record is due, because the event of an expiry can be late."""
        due = self.ttl
        if self._holder and self._holder.expiry:
            due = max(0.02, min(due, abs(self._holder.expiry.timestamp() - time.time())))
        watch = Watch(self.cluster, pb.WatchRequest(key=self.key, with_state=True, keys_only=True))
        with suppress(TimeoutError):
            async with asyncio.timeout(due), aclosing(AsyncStream(watch.batches())) as events:
                present = False
                async for event in events:
                    if event.kind in ("put", "reset"):
                        present = event.kind == "put"
                    if event.kind in ("delete", "expire") or event.kind == "ready" and not present:
                        return

    async def _withdraw(self) -> None:
        if self._uncertain:
            with suppress(Error):  # then the key expires
                await self.remove_key(_limits.CLEANUP_TIMEOUT)

    async def renew(self, timeout: float) -> Outcome:
        renewal = Expire(self.key, self.ttl, when=Value(self.owner))
        return await _calls.write(self.cluster, renewal, self.cluster.deadline(timeout), lease=True)

    def end_claim(self) -> None:
        if self.claim:
            self.claim._finish("RELEASED", "the claim was released")
        self.claim = None

    async def remove_key(self, timeout: float | None) -> None:
        await _calls.write(self.cluster, Delete(self.key, when=Value(self.owner)), self.cluster.deadline(timeout))


class AsyncClaim:
    """A hold on a lock or a leadership. Once it has ended, it never becomes valid again.

    As a context manager it releases the key at the end. If the claim is lost first, it cancels the
    block and raises ClaimLostError.

    A store counts the TTL from when it receives a write, and the claim counts from before it sent
    that write. So the claim ends before the key expires, whatever the clocks of the machines say.
    """

    def __init__(self, contender: Contender, sent: _Stopwatch, fence: int) -> None:
        # Higher than that of every earlier claim on the key.
        self.fence = fence
        # A comparison for txn that holds only while the key is this claim's.
        self.held: dict[str | bytes, Condition] = {contender.key: Value(contender.owner)}
        self._contender = contender
        contender.claim = self
        self._renewed = sent
        self._failure: Error | None = None  # of the last renewal
        self._end: ClaimLostError | None = None
        self._ended = asyncio.Event()
        self._block: asyncio.Timeout | None = None
        # In the caller's context, the renewals would join its trace for as long as the claim lasts.
        self._renewals = asyncio.create_task(self._renew(), context=contextvars.Context())
        self._is_orphaned: Callable[[], bool] = lambda: False  # see _block.py
        self._removal: asyncio.Task[None] | None = None

    def check(self) -> None:
        """Raises ClaimLostError if the claim has ended. It reads the clock, so it is right after a pause too."""
        self._lapse_if_due()
        if self._end:
            raise self._end

    async def wait(self) -> None:
        """Returns when the claim ends."""
        await self._ended.wait()

    async def resume(self, timeout: Duration | None = None) -> "AsyncClaim":
        """Continues a claim that could not be renewed in time, and waits through an outage for that.

        If no other process has had the key, it returns a new claim with the same fence, and otherwise raises
        ClaimLostError. Releasing either claim releases both. A valid claim returns itself.
        """
        self._lapse_if_due()
        if not self._end:
            return self
        contender = self._contender
        async with asyncio.timeout(None if timeout is None else to_seconds("timeout", timeout)):
            while contender.claim is self:
                sent = _Stopwatch()
                try:
                    outcome = await contender.renew(contender.validity / 2)
                except Error as error:
                    if not may_pass(error):
                        raise
                    await asyncio.sleep(_retry_pause())
                    continue
                if not outcome.applied:
                    raise ClaimLostError("LOST", _loss_of(outcome))
                if contender.claim is self:
                    return AsyncClaim(contender, sent, self.fence)
        raise self._end

    async def release(self) -> None:
        """Ends the claim, and removes its key unless a successor has it. After an error the key expires."""
        self._block = None
        self._contender.end_claim()
        await self._contender.remove_key(None)

    async def __aenter__(self) -> Self:
        self.check()
        self._scope = asyncio.timeout(None)
        self._block = await self._scope.__aenter__()
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: object) -> None:
        self._block = None
        try:
            await self._scope.__aexit__(kind, error, None)
        except TimeoutError:
            error = None  # the loss has cancelled the block
        await self._leave(error)

    async def _leave(self, error: BaseException | None) -> None:
        """Ends a block that has raised the error, if any."""
        self._lapse_if_due()
        loss = self._end if self._end and self._end.reason == "LOST" else None
        self._contender.end_claim()
        await self._try_remove_key(_limits.CLEANUP_TIMEOUT if loss or error else None)
        if loss and error is None:
            raise loss

    def _abandon(self) -> None:
        """Releases the claim for a thread that was interrupted, and cannot wait for that."""
        self._contender.end_claim()
        if self._removal is None:
            self._removal = asyncio.create_task(self._try_remove_key(None))

    async def _try_remove_key(self, timeout: float | None) -> None:
        try:
            await self._contender.remove_key(timeout)
        except Error as failure:
            log.warning("a claim's key was not removed, and will expire: %s", failure)

    async def _renew(self) -> None:
        contender = self._contender
        while True:
            wait = _retry_pause() if self._failure else contender.validity / 4 - self._renewed.elapsed()
            await asyncio.sleep(min(wait, self._remaining()))
            if contender.cluster.is_closed:
                self._failure = closed()
                while self._remaining() > 0:
                    await asyncio.sleep(self._remaining())
            if self._is_orphaned():
                self._abandon()
                return
            sent = _Stopwatch()
            if (remaining := self._remaining()) <= 0:
                self._lapse_if_due()
                return
            try:
                outcome = await contender.renew(remaining)
            except Error as error:
                self._failure = error
                continue
            self._lapse_if_due()
            if not outcome.applied:
                self._finish("LOST", _loss_of(outcome))
            if self._end:
                return
            self._failure = None
            self._renewed = sent

    def _remaining(self) -> float:
        return self._contender.validity - self._renewed.elapsed()

    def _lapse_if_due(self) -> None:
        if self._remaining() <= 0:
            cause = f": {self._failure}" if self._failure else ""
            self._finish("LOST", f"the claim was not renewed for {self._contender.validity:g} s{cause}")

    def _finish(self, reason: str, message: str) -> None:
        if self._end:
            return
        self._end = ClaimLostError(reason, message)
        self._ended.set()
        self._renewals.cancel()
        if self._block:
            self._block.reschedule(0)


def _loss_of(renewal: Outcome) -> str:
    return "another process has written its key" if renewal.previous else "its key was removed"


def _retry_pause() -> float:
    """Is random, so that the processes which an outage has hit do not return together."""
    return random.uniform(0.05, 0.15)


@dataclass(frozen=True, slots=True)
class Leader:
    """The winner of an election."""

    # Differs for each term, even if the same process wins again.
    id: str
    # What the leader gave to campaign, such as its address.
    value: str


def leader_of(record: Record | None) -> Leader | None:
    if record is None:
        return None
    term, _, value = record.value.decode(errors="replace").partition(" ")
    return Leader(term, value)


async def leaders(events: AsyncGenerator[Event, None]) -> AsyncGenerator[list[Leader | None], None]:
    """Yields the leader once the state of its key is complete, and then each other one."""
    leader: Leader | None = None
    yielded: list[Leader | None] = []  # the last one
    ready = False
    async with aclosing(events):
        async for event in events:
            if event.kind in ("reset", "ready"):
                ready = event.kind == "ready"
            if event.kind in ("reset", "delete", "expire"):
                leader = None
            elif event.record and not event.record.value_omitted:
                leader = leader_of(event.record)
            if ready and yielded != [leader]:
                yielded = [leader]
                yield [leader]
