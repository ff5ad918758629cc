"""What a transaction has read, which its commit compares."""

from bisect import bisect_left, bisect_right, insort
from typing import NamedTuple

from . import kv_pb2 as pb
from ._errors import ConflictError, quote
from ._ranges import Bounds, compare_range


class Suspect(NamedTuple):
    """What has probably caused a conflict. A failed commit does not say which comparison has failed."""

    changed: str
    remedy: str = "allow more time"


class Reads:
    """The versions that a transaction has seen, where 0 means absent. In a scanned range, all other keys are absent.

    The commit can assert only one version of a key. So a read that contradicts an earlier one is a conflict at once.
    """

    def __init__(self) -> None:
        self.versions: dict[bytes, int] = {}
        self.ranges: list[Bounds] = []  # sorted, and no two touch
        self._changed: bytes | None = None  # the key on which two reads have differed
        self._present: list[bytes] = []  # sorted

    def version_of(self, key: bytes) -> int | None:
        return self.versions.get(key, None if self.range_of(key) is None else 0)

    def range_of(self, key: bytes) -> Bounds | None:
        after = bisect_right(self.ranges, key, key=_start)
        return self.ranges[after - 1] if after and self.ranges[after - 1].contains(key) else None

    def observe(self, key: bytes, version: int) -> None:
        known = self.version_of(key)
        if known is not None and known != version:
            raise self._conflict(key)
        if version and known is None:
            insort(self._present, key)
        self.versions[key] = version

    def observe_gap(self, gap: Bounds) -> None:
        """Checks a range in which a scan has found nothing."""
        if present := keys_within(self._present, gap):
            raise self._conflict(present[0])

    def cover(self, scanned: Bounds) -> None:
        """Adds a range whose records have all been observed."""
        first = bisect_left(self.ranges, True, key=lambda r: not r.end or r.end >= scanned.start)
        last = bisect_right(self.ranges, scanned.end, key=_start) if scanned.end else len(self.ranges)
        joined = [scanned, *self.ranges[first:last]]
        ends = [r.end for r in joined]
        self.ranges[first:last] = [Bounds(min(map(_start, joined)), max(ends) if all(ends) else b"")]

    def is_of_one_moment(self) -> bool:
        """Whether that is certain without a commit."""
        return not self.ranges and len(self.versions) <= 1

    def encode(self) -> list[pb.Compare]:
        comparisons = [
            compare_range(bounds, ((key, self.versions[key]) for key in keys_within(self._present, bounds)))
            for bounds in self.ranges
        ]
        for key, version in self.versions.items():
            if self.range_of(key) is None:
                condition = pb.Condition(version=version) if version else pb.Condition(absent=True)
                comparisons.append(pb.Compare(key=key, condition=condition))
        return comparisons

    def find_suspect(self, earlier: "Reads | None", last: Suspect | None) -> Suspect:
        """Looks for a key that differs from the previous run. Without one, the last suspect stays."""
        key = self._changed
        if key is None and earlier is not None:
            keys = (*self.versions, *earlier.versions)
            key = next((k for k in keys if len({self.version_of(k), earlier.version_of(k)} - {None}) == 2), None)
        if key is None and last is not None:
            return last
        bounds = next(iter(self.ranges), None) if key is None else self.range_of(key)
        if bounds is not None:
            remedy = "scan fewer keys, read from a snapshot if the transaction writes nothing, or allow more time"
            return Suspect(f"the range [{quote(bounds.start)}, {quote(bounds.end)})", remedy)
        return Suspect("the transaction's keys" if key is None else f"the key {quote(key)}")

    def _conflict(self, key: bytes) -> ConflictError:
        self._changed = key
        return ConflictError("BUSY", f"another writer changed the key {quote(key)} between two reads: begin again")


def keys_within(keys: list[bytes], bounds: Bounds) -> list[bytes]:
    """Selects from sorted keys."""
    return keys[bisect_left(keys, bounds.start) : bisect_left(keys, bounds.end) if bounds.end else None]


def _start(bounds: Bounds) -> bytes:
    return bounds.start
