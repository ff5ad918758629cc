"""The routers of a client: connecting, choosing one, and retrying calls."""

import asyncio
import re
import sys
import warnings
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress

from . import _limits, _process, kv_pb2 as pb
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

# The routers that run. They do not refer to their Cluster, so that is collected once no client, claim, scan or
# watch uses it.
_running: dict[asyncio.Task[None], Router] = {}


class Cluster:
    """Sends each call to the next reachable router. All its state belongs to one event loop."""

    # It begins with the first call, so that processes which were forked before do not share it.
    session: Session

    def __init__(
        self, routers: str | Sequence[str], credentials: Credentials, timeout: Duration, max_queued_bytes: int
    ) -> None:
        _process.check_threads()
        self.timeout = to_seconds("timeout", timeout)
        self.token = credentials.token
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
        self.is_closed = False

    async def connect(self) -> None:
        """Returns once a router answers, and fails early if waiting cannot help."""
        deadline = self.deadline(None)
        with suppress(TimeoutError):
            async with asyncio.timeout_at(deadline):
                while not any(r.is_up for r in self._routers) and not all(map(_is_hopeless, self._routers)):
                    self._changed.clear()
                    await self._changed.wait()
        for router in self._routers:
            is_up = router.is_up
            failure = await self._test_credentials(router, deadline) if is_up else router.failure
            if failure and failure.reason in ("UNAUTHENTICATED", "PERMISSION_DENIED"):
                raise failure
            if is_up:
                return
        causes = "; ".join(r.failure.message if r.failure else f"{r.address} is silent" for r in self._routers)
        if all(map(_is_hopeless, self._routers)):
            raise RefusedError("INVALID_ARGUMENT", f"check the addresses and the TLS settings: {causes}")
        raise RefusedError("DEADLINE", f"no router answers; check that one runs, and whether it needs TLS: {causes}")

    async def _test_credentials(self, first: Router, deadline: float) -> Error | None:
        """Asks the routers in turn until one has checked the credentials, and returns the last failure."""
        failure, attempt = first.failure, 0
        with suppress(TimeoutError):
            async with asyncio.timeout_at(deadline):
                while failure and _leaves_unchecked(failure) and await pause(attempt, deadline, failure.retry_after):
                    failure = await self.pick().probe()
                    attempt += 1
        return failure

    async def close(self) -> None:
        if self.refuse_calls():
            await _close(self._routers)

    def refuse_calls(self) -> bool:
        """Is the first step of close, and needs no loop. Returns whether this process has connections to close."""
        self.is_closed = True
        return self._loop is not None and not _process.is_forked()

    def deadline(self, timeout: Duration | None) -> float:
        """Begins a call: starts the routers for the first one, and returns its deadline in the loop's time."""
        loop = asyncio.get_running_loop()
        _process.check_fork()
        if loop is not self._loop:
            self._start(loop)
        return loop.time() + (self.timeout if timeout is None else to_seconds("timeout", timeout))

    def _start(self, loop: asyncio.AbstractEventLoop) -> None:
        if self.is_closed:
            raise closed()
        if self._loop is not None:
            raise RuntimeError("the client belongs to another event loop: create one here")
        _process.begin_use()
        self.session = Session()
        self._loop = loop
        self._routers = [Router(address, self._credentials, self._changed.set) for address in self._addresses]
        for router in self._routers:
            _running[router.task] = router
            router.task.add_done_callback(_running.pop)

    def pick(self) -> Router:
        """Returns the next router that is up, or any if none is."""
        if self.is_closed:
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
            token = ""
            try:
                router = self.pick()
                token = router.token
                response = await router.attempt(request, size, writes, deadline)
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
            retried = is_retried(error) or await self.replace_token(error, token, deadline)
            if not retried or not await pause(attempt, deadline, error.retry_after):
                raise unknown or error
            attempt += 1

    async def replace_token(self, error: Error, sent: str, deadline: float | None) -> bool:
        """Returns whether the error refuses the token that was sent, and a retry would send another one.

        If no token can be read, it adds the cause to the error.
        """
        if error.reason != "UNAUTHENTICATED":
            return False
        try:
            async with asyncio.timeout_at(deadline):
                replaced = await self.token.replace(sent)
        except (Error, TimeoutError) as failure:
            error.message += f"; {failure.message if isinstance(failure, Error) else 'no new token came in time'}"
            return False
        for router in self._routers:
            router.adopt_token()
        return replaced

    def __del__(self) -> None:
        loop = getattr(self, "_loop", None)  # the constructor may have failed
        if loop is None or self.is_closed or sys.is_finalizing() or _process.is_forked():
            return
        routers = self._routers
        if not loop.is_closed():
            loop.call_soon_threadsafe(lambda: asyncio.create_task(_close(routers)))
        warnings.warn("a miruvor client was not closed: keep one for the process, or use a with block", ResourceWarning)


class Retries:
    """The attempts of a read that is a gRPC call of its own."""

    # Those of the last attempt.
    _router: Router
    _token: str

    def __init__(self, cluster: Cluster, deadline: float, also: str = "") -> None:
        self._cluster = cluster
        self._deadline = deadline
        self._also = also  # a further reason that is retried
        self._failures = 0

    def pick(self) -> Router:
        """Begins an attempt."""
        self._token = self._cluster.token.value
        return self._cluster.pick()

    def renew(self) -> None:
        """Grants the whole timeout again, after progress."""
        self._deadline = self._cluster.deadline(None)
        self._failures = 0

    async def pause_after(self, error: Error) -> bool:
        """Waits before the next attempt, or returns False if there is none."""
        cluster = self._cluster
        if error.reason == "CLOSED":  # pick may have raised it
            return False
        retried = is_retried(error) or error.reason == self._also
        if not retried and not await cluster.replace_token(error, self._token, self._deadline):
            return False
        self._failures += 1
        return await pause(self._failures - 1, self._deadline, error.retry_after)


async def close_all() -> None:
    """Closes the connections of all clients of the running loop."""
    await _close([router for task, router in _running.copy().items() if task.get_loop() is asyncio.get_running_loop()])


async def _close(routers: list[Router]) -> None:
    await asyncio.gather(*(router.close() for router in routers))


async def pause(attempt: int, deadline: float, at_least: float = 0) -> bool:
    """Waits before a retry, or returns False if no time would be left for it."""
    seconds = max(at_least, _limits.backoff(attempt))
    if asyncio.get_running_loop().time() + seconds >= deadline:
        return False
    await asyncio.sleep(seconds)
    return True


@asynccontextmanager
async def within(deadline: float) -> AsyncIterator[None]:
    """Bounds a read that is a gRPC call of its own."""
    try:
        async with asyncio.timeout_at(deadline):
            yield
    except TimeoutError:
        raise RefusedError("DEADLINE", "the router has not answered in time") from None


def _parse_addresses(routers: str | Sequence[str]) -> list[str]:
    listed = routers.split(",") if isinstance(routers, str) else routers
    addresses = list(dict.fromkeys(address.strip() for address in listed if address.strip()))
    if not 1 <= len(addresses) <= _limits.MAX_ROUTERS or not all(map(_ADDRESS.fullmatch, addresses)):
        raise ValueError(f"name 1 to {_limits.MAX_ROUTERS} routers as host:port, such as localhost:7400")
    return addresses


def _leaves_unchecked(failure: Error) -> bool:
    """A router with too many passwords to hash refuses a test of the credentials, or answers it too late.

    One that has yet to hear of new users is not ready to call credentials wrong.
    """
    return failure.reason in ("BUSY", "CONNECTION_LOST", "NOT_READY", "SHUTTING_DOWN")


def _is_hopeless(router: Router) -> bool:
    failure = router.failure
    if failure is None:
        return False
    return failure.reason in ("UNIMPLEMENTED", "INVALID_ARGUMENT", "UNAUTHENTICATED", "CLOSED") or bool(
        _TLS_REFUSAL.search(failure.message)
    )


def _override_refusals(response: pb.Response, unknown: Error) -> None:
    """Replaces the refusals in a retried batch with the unknown outcome of an earlier attempt."""
    for answer in response.batch_write.answers:
        if answer.error.kind == pb.KIND_REFUSED and not is_outcome(from_detail(answer.error)):
            answer.error.kind = pb.KIND_UNKNOWN
            answer.error.reason = pb.Reason.Value(f"REASON_{unknown.reason}")
            answer.error.message = unknown.message
