"""Watches, which yield each change once across failures."""

import asyncio
import logging
from collections.abc import AsyncGenerator
from contextlib import closing
from dataclasses import dataclass
from typing import Literal

from . import _limits, kv_pb2 as pb
from ._cluster import Cluster
from ._errors import Error, may_pass
from ._results import Record, decode_record

log = logging.getLogger("miruvor")

EventKind = Literal["put", "delete", "expire", "reset", "ready", "progress", "interrupted", "caught_up"]
_REMOVALS: dict[int, EventKind] = {pb.CHANGE_KIND_DELETE: "delete", pb.CHANGE_KIND_EXPIRE: "expire"}


@dataclass(slots=True)
class Event:
    """A change of a key, or a step of the watch itself.

    put, delete, expire: a change, with its record. That of a removal has only key and version.
    reset: the state begins; forget all records of the watched keys.
    ready: the watch is established, and the state complete. No later write is missed.
    progress: nothing but a newer resume_token.
    interrupted, caught_up: an outage begins or is over. They need report_outages.
    """

    kind: EventKind
    record: Record | None = None
    # Resumes exactly after this event. One comes within a second of a change.
    resume_token: bytes | None = None
    # Why the watch is interrupted.
    cause: Error | None = None


class Watch:
    """The state of one watch, over all its calls."""

    def __init__(self, cluster: Cluster, request: pb.WatchRequest, report_outages: bool = False) -> None:
        self._cluster = cluster
        self._request = request
        self._report_outages = report_outages
        self._established = False  # a router has answered
        self._ready = False  # since the last reset
        self._interrupted = False
        self._behind = bool(request.resume_token)
        self._failures = 0  # since it last caught up
        # A new call repeats the changes after the token. These hold the newest version of each key that
        # this call has sent since the token, and that earlier calls have yielded beyond it.
        self._recent: dict[bytes, int] = {}
        self._repeats: dict[bytes, int] = {}

    async def batches(self) -> AsyncGenerator[list[Event], None]:
        """Yields the events of each message."""
        deadline = self._cluster.deadline(None)
        while True:
            token = self._cluster.token.value
            try:
                with closing(await self._cluster.pick().start("Watch", self._request.SerializeToString(), "")) as call:
                    while (message := await call.read()) is not None:
                        yield self._receive(pb.WatchResponse.FromString(message))
                cause = Error("CONNECTION_LOST", "the router has ended the watch")
            except Error as error:
                if not self._may_retry(error, deadline) and not await self._replace_token(error, token, deadline):
                    raise
                cause = error
            yield self._interrupt(cause)
            await asyncio.sleep(10 * _limits.backoff(self._failures))
            self._failures += 1

    def _receive(self, message: pb.WatchResponse) -> list[Event]:
        self._established = True
        events = []
        if message.state_begins:
            self._ready = False
            self._recent.clear()
            self._repeats.clear()
            events.append(Event("reset"))
        for change in message.changes:
            if not self._is_repeat(change):
                events.append(Event(_REMOVALS.get(change.kind, "put"), decode_record(change)))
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
        if not message.catching_up:
            if self._behind and self._report_outages:
                events.append(Event("caught_up"))
            self._behind = self._interrupted = False
            self._failures = 0
        return events

    def _is_repeat(self, change: pb.Change) -> bool:
        if self._request.resume_token:
            self._recent[change.key] = change.version
        yielded = self._repeats.get(change.key, 0)
        if change.version >= yielded:
            self._repeats.pop(change.key, None)
        return change.version <= yielded

    def _may_retry(self, error: Error, deadline: float) -> bool:
        if error.reason == "HISTORY_GONE":
            return self._request.with_state
        in_time = self._established or asyncio.get_running_loop().time() < deadline
        return in_time and may_pass(error)

    async def _replace_token(self, error: Error, sent: str, deadline: float) -> bool:
        return await self._cluster.replace_token(error, sent, None if self._established else deadline)

    def _interrupt(self, cause: Error) -> list[Event]:
        if cause.reason == "HISTORY_GONE":
            self._request.resume_token = b""
        for key, version in self._recent.items():
            self._repeats[key] = max(version, self._repeats.get(key, 0))
        self._recent.clear()
        if self._interrupted or not self._established:
            return []
        self._behind = self._interrupted = True
        log.info("a watch was interrupted, and reconnects: %s", cause)
        return [Event("interrupted", cause=cause)] if self._report_outages else []
