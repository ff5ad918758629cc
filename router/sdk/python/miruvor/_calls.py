"""The calls that have one response, each with a deadline. Most travel on the stream."""

from collections.abc import Iterable
from contextlib import closing

from google.protobuf.message import Message

from . import kv_pb2 as pb
from ._cluster import Cluster, Retries, pause, within
from ._errors import ConditionFailedError, Error, FaultError, RefusedError, from_detail, increment_failure, is_retried
from ._ops import Duration, Get, Write, encode_stale, encode_txn_op, encode_write
from ._ranges import Comparisons, encode_comparisons
from ._results import BatchError, Outcome, Record, TxnResult, decode_get, decode_write
from ._tracing import Span


async def get(
    cluster: Cluster, key: bytes, stale: Duration | None, deadline: float, with_types: bool = False
) -> Record | None:
    request = pb.Request()
    request.get.key = key
    if with_types:
        request.get.with_types = True
    if (max_age := encode_stale(stale)) is not None:
        request.get.stale.CopyFrom(max_age)
    return decode_get(key, (await cluster.call("get", request, False, deadline)).get)


async def write(cluster: Cluster, op: Write, deadline: float, *, lease: bool = False) -> Outcome:
    """With lease, the op must be a Put or an Expire with a TTL. An outage then does not expire the key."""
    request = pb.Request()
    encode_write(op, request)
    if lease:
        expiry = request.put.expiry if request.HasField("put") else request.expire.expiry
        expiry.lease = True
    return decode_write(await cluster.call(request.WhichOneof("call") or "", request, True, deadline))


async def batch(cluster: Cluster, ops: Iterable[Write], deadline: float) -> list[Outcome]:
    """Sends temporarily refused writes again, but not the others, which their shards may have applied."""
    writes: list[pb.Write] = []
    for op in ops:
        writes.append(pb.Write())
        encode_write(op, writes[-1])
    if not writes:
        return []
    outcomes = await _send_batch(cluster, writes, deadline)
    attempt = 0
    while places := [i for i, o in enumerate(outcomes) if isinstance(o.error, RefusedError) and is_retried(o.error)]:
        if not await pause(attempt, deadline):
            break
        attempt += 1
        try:
            later = await _send_batch(cluster, [writes[i] for i in places], deadline)
        except Error as error:
            later = [Outcome(error=error) for _ in places]
        for place, outcome in zip(places, later):
            outcomes[place] = outcome
    _raise_batch_error(outcomes)
    return outcomes


def _raise_batch_error(outcomes: list[Outcome]) -> None:
    if errors := [outcome.error for outcome in outcomes if outcome.error]:
        message = f"{len(errors)} of {len(outcomes)} operations failed: {errors[0].message}"
        failure = BatchError(errors[0].reason, message)
        failure.outcomes = outcomes
        raise failure


async def _send_batch(cluster: Cluster, writes: list[pb.Write], deadline: float) -> list[Outcome]:
    request = pb.Request(batch_write=pb.BatchWriteRequest(writes=writes))
    outcomes = []
    for answer in (await cluster.call("batch_write", request, True, deadline)).batch_write.answers:
        cluster.session.sync_clock(answer.error)
        outcomes.append(Outcome(error=from_detail(answer.error)) if answer.HasField("error") else decode_write(answer))
    if len(outcomes) != len(writes):
        raise FaultError("FAULT", "the router's response does not match the batch")
    return outcomes


def encode_txn(
    compare: Comparisons,
    success: Iterable[Get | Write],
    failure: Iterable[Get | Write],
) -> pb.TxnRequest:
    return pb.TxnRequest(
        compare=encode_comparisons(compare),
        then_ops=map(encode_txn_op, success),
        else_ops=map(encode_txn_op, failure),
    )


async def txn(cluster: Cluster, message: pb.TxnRequest, deadline: float) -> TxnResult:
    writes = any(op.HasField("write") for op in (*message.then_ops, *message.else_ops))
    # A get of a long string must stop the writes, which might otherwise delete what the caller has not received.
    message.stop_at_limit = writes
    got = (await cluster.call("txn", pb.Request(txn=message), writes, deadline)).txn
    branch = message.then_ops if got.succeeded else message.else_ops
    if len(got.answers) != len(branch):
        raise FaultError("FAULT", "the router's response does not match the transaction")
    outcomes = [_decode_txn_answer(op, answer) for op, answer in zip(branch, got.answers)]
    if outcomes and not got.applied:
        cause = f"the condition of operation {got.failed_op} does not hold, or it sets the expiry of a missing key"
        raise outcomes[got.failed_op].error or ConditionFailedError("INVALID_ARGUMENT", f"{cause}; nothing was written")
    if any(op.HasField("write") for op in branch):
        _raise_batch_error(outcomes)
    elif error := next((outcome.error for outcome in outcomes if outcome.error), None):
        raise error
    return TxnResult(got.succeeded, True, outcomes)


def _decode_txn_answer(op: pb.TxnOp, answer: pb.TxnAnswer) -> Outcome:
    if answer.HasField("error"):
        return Outcome(error=from_detail(answer.error))
    if answer.HasField("write"):
        return decode_write(answer.write)
    return Outcome(record=decode_get(op.get.key, answer.get))


async def commit(cluster: Cluster, compare: list[pb.Compare], writes: list[pb.TxnOp], deadline: float) -> bool:
    """Applies writes without conditions, or returns False if a comparison does not hold."""
    request = pb.Request(txn=pb.TxnRequest(compare=compare, then_ops=writes, quiet=True))
    got = (await cluster.call("txn", request, bool(writes), deadline)).txn
    if not got.succeeded or got.applied or not writes:
        return got.succeeded
    if not got.HasField("refusal"):
        raise FaultError("FAULT", "the router's response names no cause for the rollback of the transaction")
    refusal = from_detail(got.refusal)
    if got.failed_op < len(writes) and (failed := writes[got.failed_op].write).HasField("increment"):
        raise increment_failure(failed.increment.key, refusal)
    raise refusal


async def unary(cluster: Cluster, operation: str, method: str, request: Message, deadline: float) -> bytes:
    """Makes a call that the stream does not carry, and retries it like a read."""
    retries = Retries(cluster, deadline)
    encoded = request.SerializeToString()
    with Span(operation) as span:
        while True:
            try:
                async with within(deadline):
                    with closing(await retries.pick().start(method, encoded, span.traceparent)) as call:
                        if (message := await call.read()) is None:
                            raise FaultError("FAULT", "the router's response has no message")
                        return message
            except Error as error:
                if not await retries.pause_after(error):
                    raise
