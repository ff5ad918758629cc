"""The client of Miruvor: AsyncClient for asyncio, and Client for threads.

Concurrent calls share messages. A write is retried in a session, so it takes effect once even if
a router dies. RefusedError means that a call had no effect, and UnknownOutcomeError that it may
have had one.

_errors.py decides which errors are retried, _cluster.py retries, and _limits.py has the limits.
"""

import typing as _typing

from . import _guesses
from ._async import AsyncClient
from ._claim import AsyncClaim, Leader
from ._collection import Collection, StreamEntry
from ._connection import TLS
from ._errors import (
    ClaimLostError,
    ConditionFailedError,
    ConflictError,
    Error,
    FaultError,
    RefusedError,
    UnknownOutcomeError,
)
from ._ops import (
    Absent,
    Bytes,
    Condition,
    Delete,
    Duration,
    Expire,
    Get,
    Increment,
    Present,
    Put,
    Value,
    Version,
    Write,
)
from ._ranges import Comparisons, Range, Unchanged
from ._results import BatchError, Outcome, Record, TxnResult
from ._snapshot import AsyncSnapshot
from ._stream import AsyncStream, Stream
from ._sync import Claim, Client, Snapshot, Transaction
from ._token import TokenSource
from ._transaction import AsyncTransaction
from ._watch import Event, EventBatch, EventKind

__all__ = [
    "TLS",
    "Absent",
    "AsyncClaim",
    "AsyncClient",
    "AsyncSnapshot",
    "AsyncStream",
    "AsyncTransaction",
    "BatchError",
    "Bytes",
    "Claim",
    "ClaimLostError",
    "Client",
    "Collection",
    "Comparisons",
    "Condition",
    "ConditionFailedError",
    "ConflictError",
    "Delete",
    "Duration",
    "Error",
    "Event",
    "EventBatch",
    "EventKind",
    "Expire",
    "FaultError",
    "Get",
    "Increment",
    "Leader",
    "Outcome",
    "Present",
    "Put",
    "Range",
    "Record",
    "RefusedError",
    "Snapshot",
    "Stream",
    "StreamEntry",
    "TokenSource",
    "Transaction",
    "TxnResult",
    "Unchanged",
    "UnknownOutcomeError",
    "Value",
    "Version",
    "Write",
]

if not _typing.TYPE_CHECKING:  # a type checker would accept every name
    __getattr__ = _guesses.refuse
