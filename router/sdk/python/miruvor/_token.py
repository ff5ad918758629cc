"""A token that can be replaced while the client runs."""

import asyncio
import inspect
import os
import threading
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from pathlib import Path

from . import _limits
from ._errors import RefusedError

# Returns a token. It may block or be async.
TokenSource = Callable[[], str | Awaitable[str]]


class Token:
    """Holds the token that new calls send. Concurrent callers share one read of its file or function."""

    def __init__(self, fixed: str | None, file: str | os.PathLike[str] | None, source: TokenSource | None) -> None:
        if fixed and not isinstance(fixed, str):
            raise TypeError("token is a string: give a path as token_file, and a function as token_source")
        if fixed and not _is_token(fixed):
            raise ValueError("the token has a line break or another character that no token has: strip it")
        self.value = fixed or ""
        self._origin = Path(file).absolute() if file else source
        self._reading: asyncio.Task[str | None] | None = None
        self._next_read = 0.0

    async def replace(self, refused: str) -> bool:
        """Returns whether there is another token than the refused one. With "" it reads the first."""
        if self._origin is not None and self.value == refused:
            if self._reading is None or self._reading.done():
                self._reading = asyncio.create_task(self._read(self._origin))
            if failure := await asyncio.shield(self._reading):
                raise RefusedError("UNAUTHENTICATED", f"cannot get a token: {failure}")
        return self.value != refused

    async def _read(self, origin: Path | TokenSource) -> str | None:
        """Returns the cause of a failure."""
        await asyncio.sleep(self._next_read - time.monotonic())
        self._next_read = time.monotonic() + _limits.TOKEN_READ_PAUSE
        try:
            async with asyncio.timeout(_limits.TOKEN_READ_TIMEOUT):
                text = origin.read_text("utf-8", "replace") if isinstance(origin, Path) else await _call(origin)
        except Exception as error:
            return str(error) or type(error).__name__
        if not isinstance(text, str) or not _is_token(text.strip()):
            return "the file or function must give one line of ASCII text"
        self.value = text.strip()
        return None


def _is_token(text: str) -> bool:
    return text != "" and text.isascii() and text.isprintable()


async def _call(source: TokenSource) -> object:
    """Calls a function that may block. A thread of asyncio's executor would delay the exit of the process."""
    returned: Future[object] = Future()
    returned.set_running_or_notify_cancel()

    def call() -> None:
        try:
            returned.set_result(source())
        except Exception as error:
            returned.set_exception(error)

    threading.Thread(target=call, name="miruvor-token", daemon=True).start()
    result = await asyncio.wrap_future(returned)
    return await result if inspect.isawaitable(result) else result
