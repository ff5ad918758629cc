"""The end of a with statement on a blocking claim, also if Python never calls __exit__.

A signal handler can raise at the first instruction of __enter__ or __exit__, which no try statement covers.
With random alarms that happened in 3 of 7,859 interrupted statements, and such a claim would be renewed forever.
Releasing every collected Claim would be wrong, because a program may drop one to keep its lock until it ends.

A with statement looks __exit__ up before it calls __enter__, and keeps the result until it ends. So a claim is
orphaned if that lookup has happened and its result is gone. Recording the lookup must run no Python code, which
could be interrupted too: property, methodcaller, lru_cache and weakref.ref are all written in C.
"""

import functools
import operator
import weakref
from typing import Any

from . import _background
from ._claim import AsyncClaim


class BlockExit:
    """The __exit__ of one Claim. Only that Claim and its with statement refer to it."""

    def __init__(self, claim: AsyncClaim) -> None:
        self._claim = claim
        alive = weakref.ref(self)
        counted = functools.lru_cache(maxsize=0)(alive)
        # Returns this object, and counts its calls.
        self.look_up = counted
        claim._is_orphaned = lambda: counted.cache_info().misses > 0 and alive() is None

    def __call__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            _background.run(self._claim._leave(error))
        except BaseException:
            _background.soon(self._claim._abandon)
            raise


class ExitMethod(property):
    """Gives the result of an instance's _look_up_exit. Like a method it can be called on the class, as by ExitStack."""

    def __init__(self) -> None:
        super().__init__(operator.methodcaller("_look_up_exit"))

    def __call__(self, claim: Any, kind: object, error: BaseException | None, traceback: object) -> None:
        claim.__exit__(kind, error, traceback)
