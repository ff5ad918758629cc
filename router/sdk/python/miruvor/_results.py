"""What calls return."""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from . import kv_pb2 as pb
from ._errors import Error, FaultError

_TYPES = {number: name.removeprefix("VALUE_TYPE_").lower() for name, number in pb.ValueType.items()}
_EPOCH = datetime.fromtimestamp(0, UTC)


@dataclass(slots=True)
class Record:
    """A key's value at one version."""

    key: bytes
    value: bytes
    # Grows with every change of the key.
    version: int
    expiry: datetime | None = None
    # "string", or the type of a Redis collection, which has no value here.
    type: str = "string"
    # The value was left out: a previous one for its size, that of an event because a later one follows.
    value_omitted: bool = False

    @property
    def text(self) -> str:
        """The value, decoded as UTF-8."""
        return self.value.decode()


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
    # False if the condition of a write did not hold, which has rolled the branch back.
    applied: bool
    outcomes: list[Outcome]

    def __bool__(self) -> bool:
        """Whether the branch success took effect."""
        return self.succeeded and self.applied


class BatchError(Error):
    """Some writes of a batch have failed. Their outcomes have an error, and the others took effect."""

    outcomes: list[Outcome]


def decode_expiry(ms: int) -> datetime | None:
    if ms == 0:
        return None
    try:
        return _EPOCH + timedelta(milliseconds=ms)
    except OverflowError:
        return datetime.max.replace(tzinfo=UTC)


def decode_record(r: pb.Record | pb.Change) -> Record:
    return Record(r.key, r.value, r.version, decode_expiry(r.expiry_ms), _TYPES.get(r.type, "unknown"), r.value_omitted)


def decode_get(key: bytes, got: pb.GetResponse) -> Record | None:
    return Record(key, got.value, got.version, decode_expiry(got.expiry_ms)) if got.found else None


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
