"""Ranges of keys, and the comparisons of a transaction."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from typing import Any, NamedTuple

from . import kv_pb2 as pb
from ._ops import Bytes, Condition, encode_condition, to_bytes
from ._results import Record


@dataclass(frozen=True, slots=True)
class Range:
    """The keys that a scan with the same arguments reads. Each argument narrows it."""

    prefix: Bytes = b""
    _: KW_ONLY
    start: Bytes = b""
    end: Bytes = b""
    after: Bytes = b""
    limit: int | None = None
    reverse: bool = False

    def __post_init__(self) -> None:
        if self.limit is not None and self.limit < 1:
            raise ValueError(f"limit is {self.limit}: give at least 1, or None for all records")


@dataclass(frozen=True, slots=True)
class Unchanged:
    """Holds if a scan of a Range would return exactly these keys and versions. Without records, the range is empty."""

    records: Sequence[Record]


# A condition for each key, which is str or bytes, and Unchanged for each Range.
Comparisons = Mapping[Any, Condition | Unchanged]  # the key type of a Mapping is invariant, so no union fits


class Bounds(NamedTuple):
    """The keys from start to before end. An empty end is no bound."""

    start: bytes
    end: bytes

    def is_empty(self) -> bool:
        return b"" < self.end <= self.start

    def contains(self, key: bytes) -> bool:
        return self.start <= key and (not self.end or key < self.end)

    def overlaps(self, other: "Bounds") -> bool:
        first = max(self.start, other.start)
        return self.contains(first) and other.contains(first)

    def through(self, key: bytes, reverse: bool) -> "Bounds":
        """Returns the part that a scan has passed when it yields the key."""
        return Bounds(key, self.end) if reverse else Bounds(self.start, key + b"\0")

    def beyond(self, key: bytes, reverse: bool) -> "Bounds":
        """Returns the part that a scan has yet to pass after the key."""
        if reverse:
            return Bounds(self.start, min(key, self.end or key))
        return Bounds(max(self.start, key + b"\0"), self.end)


def bounds_of(keys: Range) -> Bounds:
    prefix, after = to_bytes(keys.prefix), to_bytes(keys.after)
    stem = prefix.rstrip(b"\xff")
    prefix_end = stem and stem[:-1] + bytes([stem[-1] + 1])
    end = min(filter(None, (prefix_end, to_bytes(keys.end))), default=b"")
    bounds = Bounds(max(prefix, to_bytes(keys.start)), end)
    return bounds.beyond(after, keys.reverse) if after else bounds


def encode_range(keys: Range) -> tuple[bytes, bytes, bytes]:
    """Returns the prefix, start and end of a request. A router takes a prefix only alone."""
    if keys.start or keys.end or keys.after:
        return (b"", *bounds_of(keys))
    return to_bytes(keys.prefix), b"", b""


def encode_comparisons(compare: Comparisons) -> list[pb.Compare]:
    return [_encode_comparison(subject, when) for subject, when in compare.items()]


def _encode_comparison(subject: Bytes | Range, when: Condition | Unchanged) -> pb.Compare:
    if isinstance(subject, Range) and isinstance(when, Unchanged):
        bounds, records = bounds_of(subject), when.records
        if len(records) == subject.limit:
            bounds = bounds.through(records[-1].key, subject.reverse)
        return compare_range(bounds, ((record.key, record.version) for record in records))
    if isinstance(subject, Range) or isinstance(when, Unchanged):
        raise TypeError("compare a Range with Unchanged(records), and a key with another condition")
    return pb.Compare(key=to_bytes(subject), condition=encode_condition(when))


def compare_range(bounds: Bounds, versions: Iterable[tuple[bytes, int]]) -> pb.Compare:
    records = (pb.KeyVersion(key=key, version=version) for key, version in versions)
    return pb.Compare(range=pb.RangeCondition(start=bounds.start, end=bounds.end, records=records))
