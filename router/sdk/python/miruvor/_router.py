"""One router: its stream of calls, and its connections for scans and watches."""

import asyncio
import logging
from collections.abc import Callable
from typing import NoReturn

from . import _limits, kv_pb2 as pb
from ._connection import Call, Connection, Credentials
from ._errors import Error, RefusedError, UnknownOutcomeError, closed, from_detail

log = logging.getLogger("miruvor")


class Router:
    """Keeps a stream open, and sends the calls that wait in one message.

    A call in the outbox has surely had no effect. From the moment that it leaves the outbox, it may
    have had one. So whatever refuses a call must take it out in the same step.
    """

    def __init__(self, address: str, credentials: Credentials, on_change: Callable[[], None]) -> None:
        self.address = address
        self.is_up = False
        # Why the stream is down, or why the router refuses the credentials. None before the first attempt.
        self.failure: Error | None = None
        self.token = ""  # with which the stream was opened
        self._credentials = credentials
        self._on_change = on_change
        self._connections: list[Connection] = []
        self._stream_connection: Connection | None = None
        self._last_id = 0
        self._unanswered: dict[int, tuple[asyncio.Future[pb.Response], float, bool]] = {}  # with deadline and writes
        self._outbox: dict[int, tuple[pb.Request, int]] = {}
        self._outbox_filled = asyncio.Event()
        self._loop = asyncio.get_running_loop()
        self._sweep: asyncio.TimerHandle | None = None  # at the earliest deadline or sooner
        self.task = asyncio.create_task(self._run())

    async def attempt(self, request: pb.Request, size: int, writes: bool, deadline: float) -> pb.Response:
        """Sends a request once. The response may hold an error."""
        if not self.is_up:
            raise self._unavailable()
        left = deadline - self._loop.time()
        if left <= 0:
            raise RefusedError("DEADLINE", "the call was not sent in time")
        self._last_id += 1
        request.id = call_id = self._last_id
        request.timeout_ms = min(max(1, int((left - min(left / 10, 0.05)) * 1000)), 0xFFFFFFFF)
        response: asyncio.Future[pb.Response] = self._loop.create_future()
        self._unanswered[call_id] = response, deadline, writes
        self._outbox[call_id] = request, size
        self._outbox_filled.set()
        if self._sweep is None or deadline < self._sweep.when():
            self._sweep_at(deadline)
        try:
            return await response
        finally:
            self._unanswered.pop(call_id, None)
            self._outbox.pop(call_id, None)

    async def start(self, method: str, request: bytes, traceparent: str) -> Call:
        """Starts a scan or a watch, on another connection than that of the stream."""
        while self.is_up:
            connection = next(filter(self._has_room, self._connections), None) or self._connect()
            if connection.is_dialed:
                return connection.start(method, request, traceparent)
            await connection.wait_dialed(_limits.PROBE_TIMEOUT)  # other calls may fill it meanwhile
        raise self._unavailable()

    def _has_room(self, c: Connection) -> bool:
        return not c.retired and len(c.calls) < _limits.MAX_STREAMS and c is not self._stream_connection

    async def probe(self) -> Error | None:
        """Tests the credentials again, and returns the failure."""
        if not self.is_up:
            return self._unavailable()
        connection = self._connect()  # a failure would retire the stream's connection
        try:
            await connection.probe()
        except Error as error:
            return error
        finally:
            connection.close()
        return None

    def adopt_token(self) -> None:
        """Ends a stream that was opened with an earlier token. Its calls are retried on the next one."""
        if self.is_up and self._stream_connection and self.token != self._credentials.token.value:
            self._stream_connection.close("the token was replaced")

    async def close(self) -> None:
        self.task.cancel()
        if self._sweep is not None:
            self._sweep.cancel()
        self._go_down(closed(), sent_too=True)
        for connection in self._connections:
            connection.close("the client was closed")
        await asyncio.wait([self.task, *(connection.task for connection in self._connections)])

    async def _run(self) -> None:
        failures = 0
        while True:
            began = self._loop.time()
            try:
                await self._serve()
            except Error as error:
                cause = error
            except Exception as error:
                cause = UnknownOutcomeError("CONNECTION_LOST", f"router {self.address}: {error!r}")
            if self.is_up and self._loop.time() - began > _limits.STABLE_AFTER:
                failures = 0
                log.warning("lost the connection, reconnecting: %s", cause)
            self._go_down(cause, sent_too=True)
            await asyncio.sleep(5 * _limits.backoff(failures))
            failures += 1

    async def _serve(self) -> NoReturn:
        """Serves one stream until it fails."""
        await self._credentials.token.replace("")
        connection = self._stream_connection = self._connect()
        try:
            self.failure = await self._greet(connection)
            self.token = self._credentials.token.value
            stream = connection.open_stream(lambda: bool(self._unanswered))
            writer = asyncio.create_task(self._write(stream))
            self.is_up = True
            self._on_change()
            try:
                await self._read(stream)
            finally:
                writer.cancel()
        finally:
            connection.close()

    def _connect(self) -> Connection:
        connection = Connection(self.address, self._credentials)
        self._connections.append(connection)
        connection.task.add_done_callback(lambda _: self._connections.remove(connection))
        return connection

    async def _greet(self, connection: Connection) -> Error | None:
        """Returns the refusal of a router that is there. Its stream then refuses each call with the cause."""
        try:
            await connection.probe()
        except RefusedError as error:
            if error.reason in ("UNIMPLEMENTED", "SHUTTING_DOWN"):
                raise
            return error
        return None

    async def _read(self, stream: Call) -> NoReturn:
        while (message := await stream.read()) is not None:
            for response in pb.Responses.FromString(message).responses:
                call = self._unanswered.pop(response.id, None)
                if call is not None and not call[0].done():
                    call[0].set_result(response)
                elif response.id == 0 and response.error.reason == pb.REASON_SHUTTING_DOWN:
                    self._go_down(from_detail(response.error), sent_too=False)
        raise UnknownOutcomeError("CONNECTION_LOST", f"router {self.address} has ended the stream")

    async def _write(self, stream: Call) -> None:
        while True:
            await self._outbox_filled.wait()
            await self._gather()
            self._outbox_filled.clear()
            if self._outbox:
                message = self._next_message()
                if self._outbox:
                    self._outbox_filled.set()
                await stream.write(message)

    async def _gather(self) -> None:
        """Waits while calls keep coming and most of the unanswered ones are sent already.

        grpcio delivers one message in a turn of the loop, and a message costs as much as ten calls.
        Without this, 256 callers end up with 4 to 20 calls in a message, at twice the CPU time.
        """
        for _ in range(_limits.GATHER_STEPS):
            waiting = len(self._outbox)
            if len(self._unanswered) - waiting < max(waiting, _limits.GATHER_MIN_SENT):
                return
            await asyncio.sleep(_limits.GATHER_STEP)
            if len(self._outbox) == waiting:
                return

    def _next_message(self) -> bytes:
        requests: list[pb.Request] = []
        total = 0
        for request, size in self._outbox.values():
            total += size
            if requests and (total > _limits.MAX_BATCH_BYTES or len(requests) == _limits.MAX_BATCH_CALLS):
                break
            requests.append(request)
        for request in requests:
            del self._outbox[request.id]
        return pb.Requests(requests=requests).SerializeToString()

    def _sweep_at(self, when: float) -> None:
        """One timer serves all calls, because a timer for each would cost a tenth of a call."""
        if self._sweep is not None:
            self._sweep.cancel()
        self._sweep = self._loop.call_at(when, self._expire)

    def _expire(self) -> None:
        self._sweep = None
        now = self._loop.time()
        message = f"router {self.address} has not answered in time"
        for call_id, (_, deadline, writes) in list(self._unanswered.items()):
            if deadline > now:
                continue
            if writes and call_id not in self._outbox:
                self._fail(call_id, UnknownOutcomeError("DEADLINE_PASSED", message))
            else:
                self._fail(call_id, RefusedError("DEADLINE", message))
        if self._unanswered:
            earliest = min(deadline for _, deadline, _ in self._unanswered.values())
            self._sweep_at(max(earliest, now + _limits.SWEEP_PAUSE))

    def _go_down(self, cause: Error, sent_too: bool) -> None:
        self.is_up = False
        self.failure = cause
        for call_id in list(self._outbox):
            self._fail(call_id, self._unavailable())
        if sent_too:
            for call_id in list(self._unanswered):
                self._fail(call_id, UnknownOutcomeError("CONNECTION_LOST", cause.message))
        self._on_change()

    def _fail(self, call_id: int, error: Error) -> None:
        self._outbox.pop(call_id, None)
        waiter, _, _ = self._unanswered.pop(call_id)
        if not waiter.done():
            waiter.set_exception(error)

    def _unavailable(self) -> Error:
        cause = self.failure.message if self.failure else f"router {self.address} has not answered yet"
        return RefusedError("SHUTTING_DOWN", f"no connection: {cause}")
