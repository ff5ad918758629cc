"""The routers of a client: connecting, choosing one, and retrying calls."""

import asyncio
import os
import re
from collections.abc import Sequence
from contextlib import suppress

from . import _limits, kv_pb2 as pb
from ._connection import Credentials
from ._errors import Error, RefusedError, closed, from_detail, is_outcome, is_retried
from ._ops import Duration, to_seconds
from ._router import Router
from ._session import Session
from ._tracing import Span
from ._window import Window

_ADDRESS = re.compile(r"(\[[0-9A-Fa-f:.%\w]+\]|[\w.-]+):\d{1,5}")
# Matches the errors of a handshake that would fail again.
_TLS_REFUSAL = re.compile(
    r"certificate|wrong.version.number|handshake failed.*SSL_ERROR_SSL|Ssl handshake failed", re.I
)


class Cluster:
    """Sends each call to the next reachable router. All its state belongs to one event loop."""

    def __init__(
        self, routers: str | Sequence[str], credentials: Credentials, timeout: Duration, max_queued_bytes: int
    ) -> None:
        self.timeout = to_seconds("timeout", timeout)
        self.session = Session()
        self._addresses = _parse_addresses(routers)
        self._credentials = credentials
        self._routers: list[Router] = []
        self._changed = asyncio.Event()
        self._turn = 0
        self._small = Window(_limits.MAX_SMALL_CALLS)
        self._large = Window(_limits.MAX_LARGE_BYTES)
        self._queued_bytes = 0
        self._max_queued_bytes = max_queued_bytes
        self._loop: asyncio.AbstractEventLoop | None = None
        self._pid = os.getpid()
        self._closed = False

    async def connect(self) -> None:
        """Returns once a router answers, and fails early if waiting cannot help."""
        with suppress(TimeoutError):
            async with asyncio.timeout_at(self.deadline(None)):
                while not any(r.is_up for r in self._routers) and not all(map(_is_hopeless, self._routers)):
                    self._changed.clear()
                    await self._changed.wait()
        for router in self._routers:
            if router.is_up and router.failure and router.failure.reason == "UNAUTHENTICATED":
                raise router.failure
            if router.is_up:
                return
        causes = "; ".join(r.failure.message if r.failure else f"{r.address} is silent" for r in self._routers)
        if all(map(_is_hopeless, self._routers)):
            raise RefusedError("INVALID_ARGUMENT", f"check the addresses and the TLS settings: {causes}")
        raise RefusedError("DEADLINE", f"no router answers; check that one runs, and whether it needs TLS: {causes}")

    async def close(self) -> None:
        self._closed = True
        await asyncio.gather(*(router.close() for router in self._routers))

    def deadline(self, timeout: Duration | None) -> float:
        """Begins a call: starts the routers for the first one, and returns its deadline in the loop's time."""
        loop = asyncio.get_running_loop()
        if loop is not self._loop or os.getpid() != self._pid:
            self._start(loop)
        return loop.time() + (self.timeout if timeout is None else to_seconds("timeout", timeout))

    def _start(self, loop: asyncio.AbstractEventLoop) -> None:
        if self._closed:
            raise closed()
        # After a fork, two processes would number their writes alike.
        if self._loop is not None or self._pid != os.getpid():
            raise RuntimeError("the client belongs to another event loop or process: create one here")
        self._loop = loop
        self._routers = [Router(address, self._credentials, self._changed.set) for address in self._addresses]

    def pick(self) -> Router:
        """Returns the next router that is up, or any if none is."""
        if self._closed:
            raise closed()
        count = len(self._routers)
        for step in range(1, count + 1):
            if self._routers[(self._turn + step) % count].is_up:
                self._turn += step
                break
        return self._routers[self._turn % count]

    async def call(self, operation: str, request: pb.Request, writes: bool, deadline: float) -> pb.Response:
        """Returns the response to a request, which takes effect once if it writes."""
        with Span(operation) as span:
            size = request.ByteSize()
            if size > _limits.MAX_CALL_BYTES:
                raise RefusedError("TOO_LARGE", "the call has more than 16 MiB, the limit of a message")
            window, cost = (self._small, 1) if size <= _limits.SMALL_CALL_BYTES else (self._large, size)
            if not window.try_enter(cost):
                await self._queue(window, cost, size, deadline)
            if span.traceparent:
                request.traceparent = span.traceparent
            if writes:
                self.session.begin(request.session)
            try:
                return await self._retry(request, size, writes, deadline)
            finally:
                window.leave(cost)
                if writes:
                    self.session.end(request.session)

    async def _queue(self, window: Window, cost: int, size: int, deadline: float) -> None:
        memory = size + _limits.QUEUED_CALL_BYTES
        if self._queued_bytes + memory > self._max_queued_bytes:
            raise RefusedError("BUSY", "the calls that wait in this client have reached max_queued_bytes: await some")
        self._queued_bytes += memory
        try:
            await window.wait_to_enter(cost, deadline)
        finally:
            self._queued_bytes -= memory

    async def _retry(self, request: pb.Request, size: int, writes: bool, deadline: float) -> pb.Response:
        unknown: Error | None = None  # of an attempt that may have taken effect
        attempt = 0
        while True:
            try:
                response = await self.pick().attempt(request, size, writes, deadline)
                if not response.HasField("error"):
                    if unknown is not None:
                        _override_refusals(response, unknown)
                    return response
                self.session.sync_clock(response.error)
                error = from_detail(response.error)
            except Error as failure:
                error = failure
            if not isinstance(error, RefusedError):
                unknown = error if writes else None
            elif is_outcome(error):
                unknown = None
            elif error.reason == "CLOCK_SKEW" and unknown is None:
                request.session.first_sent_ms = self.session.now_ms()
            if not is_retried(error) or not await pause(attempt, deadline, error.retry_after):
                raise unknown or error
            attempt += 1


async def pause(attempt: int, deadline: float, at_least: float = 0) -> bool:
    """Waits before a retry, or returns False if no time would be left for it."""
    seconds = max(at_least, _limits.backoff(attempt))
    if asyncio.get_running_loop().time() + seconds >= deadline:
        return False
    await asyncio.sleep(seconds)
    return True


def _parse_addresses(routers: str | Sequence[str]) -> list[str]:
    listed = routers.split(",") if isinstance(routers, str) else routers
    addresses = list(dict.fromkeys(address.strip() for address in listed if address.strip()))
    if not 1 <= len(addresses) <= _limits.MAX_ROUTERS or not all(map(_ADDRESS.fullmatch, addresses)):
        raise ValueError(f"name 1 to {_limits.MAX_ROUTERS} routers as host:port, such as localhost:7400")
    return addresses


def _is_hopeless(router: Router) -> bool:
    failure = router.failure
    if failure is None:
        return False
    return failure.reason in ("UNIMPLEMENTED", "INVALID_ARGUMENT", "CLOSED") or bool(
        _TLS_REFUSAL.search(failure.message)
    )


def _override_refusals(response: pb.Response, unknown: Error) -> None:
    """Replaces the refusals in a retried batch with the unknown outcome of an earlier attempt."""
    for answer in response.batch_write.answers:
        if answer.error.kind == pb.KIND_REFUSED and not is_outcome(from_detail(answer.error)):
            answer.error.kind = pb.KIND_UNKNOWN
            answer.error.reason = pb.Reason.Value(f"REASON_{unknown.reason}")
            answer.error.message = unknown.message
