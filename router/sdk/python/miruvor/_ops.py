"""Conditions and operations, and their messages."""

import functools
import logging
import math
from collections.abc import Iterable
from dataclasses import KW_ONLY, dataclass
from datetime import timedelta

from . import kv_pb2 as pb

log = logging.getLogger("miruvor")

# Text is stored as UTF-8.
Bytes = str | bytes | bytearray | memoryview
# A number is in seconds.
Duration = float | timedelta


def to_bytes(data: Bytes) -> bytes:
    if isinstance(data, str):
        return data.encode()
    if isinstance(data, (bytes, bytearray, memoryview)):
        return bytes(data)
    raise TypeError(f"keys and values are str or bytes, not {type(data).__name__}")


def to_keys(keys: Iterable[Bytes]) -> list[bytes]:
    if isinstance(keys, (str, bytes)):
        raise TypeError("batch_get takes a list of keys, not one key")
    return [to_bytes(key) for key in keys]


def to_seconds(name: str, duration: Duration) -> float:
    seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if not 0 < seconds < math.inf:
        raise ValueError(f"{name} is {duration!r}: give a positive number of seconds")
    return seconds


def to_ms(name: str, duration: Duration) -> int:
    return max(1, round(to_seconds(name, duration) * 1000))


def encode_stale(stale: Duration | None) -> pb.Stale | None:
    return None if stale is None else pb.Stale(max_age_ms=min(to_ms("stale", stale), 0xFFFFFFFF))


@dataclass(frozen=True, slots=True)
class Absent:
    """Holds if the key does not exist."""


@dataclass(frozen=True, slots=True)
class Present:
    """Holds if the key exists."""


@dataclass(frozen=True, slots=True)
class Version:
    """Holds if the key has this version. No key has the version 0, so that fails and logs a warning: use Absent."""

    version: int


@dataclass(frozen=True, slots=True)
class Value:
    """Holds if the key has this value."""

    value: Bytes


# What a write or a comparison requires of a key.
Condition = Absent | Present | Version | Value


def encode_condition(condition: Condition) -> pb.Condition:
    match condition:
        case Absent():
            return pb.Condition(absent=True)
        case Present():
            return pb.Condition(present=True)
        case Version(int(version)):
            if version == 0:
                warn_once("no key has the version 0, so the condition never holds: to test for absence, give Absent()")
            return pb.Condition(version=version)
        case Value(value):
            return pb.Condition(value=to_bytes(value))
    raise TypeError(f"{condition!r} is no condition: give Absent(), Present(), Version(number) or Value(value)")


@functools.cache
def warn_once(message: str) -> None:
    """Logs, because the module warnings would raise an exception in a program that runs with -W error."""
    log.warning(message)


@dataclass(frozen=True, slots=True)
class Get:
    """Reads a key in a transaction."""

    key: Bytes


@dataclass(slots=True)
class Put:
    """Writes a key. Without ttl or keep_ttl the record never expires."""

    key: Bytes
    value: Bytes
    _: KW_ONLY
    ttl: Duration | None = None
    keep_ttl: bool = False
    when: Condition | None = None
    return_previous: bool = False


@dataclass(slots=True)
class Delete:
    """Removes a key."""

    key: Bytes
    _: KW_ONLY
    when: Condition | None = None
    return_previous: bool = False


@dataclass(slots=True)
class Increment:
    """Adds to a decimal integer of 64 bits. An absent key counts as 0, and the expiry stays."""

    key: Bytes
    delta: int = 1
    _: KW_ONLY
    when: Condition | None = None


@dataclass(slots=True)
class Expire:
    """Sets the TTL of a key, or with None removes it."""

    key: Bytes
    ttl: Duration | None
    _: KW_ONLY
    when: Condition | None = None


# An operation of batch_write or txn.
Write = Put | Delete | Increment | Expire


def encode_write(op: Write, into: pb.Request | pb.Write) -> None:
    """Sets the field of the operation, which has one name in both messages."""
    message: pb.PutRequest | pb.DeleteRequest | pb.IncrementRequest | pb.ExpireRequest
    match op:
        case Put():
            message = into.put
            message.value = to_bytes(op.value)
            message.return_previous = op.return_previous
            if op.ttl is not None and op.keep_ttl:
                raise ValueError("give ttl or keep_ttl, not both")
            if op.ttl is not None:
                message.expiry.ttl_ms = to_ms("ttl", op.ttl)
            if op.keep_ttl:
                message.expiry.keep = True
        case Delete():
            message = into.delete
            message.return_previous = op.return_previous
        case Increment():
            message = into.increment
            message.delta = op.delta
        case Expire():
            message = into.expire
            if op.ttl is None:
                message.expiry.never = True
            else:
                message.expiry.ttl_ms = to_ms("ttl", op.ttl)
        case _:
            raise TypeError(f"{type(op).__name__} is no write: give Put, Delete, Increment or Expire")
    message.key = to_bytes(op.key)
    if op.when is not None:
        message.condition.CopyFrom(encode_condition(op.when))


def encode_txn_op(op: Get | Write) -> pb.TxnOp:
    message = pb.TxnOp()
    if isinstance(op, Get):
        message.get.key = to_bytes(op.key)
    else:
        encode_write(op, message.write)
    return message
