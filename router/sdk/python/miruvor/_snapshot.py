"""Snapshots: one state of a range, which any router serves by its token."""

from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing, suppress
from dataclasses import replace
from typing import Self

from . import _calls, _collection, _limits, _long_string, _scan, kv_pb2 as pb
from ._cluster import Cluster
from ._collection import Collection
from ._errors import Error, FaultError, RefusedError, from_detail
from ._ops import Bytes, Duration, to_bytes, to_keys
from ._ranges import Range, bounds_of, encode_range
from ._results import Record, decode_get
from ._stream import AsyncStream, Upkeep
from ._watch import CommitWatch, Event, EventBatch, Watch


async def create(cluster: Cluster, keys: Range, with_watch: bool, deadline: float) -> "AsyncSnapshot":
    prefix, start, end = encode_range(keys)
    request = pb.CreateSnapshotRequest(prefix=prefix, start=start, end=end, with_watch=with_watch)
    response = await _calls.unary(cluster, "create_snapshot", "CreateSnapshot", request, deadline)
    return AsyncSnapshot(cluster, keys, pb.CreateSnapshotResponse.FromString(response))


class AsyncSnapshot:
    """The records of a range at one moment, with no part of a transaction. Reads outside the range are refused.

    It lasts until close or the end of its block, for 30 s without a read, and for an hour at most. Each record
    that is taken from a scan counts as a read. Later reads raise a RefusedError with CUT_LOST, as they do once its
    store has restarted or has been unreachable for 2 s. They never show newer data.
    """

    def __init__(self, cluster: Cluster, keys: Range, created: pb.CreateSnapshotResponse) -> None:
        self._cluster = cluster
        self._keys = keys
        self._created = created
        self._closed = False

    async def get(self, key: Bytes, *, timeout: Duration | None = None) -> Record | None:
        """Reads a key."""
        return (await self._get([to_bytes(key)], False, self._cluster.deadline(timeout)))[0]

    async def batch_get(self, keys: Iterable[Bytes], *, timeout: Duration | None = None) -> list[Record | None]:
        """Reads any number of keys. The record of a collection has its type, and no value."""
        return await self._get(to_keys(keys), True, self._cluster.deadline(timeout))

    def scan(
        self,
        prefix: Bytes = b"",
        *,
        start: Bytes = b"",
        end: Bytes = b"",
        after: Bytes = b"",
        limit: int | None = None,
        reverse: bool = False,
        keys_only: bool = False,
    ) -> AsyncStream[Record]:
        """Yields records in key order. Without a prefix, a missing start or end is that of the snapshot."""
        keys = Range(prefix, start=start, end=end, after=after, limit=limit, reverse=reverse)
        return AsyncStream(self._pages(keys, keys_only), upkeep=Upkeep(_limits.RENEW_SNAPSHOT_EVERY, self._renew))

    async def count(
        self, prefix: Bytes = b"", *, start: Bytes = b"", end: Bytes = b"", after: Bytes = b"", limit: int | None = None
    ) -> int:
        """Counts the records that scan would yield."""
        return await _scan.count(self._pages(Range(prefix, start=start, end=end, after=after, limit=limit), True))

    async def get_collection(self, key: Bytes) -> Collection | None:
        """Reads all elements of a hash, set, sorted set, list or stream."""
        return await _collection.whole(self._cluster, to_bytes(key), self._token())

    def dump(self, key: Bytes) -> AsyncStream[Collection]:
        """Yields a collection in pieces of about 1 MiB at most."""
        return AsyncStream(_collection.pieces(self._cluster, to_bytes(key), self._token()))

    def watch(
        self, *, with_state: bool = False, keys_only: bool = False, report_outages: bool = False
    ) -> AsyncStream[Event]:
        """Yields each change of the range since the snapshot, without a gap or a repeat. It outlasts the snapshot.

        It needs with_watch. with_state yields a reset and the present records instead of failing with HISTORY_GONE.
        """
        return AsyncStream(Watch(self._cluster, self._watch_request(with_state, keys_only), report_outages).batches())

    async def watch_commits(
        self, *, with_state: bool = False, keys_only: bool = False, report_outages: bool = False
    ) -> AsyncStream[EventBatch]:
        """Is like watch, but yields batches of whole commits."""
        return await CommitWatch(self._cluster, self._watch_request(with_state, keys_only), report_outages).start()

    async def close(self) -> None:
        """Releases the snapshot. If no router confirms that within a second, it ends by itself."""
        if self._closed:
            return
        self._closed = True
        with suppress(Error):
            request = pb.ReleaseSnapshotRequest(token=self._created.token)
            deadline = self._cluster.deadline(_limits.CLEANUP_TIMEOUT)
            await _calls.unary(self._cluster, "release_snapshot", "ReleaseSnapshot", request, deadline)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _token(self) -> bytes:
        if self._closed:
            raise RefusedError("CUT_LOST", "the snapshot is closed: take another")
        return self._created.token

    async def _get(self, keys: list[bytes], with_types: bool, deadline: float) -> list[Record | None]:
        records: dict[bytes, Record | None] = {}
        missing = list(dict.fromkeys(keys))
        while missing:
            some, missing = missing[: _limits.SNAPSHOT_GET_KEYS], missing[_limits.SNAPSHOT_GET_KEYS :]
            request = pb.GetSnapshotRequest(token=self._token(), keys=some, with_types=with_types)
            response = await _calls.unary(self._cluster, "get_snapshot", "GetSnapshot", request, deadline)
            answers = pb.BatchGetResponse.FromString(response).answers
            if len(answers) != len(some):
                raise FaultError("FAULT", "the router's response does not match the keys")
            has_progressed = any(answer.HasField("value") for answer in answers)
            for key, answer in zip(some, answers):
                if _holds_long_string(answer):
                    records[key] = await _long_string.read(self._cluster, key, deadline, self._token())
                elif answer.HasField("value"):
                    records[key] = decode_get(key, answer.value)
                elif answer.error.reason in (pb.REASON_TOO_LARGE, pb.REASON_BUSY) and has_progressed:
                    missing.append(key)  # the response was full
                else:
                    raise from_detail(answer.error)
        return [records[key] for key in keys]

    async def _renew(self, record: Record) -> None:
        """Makes a small read. After a failure the buffered records are still valid, and a real read reports a loss."""
        with suppress(Error):
            request = pb.GetSnapshotRequest(token=self._token(), keys=[record.key], omit_values=True)
            deadline = self._cluster.deadline(_limits.CLEANUP_TIMEOUT)
            await _calls.unary(self._cluster, "get_snapshot", "GetSnapshot", request, deadline)

    async def _pages(self, keys: Range, keys_only: bool) -> AsyncGenerator[list[Record], None]:
        if not keys.prefix:
            own = bounds_of(self._keys)
            keys = replace(keys, start=keys.start or own.start, end=keys.end or own.end)
        async with aclosing(_scan.pages(self._cluster, _scan.encode_scan(keys, keys_only), self._token())) as pages:
            async for page in pages:
                yield page

    def _watch_request(self, with_state: bool, keys_only: bool) -> pb.WatchRequest:
        token = self._created.resume_token
        if not token:
            raise RefusedError("INVALID_ARGUMENT", "no watch can continue from this snapshot: take it with with_watch")
        prefix, start, end = encode_range(self._keys)
        return pb.WatchRequest(
            prefix=prefix, start=start, end=end, resume_token=token, with_state=with_state, keys_only=keys_only
        )


def _holds_long_string(answer: pb.BatchGetAnswer) -> bool:
    if answer.HasField("error"):
        return _long_string.is_too_long(from_detail(answer.error))
    return answer.value.type == pb.VALUE_TYPE_BITMAP
