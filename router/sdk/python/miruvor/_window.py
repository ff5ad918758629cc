"""A bound on the calls in flight."""

import asyncio
from collections import OrderedDict

from ._errors import RefusedError


class Window:
    """Admits calls in the order of their arrival, while those in flight cost less than the capacity."""

    def __init__(self, capacity: int) -> None:
        self._room = capacity
        self._waiters: OrderedDict[asyncio.Future[None], int] = OrderedDict()

    def try_enter(self, cost: int) -> bool:
        if self._room <= 0:
            return False
        self._room -= cost
        return True

    async def wait_to_enter(self, cost: int, deadline: float) -> None:
        admitted = asyncio.get_running_loop().create_future()
        self._waiters[admitted] = cost
        try:
            async with asyncio.timeout_at(deadline):
                await admitted
        except (TimeoutError, asyncio.CancelledError) as error:
            if admitted.done() and not admitted.cancelled():
                self.leave(cost)
            self._waiters.pop(admitted, None)
            if isinstance(error, asyncio.CancelledError):
                raise
            raise RefusedError("BUSY", "the call waited too long behind others: send fewer at once") from None

    def leave(self, cost: int) -> None:
        self._room += cost
        while self._room > 0 and self._waiters:
            admitted, needed = self._waiters.popitem(last=False)
            if not admitted.cancelled():
                self._room -= needed
                admitted.set_result(None)
