"""One gRPC connection and its health. No other module imports grpc."""

import asyncio
import base64
import ipaddress
import os
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc
from google.protobuf.message import DecodeError

from . import _limits, kv_pb2 as pb
from ._errors import Error, RefusedError, UnknownOutcomeError, from_detail
from ._selection import Selection
from ._token import Token, TokenSource

_CHANNEL_OPTIONS = [
    ("grpc.max_receive_message_length", _limits.MAX_MESSAGE_BYTES),
    ("grpc.enable_retries", 0),
    ("grpc.service_config_disable_resolution", 1),
    # Spreads the clients over the addresses of a host name. grpcio ignores the setting before 1.57.
    ("grpc.service_config", '{"loadBalancingConfig": [{"pick_first": {"shuffleAddressList": true}}]}'),
    # Otherwise a new channel would share the connection that has just failed.
    ("grpc.use_local_subchannel_pool", 1),
]
_HEALTH_CHECK = "/grpc.health.v1.Health/Check"


@dataclass(frozen=True, slots=True)
class TLS:
    """Names PEM files, which are read for each new connection. Without ca, gRPC's default CAs count."""

    ca: str | os.PathLike[str] | None = None
    cert: str | os.PathLike[str] | None = None
    key: str | os.PathLike[str] | None = None


class Credentials:
    """What secures a connection, and names its user and its keys."""

    def __init__(
        self,
        tls: TLS | None,
        user: str | None,
        password: str | None,
        token: str | None,
        token_file: str | os.PathLike[str] | None,
        token_source: TokenSource | None,
        selection: Selection,
    ) -> None:
        if sum(map(bool, (password, token, token_file, token_source))) > 1:
            raise ValueError("give only one of password, token, token_file and token_source")
        if tls is not None and not isinstance(tls, TLS):
            raise TypeError(f"tls is a miruvor.TLS or None, not {type(tls).__name__}")
        if tls and (tls.cert is None) != (tls.key is None):
            raise ValueError("TLS needs both cert and key, or neither")
        # The error of a failed read would quote a private key.
        if tls and "-----BEGIN " in repr(tls):
            raise ValueError("TLS takes the paths of PEM files, not their contents")
        self.tls = tls
        self.selection = selection
        self.token = Token(token, token_file, token_source)
        self._login = f"{user or ''}:{password or ''}" if user or password else ""

    def metadata(self) -> tuple[tuple[str, str], ...]:
        return (*self._authorization(), *self.selection.metadata.items())

    def _authorization(self) -> tuple[tuple[str, str], ...]:
        if self.token.value:
            return (("authorization", f"Bearer {self.token.value}"),)
        if self._login:
            return (("authorization", f"Basic {base64.b64encode(self._login.encode()).decode()}"),)
        return ()

    def open_channel(self, address: str) -> Any:
        target = f"dns:///{address}"
        options = [*_CHANNEL_OPTIONS, ("grpc.enable_http_proxy", int(not _is_loopback(address)))]
        if self.tls is None:
            return grpc.aio.insecure_channel(target, options)
        files = [_read_pem(path) if path else None for path in (self.tls.ca, self.tls.key, self.tls.cert)]
        return grpc.aio.secure_channel(target, grpc.ssl_channel_credentials(*files), options)


def _is_loopback(address: str) -> bool:
    host = address.rpartition(":")[0].strip("[]")
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host.lower() == "localhost"


def _proxy_hint(address: str) -> str:
    """Names the variable, but not its value, which may contain a password."""
    for name in "grpc_proxy", "https_proxy", "http_proxy":
        if os.environ.get(name) and not _is_loopback(address):
            return f" ({name} is set: the connection uses that proxy unless no_proxy lists the router)"
    return ""


def _read_pem(path: str | os.PathLike[str]) -> bytes:
    try:
        data = Path(path).read_bytes()
    except OSError as error:
        raise RefusedError("INVALID_ARGUMENT", f"cannot read a TLS file: {error}") from error
    if b"-----BEGIN " not in data:
        raise RefusedError("INVALID_ARGUMENT", f"{path} is not a PEM file in ASCII or UTF-8")
    return data


class Connection:
    """A channel to one router. It ends its calls when the router is unresponsive.

    A connection is not used again after a failure. A new one reads the TLS files and resolves the
    name again, and does not wait for gRPC's backoff.

    A load balancer may send a new channel to a dead machine. So until one has answered, spare ones are
    opened beside the first. No attempt is given up for a later one, so a slow router is still reached.
    """

    def __init__(self, address: str, credentials: Credentials) -> None:
        self.address = address
        self.calls: set[Call] = set()
        self.is_dialed = False  # calls can start; if the channel has failed, they report the cause
        self.heard = False  # a message since the last tick
        self.retired = False  # it takes no new calls, and closes after the last one
        self._credentials = credentials
        self._service = credentials.selection.service
        self._channel = credentials.open_channel(address)
        self._check: Any = None  # the last health check
        self._dialing_ended = asyncio.Event()
        self._closing = asyncio.Event()
        self._cause = ""  # of the close
        self.task = asyncio.create_task(self._run())

    async def wait_dialed(self, seconds: float) -> None:
        """Raises an error unless calls can start within that time. Dialing goes on."""
        if not await _is_set_within(self._dialing_ended, seconds) or self._closing.is_set():
            cause = self._cause or f"it has not answered{_proxy_hint(self.address)}"
            raise UnknownOutcomeError("CONNECTION_LOST", f"router {self.address}: {cause}")

    async def probe(self) -> None:
        """Raises an error unless a router answers and accepts the credentials and the selection."""
        await self.wait_dialed(_limits.CONNECT_TIMEOUT)
        batch_get = self._channel.unary_stream(self._service + "BatchGet")
        started = batch_get(b"", metadata=self._credentials.metadata(), timeout=_limits.LOGIN_TIMEOUT)
        with closing(Call(self, started, lambda: True)) as call:  # as a Call, it gets health checks
            while await call.read() is not None:
                self._credentials.selection.confirm(await started.initial_metadata() or ())

    def open_stream(self, waits: Callable[[], bool]) -> "Call":
        return Call(
            self, self._channel.stream_stream(self._service + "Stream")(metadata=self._credentials.metadata()), waits
        )

    def start(self, method: str, request: bytes, traceparent: str) -> "Call":
        """Starts a call with one request and a stream of responses."""
        metadata = self._credentials.metadata() + ((("traceparent", traceparent),) if traceparent else ())
        return Call(self, self._channel.unary_stream(self._service + method)(request, metadata=metadata), lambda: True)

    def close(self, cause: str = "the connection was closed") -> None:
        """Ends all calls. The task then closes the channel."""
        self.retired = True
        self._cause = self._cause or cause
        self._closing.set()
        self._dialing_ended.set()
        if self._check is not None:
            self._check.cancel()
        while self.calls:
            self.calls.pop().close(cause)

    async def _run(self) -> None:
        try:
            await self._dial()
            await self._watch_health()
        finally:
            self.close()
            await self._channel.close()
            # gRPC reports the end of the calls from another thread, and logs errors if the loop is closed by then.
            await asyncio.sleep(0.01)

    async def _dial(self) -> None:
        first = self._channel
        attempts = [asyncio.create_task(self._try_first())]
        attempts += [asyncio.create_task(self._try_spare(delay)) for delay in _limits.SPARES_AFTER]
        try:
            if not await _is_set_within(self._dialing_ended, _limits.CONNECT_TIMEOUT):
                self.close(f"it has not answered{_proxy_hint(self.address)}")
        finally:
            for attempt in attempts:
                attempt.cancel()
            await asyncio.wait(attempts)
            if first is not self._channel:
                await first.close()

    async def _try_first(self) -> None:
        await _answers(self._channel)
        self._choose(self._channel)

    async def _try_spare(self, delay: float) -> None:
        """A failure of a spare ends nothing, because the first channel may only be slow."""
        await asyncio.sleep(delay)
        with suppress(Error):
            spare = self._credentials.open_channel(self.address)
            try:
                if await _answers(spare):
                    self._choose(spare)
            finally:
                if spare is not self._channel:
                    await spare.close()

    def _choose(self, channel: Any) -> None:
        if not self._dialing_ended.is_set():
            self._channel = channel
            self.is_dialed = True
            self._dialing_ended.set()

    async def _watch_health(self) -> None:
        silent_ticks = 0
        while not await _is_set_within(self._closing, _limits.PROBE_AFTER / _limits.PROBE_TICKS):
            silent_ticks = 0 if self.heard else silent_ticks + 1
            self.heard = False
            if silent_ticks < _limits.PROBE_TICKS or not any(call.waits() for call in self.calls):
                continue
            silent_ticks = 0
            self._check = self._channel.unary_unary(_HEALTH_CHECK)(b"", timeout=_limits.PROBE_TIMEOUT)
            code = await self._check.code()
            if code == grpc.StatusCode.DEADLINE_EXCEEDED and not self.heard:
                self.close("it is unresponsive")


async def _answers(channel: Any) -> bool:
    """Returns whether a server answers on a new channel, even with an error."""
    try:
        await channel.unary_unary(_HEALTH_CHECK)(b"")
    except grpc.aio.AioRpcError as status:
        return status.code() is not grpc.StatusCode.UNAVAILABLE
    return True


async def _is_set_within(event: asyncio.Event, seconds: float) -> bool:
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()
    return event.is_set()


class Call:
    """A streaming call, whose messages are encoded. Its owner must close it."""

    def __init__(self, connection: Connection, call: Any, waits: Callable[[], bool]) -> None:
        self.waits = waits  # whether a response is due
        self._connection = connection
        self._call = call
        self._cause = ""
        connection.calls.add(self)

    async def read(self) -> bytes | None:
        """Returns the next message, or None at the end."""
        message = await self._await(self._call.read())
        self._connection.heard = True
        return message if isinstance(message, bytes) else None

    async def write(self, message: bytes) -> None:
        """Waits while the router does not read. After a failure the call has ended, and read reports the cause."""
        with suppress(Error):
            await self._await(self._call.write(message))

    async def _await(self, operation: Awaitable[object]) -> object:
        """Raises CancelledError exactly if the task was cancelled meanwhile.

        gRPC raises it after close too, and replaces it with the status of a call that has failed. A
        writer that missed its cancellation would send the next stream's requests into this one.
        """
        task = asyncio.current_task()
        assert task is not None
        cancellations = task.cancelling()
        try:
            return await operation
        except (asyncio.CancelledError, Exception) as error:
            if task.cancelling() > cancellations:
                raise asyncio.CancelledError from None
            raise self._fail(error) from None

    def _fail(self, cause: BaseException) -> Error:
        address = self._connection.address
        if isinstance(cause, grpc.aio.AioRpcError):
            error = _explain(address, cause)
        else:
            self._cause = self._cause or repr(cause)
            self._call.cancel()
            error = UnknownOutcomeError("CONNECTION_LOST", f"router {address}: {self._cause}")
        if error.reason == "CONNECTION_LOST":
            self._connection.retired = True
        return error

    def close(self, cause: str = "the call was closed") -> None:
        self._cause = self._cause or cause
        self._call.cancel()
        self._connection.calls.discard(self)
        if self._connection.retired and not self._connection.calls:
            self._connection.close()


def _explain(address: str, status: Any) -> Error:
    for name, value in status.trailing_metadata() or ():
        if name != "grpc-status-details-bin":
            continue
        with suppress(DecodeError):  # a proxy's own details
            for detail in pb.ErrorTrailer.FromString(value).details:
                if detail.type_url.endswith("/miruvor.kv.v1.ErrorDetail"):
                    return from_detail(detail.value)
    code = status.code().name
    if code == "UNIMPLEMENTED":
        return RefusedError(code, f"{address} is not a router, or too old for this call: see miructl cluster status")
    if code in ("UNAUTHENTICATED", "PERMISSION_DENIED"):
        return RefusedError(code, f"router {address}: {status.details()}")
    return UnknownOutcomeError("CONNECTION_LOST", f"router {address}: {status.details()}{_proxy_hint(address)}")
