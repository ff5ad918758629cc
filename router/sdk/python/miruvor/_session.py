"""The numbering of writes, by which stores recognize a retry."""

import secrets
import time

from . import kv_pb2 as pb


class Session:
    """Makes each write of a client take effect once, however often it is sent."""

    def __init__(self) -> None:
        self._client = secrets.randbits(64) | 1 << 63  # routers may refuse an ID below 2^32
        self._last = 0
        self._low = 1  # no lower sequence will be retried
        self._ended: set[int] = set()  # those above it that will not be
        self._ahead_ms = 0  # of the cluster's time

    def begin(self, stamp: pb.Session) -> None:
        """Numbers a write, which the caller must end."""
        self._last += 1
        stamp.client = self._client
        stamp.sequence = self._last
        stamp.answered_below = self._low
        stamp.first_sent_ms = self.now_ms()

    def end(self, stamp: pb.Session) -> None:
        self._ended.add(stamp.sequence)
        while self._low in self._ended:
            self._ended.remove(self._low)
            self._low += 1

    def now_ms(self) -> int:
        return time.time_ns() // 1_000_000 + self._ahead_ms

    def sync_clock(self, detail: pb.ErrorDetail) -> None:
        """Adopts the store's time, if the error has it."""
        if detail.now_ms:
            self._ahead_ms += detail.now_ms - self.now_ms()
