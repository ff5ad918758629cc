"""Gets that read a string of over 4 MiB whole. Routers carry it in pieces, as a collection of the type "bitmap"."""

from contextlib import aclosing

from . import _calls, _collection
from ._cluster import Cluster, pause
from ._errors import Error, RefusedError
from ._ops import Duration
from ._results import Record


async def get(
    cluster: Cluster, key: bytes, stale: Duration | None, deadline: float, with_types: bool = False
) -> Record | None:
    """Reads a key. If a long string is written between two of its pieces, it starts over."""
    attempt = 0
    while True:
        try:
            record = await _calls.get(cluster, key, stale, deadline, with_types)
            if record is None or record.type != "bitmap":
                return record
        except RefusedError as error:
            if not is_too_long(error):
                raise
        try:
            return await read(cluster, key, deadline)
        except RefusedError as error:
            if error.reason != "BUSY" or not await pause(attempt, deadline):
                raise
            attempt += 1


def is_too_long(error: Error) -> bool:
    """Whether a get was refused because its value is too long for one response."""
    return error.wrong_type and error.reason == "TOO_LARGE"


async def read(cluster: Cluster, key: bytes, deadline: float, snapshot: bytes = b"") -> Record:
    """Joins the pieces of one version. It raises BUSY if the key is written meanwhile, or holds no long string now."""
    changed = RefusedError("BUSY", "the long string is being written: read it from a snapshot, or allow more time")
    first: _collection.Collection | None = None
    value = bytearray()
    try:
        async with aclosing(_collection.pieces(cluster, key, snapshot, deadline)) as pieces:
            async for (piece,) in pieces:
                if piece.type != "bitmap":
                    raise changed
                if first is None:  # the offset of its first element is the length
                    first, value = piece, bytearray(int(piece.elements[0][0]))
                for offset, data in piece.elements:
                    value[int(offset) : int(offset) + len(data)] = data
    except RefusedError as error:
        if error.wrong_type:
            raise changed from None
        raise
    if first is None:
        raise changed
    return Record(key, bytes(value), first.version, first.expiry)
