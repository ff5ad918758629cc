"""The event loop of all blocking clients of a process. gRPC serves several loops badly.

A signal handler can raise an exception in the main thread between any two calls, as Ctrl-C and the time
limits of job queues do. So the loop owns all state, and a calling thread holds no lock that the loop needs.
"""

import asyncio
import atexit
import threading
from collections.abc import Callable, Coroutine
from typing import Any, Generic, TypeVar

from . import _process
from ._cluster import close_all

T = TypeVar("T")

_starting = threading.Lock()
_loop: asyncio.AbstractEventLoop | None = None


def run(work: Coroutine[Any, Any, T], undo: Callable[[T], None] | None = None) -> T:
    """Waits for work on the loop. An interruption cancels it; if that comes too late, undo gets the result."""
    try:
        loop = _running_loop()
    except BaseException:
        work.close()
        raise
    job = _Job(work, undo)
    try:
        loop.call_soon_threadsafe(job.start)
        return job.wait()
    except BaseException:
        loop.call_soon_threadsafe(job.abandon)
        raise


def soon(callback: Callable[[], None]) -> None:
    """Schedules a callback, if this process has the loop. Finalizers and signal handlers may call it."""
    if _loop is not None and not _process.is_forked():
        _loop.call_soon_threadsafe(callback)


def _running_loop() -> asyncio.AbstractEventLoop:
    global _loop
    _process.check_fork()
    if _loop is not None:
        return _loop
    _process.check_selectors()
    _process.begin_use()
    with _starting:
        if _loop is None:
            loop = asyncio.new_event_loop()
            threading.Thread(target=loop.run_forever, name="miruvor", daemon=True).start()
            _loop = loop
            atexit.register(lambda _: None, _CloseAtExit())
        return _loop


class _Job(Generic[T]):
    """One blocking call. The caller's thread runs wait, and the loop runs the other methods.

    The task never reaches the caller's thread: its finalizer would swallow an exception of a signal handler.
    """

    def __init__(self, work: Coroutine[Any, Any, T], undo: Callable[[T], None] | None) -> None:
        self._work = work
        self._undo = undo
        self._task: asyncio.Task[T] | None = None
        self._result: list[T] = []  # has one element after a success
        self._error: BaseException | None = None
        self._abandoned = False
        self._running = threading.Lock()
        self._running.acquire()

    def start(self) -> None:
        self._task = asyncio.create_task(self._work)
        self._task.add_done_callback(self._complete)

    def wait(self) -> T:
        self._running.acquire()
        if self._error is not None:
            raise self._error
        return self._result[0]

    def abandon(self) -> None:
        self._abandoned = True
        self._error = None  # its traceback refers to this job, and the cycle would delay finalizers
        if self._task is not None:
            self._task.cancel()
        elif self._result and self._undo:
            self._undo(self._result[0])
        else:
            self._work.close()  # it may not have started

    def _complete(self, task: asyncio.Task[T]) -> None:
        self._task = None
        try:
            self._result.append(task.result())
        except BaseException as error:
            self._error = error
        if self._abandoned:
            self.abandon()
        self._running.release()


class _CloseAtExit:
    """Closes the clients after the application's atexit functions, which may still use them.

    atexit releases the arguments of its functions once all have run, and before daemon threads stop.
    """

    def __del__(self) -> None:
        if not _process.is_forked() and not threading.main_thread().is_alive():
            run(close_all())
