"""The iterators of scans and watches.

A plain generator ends when a wait for its next item is cancelled or interrupted, and then looks complete.
These read in a task of their own, which outlasts such a wait.
"""

import asyncio
import time
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator
from typing import Any, Generic, Self, TypeVar

from . import _background, _process
from ._ops import Duration, to_seconds

T = TypeVar("T")


class Upkeep(Generic[T]):
    """Work that is due at intervals while the application takes items. It gets the next item.

    The application waits for it. A task in the background would never run beside a loop that blocks between items.
    """

    def __init__(self, interval: float, work: Callable[[T], Awaitable[None]]) -> None:
        self._interval = interval
        self._work = work
        self._due = time.monotonic() + interval

    def is_due(self) -> bool:
        return time.monotonic() >= self._due

    async def run(self, item: T) -> None:
        try:
            await self._work(item)
        finally:  # otherwise waits that are cancelled early would never get the item
            self._due = time.monotonic() + self._interval


class AsyncStream(AsyncGenerator[T, None]):
    """The items of a scan or a watch. After a wait was cancelled or has timed out, the next one continues.

    As a context manager it ends its call with the block.
    """

    def __init__(
        self,
        batches: AsyncGenerator[list[T], None],
        on_item: Callable[[T], None] | None = None,
        upkeep: Upkeep[T] | None = None,
    ) -> None:
        self._upkeep = upkeep
        self._on_item = on_item  # sees each item as the application takes it, on the application's thread
        self._batches: AsyncGenerator[list[T], None] | None = batches  # None after the end
        self._items: deque[T] = deque()
        self._read: asyncio.Task[list[T] | None] | None = None  # stays after a failure, which each wait then raises

    async def next(self, timeout: Duration | None = None) -> T:
        """Returns the next item. It raises TimeoutError after the timeout, and StopAsyncIteration at the end."""
        if not self._is_ready() and not await self._fill(timeout):
            raise StopAsyncIteration
        return self._deliver(self._items.popleft())

    def cancel(self) -> None:
        """Ends the iteration, also while another task waits in it."""
        self._batches = None  # the loop closes a generator that is collected
        self._items.clear()
        if self._read is not None:
            self._read.cancel()
            self._read = None

    async def aclose(self) -> None:
        """Cancels the iteration, and waits until its call has ended."""
        batches, read = self._batches, self._read
        self.cancel()
        if read is not None:
            await asyncio.wait([read])
        if batches is not None:
            await batches.aclose()

    async def asend(self, value: None) -> T:
        return await self.next()

    async def athrow(self, kind: Any, error: Any = None, traceback: Any = None) -> T:
        await self.aclose()
        raise error if isinstance(error, BaseException) else kind

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    def _deliver(self, item: T) -> T:
        if self._on_item is not None:
            self._on_item(item)
        return item

    def _is_ready(self) -> bool:
        """Reports whether the next item can be taken without _fill. Any thread may call it."""
        return len(self._items) > 0 and (self._upkeep is None or not self._upkeep.is_due())

    async def _fill(self, timeout: Duration | None) -> bool:
        """Waits for items, and returns False at the end."""
        _process.check_fork()
        deadline = None if timeout is None else time.monotonic() + to_seconds("timeout", timeout)
        while not self._is_ready() and self._batches is not None:
            if self._items and self._upkeep is not None:
                await self._upkeep.run(self._items[0])
            elif self._read is None:
                self._read = asyncio.create_task(_next_batch(self._batches))
                self._read.add_done_callback(_mark_retrieved)
            elif not self._read.done():
                left = None if deadline is None else deadline - time.monotonic()
                done, _ = await asyncio.wait([self._read], timeout=left)
                if not done:
                    raise TimeoutError("no item came in time")
            elif (batch := self._read.result()) is None:
                self.cancel()
            else:
                self._items.extend(batch)
                self._read = None
        return bool(self._items)

    def __del__(self) -> None:
        read = getattr(self, "_read", None)  # the constructor may have been interrupted
        if read is not None and not read.done() and not read.get_loop().is_closed():
            read.get_loop().call_soon_threadsafe(read.cancel)


async def _next_batch(batches: AsyncGenerator[list[T], None]) -> list[T] | None:
    return await anext(batches, None)


def _mark_retrieved(read: asyncio.Task[Any]) -> None:
    """Keeps asyncio from logging the failure of a stream that the application has stopped reading."""
    if not read.cancelled():
        read.exception()


class Stream(Generator[T, None, None]):
    """The items of a scan or a watch. After a wait was interrupted or has timed out, the next one continues.

    As a context manager it ends its call with the block.
    """

    def __init__(self, stream: AsyncStream[T]) -> None:
        self._stream = stream
        self._cancelled = False

    def next(self, timeout: Duration | None = None) -> T:
        """Returns the next item. It raises TimeoutError after the timeout, and StopIteration at the end."""
        items = self._stream._items
        while not self._cancelled and (self._stream._is_ready() or _background.run(self._stream._fill(timeout))):
            try:
                item = items.popleft()
            except IndexError:
                continue  # another thread has cancelled the stream
            return self._stream._deliver(item)
        raise StopIteration

    def cancel(self) -> None:
        """Ends the iteration. Another thread or a signal handler may call it."""
        self._cancelled = True
        _background.soon(self._stream.cancel)

    def close(self) -> None:
        """Is the same as cancel."""
        self.cancel()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.cancel()

    def send(self, value: None) -> T:
        return self.next()

    def throw(self, kind: Any, error: Any = None, traceback: Any = None) -> T:
        self.cancel()
        raise error if isinstance(error, BaseException) else kind
