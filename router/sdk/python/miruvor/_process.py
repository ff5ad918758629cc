"""Refuses the processes in which gRPC would hang."""

import os
import sys

_PATCHED = (
    "gRPC would hang, because gevent or eventlet has patched this process: use workers with real threads, "
    "or a Redis library on the router's Redis port (7401 by default)"
)

# The process that has started gRPC's threads. A forked child inherits their state, but not the threads.
_owner: int | None = None


def begin_use() -> None:
    """Precedes the start of a thread or a channel."""
    global _owner
    check_threads()
    check_fork()
    _owner = os.getpid()


def is_forked() -> bool:
    """Whether a client had connected before this process was forked."""
    return _owner is not None and _owner != os.getpid()


def check_fork() -> None:
    if is_forked():
        raise RuntimeError(
            "a client connected before this process was forked, and gRPC does not survive a fork: "
            "connect only after it, as Client(..., lazy=True) does at its first call, or use spawn"
        )


def check_threads() -> None:
    """gRPC's polling thread blocks in C. As a greenlet it would block the whole process."""
    gevent, eventlet = sys.modules.get("gevent.monkey"), sys.modules.get("eventlet.patcher")
    if (gevent and gevent.is_module_patched("threading")) or (eventlet and eventlet.is_monkey_patched("thread")):
        raise RuntimeError(_PATCHED)


def check_selectors() -> None:
    """An event loop with gevent's selector cannot run on a background thread."""
    gevent = sys.modules.get("gevent.monkey")
    if gevent and gevent.is_module_patched("selectors"):
        raise RuntimeError(_PATCHED)
