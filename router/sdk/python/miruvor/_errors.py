"""The kinds of error. docs/reference/errors.md lists the reasons."""

from . import kv_pb2 as pb

_TEMPORARY = frozenset(
    "BUSY CLOCK_SKEW DEADLINE EPOCH_STALE NO_QUORUM NO_SHARD NOT_LEADER NOT_READY SHUTTING_DOWN TOO_STALE".split()
)
_OUTCOMES = frozenset({"NOT_AN_INTEGER", "NOT_A_NUMBER", "OVERFLOW", "TOO_LARGE"})
_RETRIED = frozenset({"BUSY", "CLOCK_SKEW", "CONNECTION_LOST", "LEADERSHIP_LOST", "NOT_READY", "SHUTTING_DOWN"})
_REASONS = {number: name.removeprefix("REASON_") for name, number in pb.Reason.items()}


class Error(Exception):
    """The base of all errors of this package."""

    # The pause that the router suggests after BUSY, in seconds.
    retry_after = 0.0
    # The key holds a Redis collection.
    wrong_type = False

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(reason, message)
        # A reason of the cluster, such as "BUSY", or "CLOSED" once the client is closed.
        self.reason = reason
        # The message without the reason.
        self.message = message

    def __str__(self) -> str:
        return f"{self.reason}: {self.message}"


class RefusedError(Error):
    """The call had no effect."""

    @property
    def temporary(self) -> bool:
        """Whether the same call may succeed later."""
        return self.reason in _TEMPORARY


class ConflictError(RefusedError):
    """Another writer has changed what a transaction read, so it wrote nothing.

    It is temporary. Test the class, because other errors share its reasons, BUSY and DEADLINE.
    """


class ConditionFailedError(RefusedError):
    """A condition that a transaction requires, or that of a write in txn, does not hold, so it wrote nothing.

    It is not temporary. Test the class, because other errors share its reason, INVALID_ARGUMENT.
    """


class UnknownOutcomeError(Error):
    """The write may or may not have taken effect: read the key, or repeat it if that is harmless."""


class FaultError(UnknownOutcomeError):
    """A store is damaged."""


class ClaimLostError(Error):
    """A lock or a leadership has ended, and another process may have it. The reason is LOST or RELEASED."""


def from_detail(detail: pb.ErrorDetail) -> Error:
    kind: type[Error] = UnknownOutcomeError
    if detail.kind == pb.KIND_REFUSED:
        kind = RefusedError
    elif detail.kind == pb.KIND_FAULT:
        kind = FaultError
    error = kind(_REASONS.get(detail.reason, "UNSPECIFIED"), detail.message)
    error.retry_after = detail.retry_after_ms / 1000
    error.wrong_type = detail.wrong_type
    return error


def closed() -> Error:
    return RefusedError("CLOSED", "the client is closed")


def wrong_type(message: str) -> Error:
    error = RefusedError("INVALID_ARGUMENT", message)
    error.wrong_type = True
    return error


def increment_failure(key: bytes, cause: Error) -> Error:
    """Names the key of the increment that has failed a transaction."""
    error = type(cause)(cause.reason, f"cannot increment the key {quote(key)}, so nothing was written: {cause.message}")
    error.wrong_type = cause.wrong_type
    return error


def quote(key: bytes) -> str:
    return f'"{repr(key)[2:-1]}"'


def is_retried(error: Error) -> bool:
    """Whether the client sends a read, or a write with its session, again."""
    return error.reason in _RETRIED


def is_outcome(error: Error) -> bool:
    """Whether a refusal comes from applying the write, and so settles its earlier attempts."""
    return error.reason in _OUTCOMES or error.wrong_type


def may_pass(error: Error) -> bool:
    """Whether the cause can go away by itself."""
    return not isinstance(error, RefusedError) or error.temporary
