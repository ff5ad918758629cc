"""Scans, which resume on another router."""

from collections.abc import AsyncGenerator
from contextlib import closing

from . import kv_pb2 as pb
from ._cluster import Cluster, pause
from ._errors import Error, is_retried
from ._ops import Bytes, Duration, encode_stale, to_bytes
from ._results import Record, decode_record
from ._tracing import Span


def encode_scan(
    prefix: Bytes, start: Bytes, end: Bytes, limit: int | None, reverse: bool, keys_only: bool, stale: Duration | None
) -> pb.ScanRequest:
    if limit is not None and limit < 1:
        raise ValueError(f"limit is {limit}: give at least 1, or None for all records")
    return pb.ScanRequest(
        prefix=to_bytes(prefix),
        start=to_bytes(start),
        end=to_bytes(end),
        limit=limit or 0,
        reverse=reverse,
        keys_only=keys_only,
        stale=encode_stale(stale),
        with_types=True,
    )


async def pages(cluster: Cluster, request: pb.ScanRequest) -> AsyncGenerator[list[Record], None]:
    """Yields the records of each message. It fails once the timeout has passed without one."""
    deadline = cluster.deadline(None)
    attempt = 0
    with Span("scan") as span:
        while True:
            token = cluster.token.value
            try:
                with closing(await cluster.pick().start("Scan", request.SerializeToString(), span.traceparent)) as call:
                    while (message := await call.read()) is not None:
                        page = pb.ScanResponse.FromString(message)
                        yield [decode_record(record) for record in page.records]
                        if not page.next_page_token or 0 < request.limit <= len(page.records):
                            return
                        request.page_token = page.next_page_token
                        if request.limit:
                            request.limit -= len(page.records)
                        deadline = cluster.deadline(None)
                        attempt = 0
                return
            except Error as error:
                resumes = is_retried(error) or error.reason == "EPOCH_STALE"
                resumes = resumes or await cluster.replace_token(error, token, deadline)
                if not resumes or not await pause(attempt, deadline, error.retry_after):
                    raise
                attempt += 1
