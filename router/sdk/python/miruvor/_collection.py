"""Reading hashes, sets, sorted sets, lists and streams."""

from collections.abc import AsyncGenerator
from dataclasses import dataclass
from datetime import datetime

from . import _calls, kv_pb2 as pb
from ._cluster import Cluster, pause
from ._errors import RefusedError, wrong_type
from ._results import decode_expiry, decode_type


@dataclass(frozen=True, slots=True)
class StreamEntry:
    """An entry of a stream. A field that it has twice keeps its last value."""

    id: str
    fields: dict[bytes, bytes]


@dataclass(slots=True)
class Collection:
    """The elements of a collection at one version, or a piece of them.

    The methods convert them, and raise a RefusedError with wrong_type for another type.
    """

    # "hash", "set", "zset", "list" or "stream".
    type: str
    version: int
    expiry: datetime | None
    # The words of each element, which include the expiries of fields and the consumer groups of a stream.
    elements: list[list[bytes]]

    def as_hash(self) -> dict[bytes, bytes]:
        """Returns the fields with their values."""
        return {words[0]: words[1] for words in self._expect("hash")}

    def as_set(self) -> set[bytes]:
        """Returns the members."""
        return {words[0] for words in self._expect("set")}

    def as_sorted_set(self) -> list[tuple[bytes, float]]:
        """Returns the members with their scores, in ascending order."""
        return [(words[0], float(words[1])) for words in self._expect("zset")]

    def as_list(self) -> list[bytes]:
        """Returns the elements, from left to right."""
        return [words[0] for words in self._expect("list")]

    def as_stream(self) -> list[StreamEntry]:
        """Returns the entries, oldest first."""
        entries = (words for words in self._expect("stream") if words[0] == b"entry")
        return [StreamEntry(words[1].decode(), dict(zip(words[2::2], words[3::2]))) for words in entries]

    def _expect(self, wanted: str) -> list[list[bytes]]:
        if self.type != wanted:
            raise wrong_type(f"the key holds a {self.type}, not a {wanted}")
        return self.elements


async def whole(cluster: Cluster, key: bytes, snapshot: bytes = b"") -> Collection | None:
    """Joins the pieces, and starts over if the key is written between two of them."""
    deadline = cluster.deadline(None)
    attempt = 0
    while True:
        joined: Collection | None = None
        try:
            async for (piece,) in pieces(cluster, key, snapshot):
                if joined is None:
                    joined = piece
                else:
                    joined.elements += piece.elements
            return joined
        except RefusedError as error:
            if error.reason != "BUSY" or not await pause(attempt, deadline):
                raise
            attempt += 1


async def pieces(
    cluster: Cluster, key: bytes, snapshot: bytes = b"", deadline: float | None = None
) -> AsyncGenerator[list[Collection], None]:
    """Yields one piece at a time, all of one version. Without a deadline, each has the timeout."""
    request = pb.DumpRequest(key=key, cut_token=snapshot)
    version = 0
    while True:
        response = await _calls.unary(cluster, "dump", "Dump", request, deadline or cluster.deadline(None))
        got = pb.DumpResponse.FromString(response)
        if version and got.version != version:
            raise RefusedError(
                "BUSY", "the key was written between two of its pieces: read it again, or from a snapshot"
            )
        if not got.HasField("piece"):
            return
        elements = [list(element.words) for element in got.piece.elements]
        request.offset += len(elements)
        version = got.version
        yield [Collection(decode_type(got.piece.type), version, decode_expiry(got.expiry_ms), elements)]
        if got.piece.last:
            return
