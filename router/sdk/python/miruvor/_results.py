"""What calls return."""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

from . import kv_pb2 as pb
from ._errors import Error, FaultError, RefusedError, wrong_type

_TYPES: dict[int, str] = {number: name.removeprefix("VALUE_TYPE_").lower() for name, number in pb.ValueType.items()}
_EPOCH = datetime.fromtimestamp(0, UTC)


@dataclass(slots=True)
class Record:
    """A key's value at one version."""

    key: bytes
    value: bytes
    # Grows with every change of the key.
    version: int
    expiry: datetime | None = None
    # "string", the type of a Redis collection, or "bitmap" for a string of over 4 MiB that only get can read.
    # Unless it is "string", the value and the text raise a RefusedError with wrong_type.
    type: str = "string"
    # The value was left out: a previous one for its size, that of an event because a later one follows.
    # The value and the text then raise a RefusedError.
    value_omitted: bool = False

    @property
    def text(self) -> str:
        """The value, decoded as UTF-8."""
        return self.value.decode()


class _RecordWithoutValue(Record):
    """The record of a collection, or one whose value was left out, which must not pass for an empty string."""

    __slots__ = ()

    @property
    def value(self) -> bytes:
        key = f"the key {self.key!r}"
        if self.type == "bitmap":
            raise wrong_type(f"{key} holds over 4 MiB: check the record's type, and use get")
        if self.type != "string":
            raise wrong_type(f"{key} holds a {self.type}: check the record's type, and use get_collection")
        remedy = "check value_omitted, or for every value of a watch use watch_commits"
        raise RefusedError("INVALID_ARGUMENT", f"the value of {key} was left out: {remedy}")

    @value.setter
    def value(self, _: bytes) -> None:
        """Ignores the empty value that the constructor passes."""

    def _arguments(self) -> tuple[Any, ...]:
        return self.key, b"", self.version, self.expiry, self.type, self.value_omitted

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _RecordWithoutValue) and self._arguments() == other._arguments()

    def __reduce__(self) -> tuple[Any, ...]:
        return _RecordWithoutValue, self._arguments()

    def __repr__(self) -> str:
        return f"Record(key={self.key!r}, version={self.version}, expiry={self.expiry!r}, type={self.type!r})"


@dataclass(slots=True)
class Outcome:
    """The result of a write, or of a Get in a transaction."""

    # False if the condition did not hold; then nothing changed.
    applied: bool = False
    # The version written. It can be 0 in a transaction over shards.
    version: int = 0
    # Whether a Delete or an Expire found the key.
    existed: bool = False
    # The result of an Increment.
    sum: int = 0
    # The record before the write, if it was asked for or the condition did not hold.
    previous: Record | None = None
    # The result of a Get.
    record: Record | None = None
    # Why a write of a batch or a Get of a transaction failed.
    error: Error | None = None

    def __bool__(self) -> bool:
        """Whether the write was applied, or the Get found its key."""
        return self.applied or self.record is not None


@dataclass(slots=True)
class TxnResult:
    """The result of a transaction."""

    # All comparisons held, so the outcomes are those of the branch success.
    succeeded: bool
    # Always true, because txn raises an error if the branch is rolled back.
    applied: bool
    outcomes: list[Outcome]

    def __bool__(self) -> bool:
        """Whether the branch success took effect."""
        return self.succeeded and self.applied


class BatchError(Error):
    """Some writes of a batch, or gets beside the writes of a txn, have failed.

    Their outcomes have an error, and the others took effect.
    """

    # One for each operation, in their order.
    outcomes: list[Outcome]


def decode_expiry(ms: int) -> datetime | None:
    if ms == 0:
        return None
    try:
        return _EPOCH + timedelta(milliseconds=ms)
    except OverflowError:
        return datetime.max.replace(tzinfo=UTC)


def decode_type(number: int) -> str:
    return _TYPES.get(number, "unknown")


def has_value(record: Record) -> bool:
    return not isinstance(record, _RecordWithoutValue)


def decode_record(r: pb.Record | pb.Change) -> Record:
    is_removal = isinstance(r, pb.Change) and r.kind != pb.CHANGE_KIND_PUT
    kind = Record if is_removal or (r.type == pb.VALUE_TYPE_STRING and not r.value_omitted) else _RecordWithoutValue
    return kind(r.key, r.value, r.version, decode_expiry(r.expiry_ms), decode_type(r.type), r.value_omitted)


def decode_get(key: bytes, got: pb.GetResponse) -> Record | None:
    if not got.found:
        return None
    kind = Record if got.type == pb.VALUE_TYPE_STRING else _RecordWithoutValue
    return kind(key, got.value, got.version, decode_expiry(got.expiry_ms), decode_type(got.type))


def decode_write(answer: pb.Response | pb.WriteAnswer) -> Outcome:
    message: pb.PutResponse | pb.DeleteResponse | pb.IncrementResponse | pb.ExpireResponse
    if answer.HasField("put"):
        message = answer.put
        outcome = Outcome(message.applied, message.version)
    elif answer.HasField("increment"):
        message = answer.increment
        outcome = Outcome(message.applied, message.version, sum=message.value)
    elif answer.HasField("delete"):
        message = answer.delete
        outcome = Outcome(message.applied, existed=message.existed)
    elif answer.HasField("expire"):
        message = answer.expire
        outcome = Outcome(message.applied, message.version, existed=message.existed)
    else:
        raise FaultError("FAULT", "the router's response does not match the write")
    if message.HasField("previous"):
        outcome.previous = decode_record(message.previous)
    return outcome
