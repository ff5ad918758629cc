"""Watches, which yield each change once across failures."""

import asyncio
import logging
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator
from contextlib import closing
from dataclasses import dataclass
from typing import Generic, Literal, TypeVar

from . import _limits, kv_pb2 as pb
from ._cluster import Cluster
from ._errors import Error, may_pass
from ._ops import Bytes, to_bytes
from ._results import Record, decode_record
from ._stream import AsyncStream

log = logging.getLogger("miruvor")

T = TypeVar("T")
# What an Event reports.
EventKind = Literal["put", "delete", "expire", "reset", "ready", "progress", "interrupted", "caught_up"]
_REMOVALS: dict[int, EventKind] = {pb.CHANGE_KIND_DELETE: "delete", pb.CHANGE_KIND_EXPIRE: "expire"}


@dataclass(slots=True)
class Event:
    """A change of a key, or a step of the watch itself.

    - put, delete, expire: a change, with its record. That of a removal has only key and version.
    - reset: the state begins; forget all records of the watched keys.
    - ready: the watch is established, and the state complete. No later write is missed.
    - progress: nothing but a newer resume_token.
    - interrupted, caught_up: an outage begins or is over. They need report_outages.
    """

    kind: EventKind
    record: Record | None = None
    # Resumes exactly after this event. Not every event has one, but one follows each change within a second.
    resume_token: bytes | None = None
    # Why the watch is interrupted.
    cause: Error | None = None

    @property
    def key(self) -> bytes | None:
        """The key of the record, or None if the event is no change."""
        return None if self.record is None else self.record.key

    @property
    def value(self) -> bytes | None:
        """The value of the record, or None if the event is no change."""
        return None if self.record is None else self.record.value

    @property
    def text(self) -> str | None:
        """The text of the record, or None if the event is no change."""
        return None if self.record is None else self.record.text

    @property
    def version(self) -> int | None:
        """The version of the record, or None if the event is no change."""
        return None if self.record is None else self.record.version


@dataclass(slots=True)
class EventBatch:
    """Zero or more whole commits. A commit is what one write or transaction changes in one shard.

    The state is one batch, which begins with a reset. The events interrupted and caught_up each come alone. A batch
    without events only has a newer resume_token. Without with_state, the first batch is usually such a one.
    """

    events: list[Event]
    # Resumes exactly after this batch. Only an interrupted watch that has had no batch yet can lack it.
    resume_token: bytes | None


def encode_watch(
    key: Bytes | None,
    prefix: Bytes,
    start: Bytes,
    end: Bytes,
    with_state: bool,
    resume_token: bytes | None,
    keys_only: bool,
) -> pb.WatchRequest:
    if key is not None and len(key) == 0:
        raise ValueError("the key is empty: to watch all keys, give none")
    return pb.WatchRequest(
        key=to_bytes(key or b""),
        prefix=to_bytes(prefix),
        start=to_bytes(start),
        end=to_bytes(end),
        with_state=with_state,
        resume_token=resume_token or b"",
        keys_only=keys_only,
    )


class _Calls(ABC, Generic[T]):
    """The calls of one watch, each of which resumes from the request's token. A subclass makes items of them."""

    def __init__(self, cluster: Cluster, request: pb.WatchRequest, report_outages: bool) -> None:
        self._cluster = cluster
        self._request = request
        self._report_outages = report_outages
        self._established = False  # a router has answered
        self._interrupted = False
        self._behind = bool(request.resume_token)
        self._failures = 0  # since it last caught up

    @abstractmethod
    def _receive(self, message: pb.WatchResponse) -> list[T]:
        """Returns the items of a message, and keeps its token in the request."""

    @abstractmethod
    def _interrupt(self, report: list[Event]) -> list[T]:
        """Follows the end of a call, and returns the items for the events that report it."""

    async def start(self) -> AsyncStream[T]:
        """Returns once a router has answered."""
        batches = self.batches()
        stream = AsyncStream(batches)
        while not self._established:
            stream._items.extend(await anext(batches))
        return stream

    async def batches(self) -> AsyncGenerator[list[T], None]:
        """Yields the items of each message."""
        deadline = self._cluster.deadline(None)
        while True:
            token, router = self._cluster.token.value, self._cluster.pick()
            try:
                with closing(await router.start("Watch", self._request.SerializeToString(), "")) as call:
                    while (encoded := await call.read()) is not None:
                        message = pb.WatchResponse.FromString(encoded)
                        self._established = True
                        yield self._receive(message)
                cause = Error("CONNECTION_LOST", "the router has ended the watch")
            except Error as error:
                if not self._may_retry(error, deadline) and not await self._replace_token(error, token, deadline):
                    raise
                cause = error
            if cause.reason == "HISTORY_GONE":
                self._request.resume_token = b""
            yield self._interrupt(self._begin_outage(cause))
            await asyncio.sleep(10 * _limits.backoff(self._failures))
            self._failures += 1

    def _may_retry(self, error: Error, deadline: float) -> bool:
        if error.reason == "HISTORY_GONE":
            return self._request.with_state
        in_time = self._established or asyncio.get_running_loop().time() < deadline
        return in_time and may_pass(error)

    async def _replace_token(self, error: Error, sent: str, deadline: float) -> bool:
        return await self._cluster.replace_token(error, sent, None if self._established else deadline)

    def _begin_outage(self, cause: Error) -> list[Event]:
        if self._interrupted or not self._established:
            return []
        self._behind = self._interrupted = True
        log.info("a watch was interrupted, and reconnects: %s", cause)
        return [Event("interrupted", cause=cause)] if self._report_outages else []

    def _end_outage(self, message: pb.WatchResponse) -> list[Event]:
        """Takes a message that has a token."""
        if message.catching_up:
            return []
        report = [Event("caught_up")] if self._behind and self._report_outages else []
        self._behind = self._interrupted = False
        self._failures = 0
        return report


class Watch(_Calls[Event]):
    """Yields each change as it arrives."""

    def __init__(self, cluster: Cluster, request: pb.WatchRequest, report_outages: bool = False) -> None:
        super().__init__(cluster, request, report_outages)
        self._ready = False  # since the last reset
        # A new call repeats the changes after the token. These hold the newest version of each key that
        # this call has sent since the token, and that earlier calls have yielded beyond it.
        self._recent: dict[bytes, int] = {}
        self._repeats: dict[bytes, int] = {}

    def _receive(self, message: pb.WatchResponse) -> list[Event]:
        events = []
        if message.state_begins:
            self._ready = False
            self._recent.clear()
            self._repeats.clear()
            events.append(Event("reset"))
        events += [_decode_change(change) for change in message.changes if not self._is_repeat(change)]
        if not message.resume_token:
            return events
        self._request.resume_token = message.resume_token
        self._recent.clear()
        if not self._ready:
            self._ready = True
            events.append(Event("ready"))
        if not self._repeats:  # otherwise the token lies before events that were yielded
            if not events and not message.catching_up:
                events.append(Event("progress"))
            if events:
                events[-1].resume_token = message.resume_token
        return events + self._end_outage(message)

    def _is_repeat(self, change: pb.Change) -> bool:
        if self._request.resume_token:
            self._recent[change.key] = change.version
        yielded = self._repeats.get(change.key, 0)
        if change.version >= yielded:
            self._repeats.pop(change.key, None)
        return change.version <= yielded

    def _interrupt(self, report: list[Event]) -> list[Event]:
        for key, version in self._recent.items():
            self._repeats[key] = max(version, self._repeats.get(key, 0))
        self._recent.clear()
        return report


class CommitWatch(_Calls[EventBatch]):
    """Holds changes back until a token follows. No token lies within a commit, and a new call repeats the rest."""

    def __init__(self, cluster: Cluster, request: pb.WatchRequest, report_outages: bool) -> None:
        super().__init__(cluster, request, report_outages)
        request.whole_commits = True
        self._events: list[Event] = []  # since the token
        self._token = request.resume_token or None

    def _receive(self, message: pb.WatchResponse) -> list[EventBatch]:
        if message.state_begins:
            self._events = [Event("reset")]
        self._events += map(_decode_change, message.changes)
        if not message.resume_token:
            return []
        self._token = self._request.resume_token = message.resume_token
        events, self._events = self._events, []
        batches = [EventBatch(events, self._token)] if events or not message.catching_up else []
        return batches + [EventBatch([event], self._token) for event in self._end_outage(message)]

    def _interrupt(self, report: list[Event]) -> list[EventBatch]:
        self._events = []
        return [EventBatch([event], self._token) for event in report]


def _decode_change(change: pb.Change) -> Event:
    return Event(_REMOVALS.get(change.kind, "put"), decode_record(change))
