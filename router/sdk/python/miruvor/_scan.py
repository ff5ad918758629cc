"""Scans, which resume on another router."""

from collections.abc import AsyncGenerator
from contextlib import aclosing, closing

from . import kv_pb2 as pb
from ._cluster import Cluster, Retries
from ._errors import Error
from ._ops import Duration, encode_stale
from ._ranges import Bounds, Range, encode_range
from ._results import Record, decode_record
from ._tracing import Span


def encode_scan(
    keys: Range, keys_only: bool, stale: Duration | None = None, loose: bool = False
) -> pb.ScanRequest | None:
    """Returns None if the arguments exclude each other, as they do after the last page."""
    prefix, start, end = encode_range(keys)
    if (keys.prefix or keys.after) and Bounds(start, end).is_empty():
        return None
    return pb.ScanRequest(
        prefix=prefix,
        start=start,
        end=end,
        limit=keys.limit or 0,
        reverse=keys.reverse,
        keys_only=keys_only,
        stale=encode_stale(stale),
        loose=loose,
        with_types=True,
    )


async def pages(
    cluster: Cluster, request: pb.ScanRequest | None, snapshot: bytes = b""
) -> AsyncGenerator[list[Record], None]:
    """Yields the records of each message. It fails once the timeout has passed without one."""
    if request is None:
        return
    retries = Retries(cluster, cluster.deadline(None), also="EPOCH_STALE")
    method = "ScanSnapshot" if snapshot else "Scan"
    with Span("scan") as span:
        while True:
            sent = pb.ScanSnapshotRequest(token=snapshot, scan=request) if snapshot else request
            try:
                with closing(await retries.pick().start(method, sent.SerializeToString(), span.traceparent)) as call:
                    while (message := await call.read()) is not None:
                        page = pb.ScanResponse.FromString(message)
                        yield [decode_record(record) for record in page.records]
                        if page.complete or not page.next_page_token or 0 < request.limit <= len(page.records):
                            return
                        request.page_token = page.next_page_token
                        request.state = page.state or request.state
                        if request.limit:
                            request.limit -= len(page.records)
                        retries.renew()
                return
            except Error as error:
                if not await retries.pause_after(error):
                    raise


async def count(records: AsyncGenerator[list[Record], None]) -> int:
    async with aclosing(records):
        return sum([len(page) async for page in records])
