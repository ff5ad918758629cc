"""Makes the calls of router/sdk/cases.yaml: a line of JSON for each step, and one for its result.

It uses Client, and so AsyncClient below it.
"""

import asyncio
import json
import logging
import sys
import zlib
from collections.abc import Generator
from concurrent.futures import Future, ThreadPoolExecutor
from itertools import islice
from typing import Any

import miruvor
from miruvor import _background

Json = dict[str, Any]


class EmptyAccount(Exception):
    pass


class Raised(Exception):
    pass


def seconds(step: Json, name: str) -> float | None:
    return step[name] / 1000 if name in step else None


def condition(when: str) -> miruvor.Condition:
    kind, _, argument = when.partition(" ")
    if kind == "version":
        return miruvor.Version(int(argument))
    if kind == "value":
        return miruvor.Value(argument)
    return miruvor.Absent() if kind == "absent" else miruvor.Present()


def when(step: Json) -> miruvor.Condition | None:
    return condition(step["when"]) if "when" in step else None


def write(step: Json) -> miruvor.Write:
    if step["call"] == "put":
        return miruvor.Put(step["key"], step["value"], when=when(step))
    if step["call"] == "increment":
        return miruvor.Increment(step["key"], int(step["delta"]))
    return miruvor.Delete(step["key"], when=when(step))


def branch(steps: list[Json]) -> list[miruvor.Get | miruvor.Write]:
    return [miruvor.Get(step["key"]) if step["call"] == "get" else write(step) for step in steps]


def bounds(step: Json) -> Json:
    return {"prefix": step.get("prefix", ""), "start": step.get("from", ""), "end": step.get("to", "")}


def counted(step: Json) -> Json:
    return bounds(step) | {"after": step.get("after", ""), "limit": step.get("limit")}


def scanned(step: Json) -> Json:
    return counted(step) | {"reverse": "reverse" in step}


def error_result(error: miruvor.Error) -> Json:
    kind = "unknown" if type(error) is miruvor.UnknownOutcomeError else "other"
    return {
        "error": f"{'refused' if isinstance(error, miruvor.RefusedError) else kind} {error.reason}",
        "message": error.message,
        "conflict": isinstance(error, miruvor.ConflictError) or None,
        "unmet": isinstance(error, miruvor.ConditionFailedError) or None,
    }


def record_result(record: miruvor.Record | None) -> Json:
    if record is None:
        return {"found": False}
    return {
        "found": True,
        "value": record.text[:100],
        "length": len(record.value),
        "checksum": str(zlib.crc32(record.value)),
        "version": str(record.version),
        "expires": record.expiry is not None,
    }


def describe_value(record: miruvor.Record) -> str:
    """A record without a value must raise an error, or it shows as an empty string."""
    try:
        return record.text
    except miruvor.RefusedError:
        return f"<{record.type}>"


def describe_key(record: miruvor.Record) -> str:
    return record.key.decode() + ("" if record.type == "string" else f" {describe_value(record)}")


def content_of(collection: miruvor.Collection, kind: str) -> object:
    def decode(fields: dict[bytes, bytes]) -> Json:
        return {field.decode(): value.decode() for field, value in fields.items()}

    if kind == "hash":
        return decode(collection.as_hash())
    if kind == "list":
        return [value.decode() for value in collection.as_list()]
    if kind == "set":
        return sorted(member.decode() for member in collection.as_set())
    if kind == "zset":
        return [(member.decode(), max(-9, min(score, 9))) for member, score in collection.as_sorted_set()]
    return [(entry.id, decode(entry.fields)) for entry in collection.as_stream()]


def outcome_result(outcome: miruvor.Outcome) -> Json:
    if outcome.error:
        return error_result(outcome.error)
    if outcome.record:
        return record_result(outcome.record)
    return {
        "applied": outcome.applied,
        "version": str(outcome.version),
        "existed": outcome.existed,
        "sum": str(outcome.sum),
        "previous": outcome.previous and describe_value(outcome.previous),
        "previous_key": outcome.previous and outcome.previous.key.decode(),
    }


def listing_result(records: list[miruvor.Record]) -> Json:
    return {"records": [f"{r.key.decode()}={describe_value(r)}" for r in records[:100]], "size": len(records)}


async def call_in(tx: miruvor.AsyncTransaction, step: Json) -> Json:
    if step["call"] == "get":
        return record_result(await tx.get(step["key"]))
    if step["call"] == "batch_get":
        return {"values": [record and record.text for record in await tx.batch_get(step["keys"])]}
    if step["call"] == "delete_range":
        return {"deleted": await tx.delete_range(**scanned(step))}
    return listing_result([record async for record in tx.scan(**scanned(step))])


class Driver:
    """Has a method for each call."""

    kv: miruvor.Client
    claim: miruvor.Claim
    items: Generator[str, None, None]
    token = b""
    listed: tuple[miruvor.Range, miruvor.Unchanged]  # by the last call of list
    transactions: dict[str, miruvor.Transaction]
    snapshots: dict[str, miruvor.Snapshot]
    pending: dict[str, Future[Json]]

    def connect(self, step: Json) -> None:
        if hasattr(self, "kv"):
            self.kv.close()
        self.transactions, self.snapshots, self.pending = {}, {}, {}
        self.kv = miruvor.Client(
            step["routers"],
            tls=miruvor.TLS(step["ca"], step.get("cert"), step.get("cert_key")),
            user=step["user"],
            password=step["password"],
            token=step.get("bearer"),
            token_file=step.get("token_file"),
            namespace=step.get("namespace"),
            database=step.get("database"),
            timeout=seconds(step, "timeout_ms") or 30,
        )

    def _reader(self, step: Json) -> miruvor.Client | miruvor.Transaction | miruvor.Snapshot:
        return (self.transactions.get(step["in"]) or self.snapshots[step["in"]]) if "in" in step else self.kv

    def get(self, step: Json) -> Json:
        return record_result(self._reader(step).get(step["key"]))

    def put(self, step: Json) -> Json:
        if "in" in step:
            if "when" in step or "previous" in step:
                raise miruvor.RefusedError("INVALID_ARGUMENT", "only in Go does a transaction's put have these options")
            for suffix in [f"{i:05}" for i in range(step.get("count", 0))] or [""]:
                value = step["value"] or bytes(step.get("size", 0))
                tx = self.transactions[step["in"]]
                tx.put(step["key"] + suffix, value, ttl=seconds(step, "ttl_ms"), keep_ttl="keep_ttl" in step)
            return {}
        return outcome_result(
            self.kv.put(
                step["key"],
                step["value"] or bytes(step.get("size", 0)),
                ttl=seconds(step, "ttl_ms"),
                keep_ttl="keep_ttl" in step,
                when=when(step),
                return_previous="previous" in step,
            )
        )

    def delete(self, step: Json) -> Json:
        if "in" in step:
            self.transactions[step["in"]].delete(step["key"])
            return {}
        return outcome_result(self.kv.delete(step["key"], when=when(step)))

    def expire(self, step: Json) -> Json:
        return outcome_result(self.kv.expire(step["key"], seconds(step, "ttl_ms")))

    def increment(self, step: Json) -> Json:
        if "in" in step:
            self.transactions[step["in"]].increment(step["key"], int(step["delta"]))
            return {}
        return {"sum": str(self.kv.increment(step["key"], int(step["delta"]), timeout=seconds(step, "timeout_ms")))}

    def batch_get(self, step: Json) -> Json:
        keys = step["keys"]
        records = (
            self.kv.batch_get(keys, one_moment=True) if "one_moment" in step else self._reader(step).batch_get(keys)
        )
        return {"values": [record and describe_value(record) for record in records]}

    def get_collection(self, step: Json) -> Json:
        collection = self.kv.get_collection(step["key"])
        if collection is None:
            return {"found": False}
        return {"size": len(collection.elements), "content": content_of(collection, step["type"])}

    def dump(self, step: Json) -> None:
        self.items = (str(len(piece.elements)) for piece in self.kv.dump(step["key"]))

    def batch_write(self, step: Json) -> Json:
        try:
            outcomes = self.kv.batch_write(map(write, step["ops"]))
        except miruvor.BatchError as error:
            outcomes = error.outcomes
        return {"outcomes": [outcome_result(outcome) for outcome in outcomes]}

    def _comparisons(self, step: Json) -> dict[Any, miruvor.Condition | miruvor.Unchanged]:
        compare: dict[Any, miruvor.Condition | miruvor.Unchanged] = dict([self.listed]) if "unchanged" in step else {}
        compare.update({key: condition(text) for key, text in step.get("compare", {}).items()})
        compare.update(self.claim.held if "held" in step else {})
        return compare

    def txn(self, step: Json) -> Json:
        result = self.kv.txn(
            compare=self._comparisons(step),
            success=branch(step.get("success", [])),
            failure=branch(step.get("failure", [])),
        )
        outcomes = [outcome_result(outcome) for outcome in result.outcomes]
        return {"succeeded": result.succeeded, "applied": result.applied, "outcomes": outcomes}

    def transfers(self, step: Json) -> Json:
        def move(tx: miruvor.Transaction) -> int:
            for key, delta in zip(reversed(step["keys"]), (1, -1)):
                record = tx.get(key)
                balance = (int(record.value) if record else 0) + delta
                if balance < 0:
                    raise EmptyAccount
                tx.put(key, str(balance))
            return 1

        def transfer(_: int) -> int:
            try:
                return self.kv.transact(move)
            except EmptyAccount:
                return 0

        with ThreadPoolExecutor(step["count"]) as threads:
            return {"done": sum(threads.map(transfer, range(step["count"])))}

    def begin(self, step: Json) -> None:
        self.transactions[step["in"]] = self.kv.begin()

    def start(self, step: Json) -> None:
        """Makes a call without waiting for it, which a blocking transaction cannot do."""
        call = call_in(self.transactions[step["in"]]._async, step)
        self.pending[step["as"]] = asyncio.run_coroutine_threadsafe(call, _background._running_loop())
        _background.run(asyncio.sleep(0))  # the loop begins its tasks in order

    def result(self, step: Json) -> Json:
        return self.pending.pop(step["of"]).result()

    def commit(self, step: Json) -> None:
        self.transactions[step["in"]].commit()

    def require(self, step: Json) -> None:
        self.transactions[step["in"]].require(self._comparisons(step))

    def delete_range(self, step: Json) -> Json:
        return {"deleted": self.transactions[step["in"]].delete_range(**scanned(step))}

    def transact(self, step: Json) -> Json:
        runs = 0

        def run(tx: miruvor.Transaction) -> list[Json]:
            nonlocal runs
            runs += 1
            self.transactions["run"] = tx
            outcomes = [getattr(self, op["call"])(op | {"in": "run"}) or {} for op in step.get("ops", [])]
            if runs <= step.get("count", 0):
                self.kv.batch_write(map(write, step.get("meddle", [])))
                if "raise" in step:
                    raise Raised
            return outcomes

        try:
            outcomes = self.kv.transact(run, timeout=seconds(step, "timeout_ms"))
        except Raised:
            return {"error": "other", "runs": runs}
        return {"runs": runs, "outcomes": outcomes}

    def move(self, step: Json) -> None:
        def run(tx: miruvor.Transaction) -> None:
            for record in tx.scan(step["prefix"]):
                tx.put(step["key"], record.value)
                tx.delete(record.key)

        self.kv.transact(run)

    def seats(self, step: Json) -> Json:
        def take(seat: int) -> bool:
            def run(tx: miruvor.Transaction) -> bool:
                if len(list(tx.scan(step["prefix"]))) >= step["limit"]:
                    return False
                tx.put(f"{step['prefix']}{seat}", "")
                return True

            return self.kv.transact(run)

        with ThreadPoolExecutor(step["count"]) as threads:
            return {"done": sum(threads.map(take, range(step["count"])))}

    def tallies(self, step: Json) -> Json:
        runs = []

        def tally(number: int) -> None:
            def run(tx: miruvor.Transaction) -> None:
                runs.append(number)
                own = f"{step['prefix']}{number}"
                tx.get(own)
                tx.put(own, "")
                tx.increment(step["key"])

            self.kv.transact(run)

        with ThreadPoolExecutor(step["count"]) as threads:
            return {"done": len([*threads.map(tally, range(step["count"]))]), "runs": len(runs)}

    def snapshot(self, step: Json) -> None:
        self.snapshots[step["in"]] = self.kv.snapshot(**bounds(step), with_watch="with_watch" in step)

    def close(self, step: Json) -> None:
        self.snapshots[step["in"]].close()

    def count(self, step: Json) -> Json:
        reader: miruvor.Client | miruvor.Snapshot = self.snapshots[step["in"]] if "in" in step else self.kv
        return {"size": reader.count(**counted(step))}

    def scan(self, step: Json) -> None:
        records = self.kv.scan(**scanned(step), loose="loose" in step)
        self.items = (describe_key(record) for record in records)

    def watch(self, step: Json) -> None:
        def describe(event: miruvor.Event) -> str:
            self.token = event.resume_token or self.token
            record = event.record
            return f"{event.kind} {record.key.decode()} {describe_value(record)}".strip() if record else event.kind

        def describe_batch(batch: miruvor.EventBatch) -> str:
            self.token = batch.resume_token or self.token
            events = sorted(batch.events, key=lambda event: event.record.key if event.record else b"")
            return ", ".join(map(describe, events)) or "progress"

        source: Any = self.snapshots[step["in"]] if "in" in step else self.kv
        options: Json = {
            "with_state": "with_state" in step,
            "keys_only": "keys_only" in step,
            "report_outages": "outages" in step,
        }
        if "in" not in step:
            options |= bounds(step) | {"key": step["key"] or None, "resume_token": bytes.fromhex(step.get("token", ""))}
        if "commits" in step:
            self.items = (describe_batch(batch) for batch in source.watch_commits(**options))
        else:
            watch = source.start_watch if "established" in step and "in" not in step else source.watch
            self.items = (describe(event) for event in watch(**options))

    def observe(self, step: Json) -> None:
        self.items = (leader.value if leader else "" for leader in self.kv.observe(step["key"]))

    def next(self, step: Json) -> Json:
        items = []
        for item in self.items:
            if item != "progress" and (item != "ready" or "changes" not in step):
                items.append(item)
            if len(items) == step["count"]:
                break
        return {"items": items, "token": self.token.hex()}

    def lock(self, step: Json) -> Json:
        return self._hold(self.kv.lock(step["key"], ttl=seconds(step, "ttl_ms") or 10))

    def try_lock(self, step: Json) -> Json:
        return self._hold(self.kv.try_lock(step["key"]))

    def campaign(self, step: Json) -> Json:
        return self._hold(self.kv.campaign(step["key"], step["value"]))

    def _hold(self, claim: miruvor.Claim | None) -> Json:
        if claim is None:
            return {"held": False}
        self.claim = claim
        return {"held": True, "version": str(claim.fence)}

    def leader(self, step: Json) -> Json:
        leader = self.kv.leader(step["key"])
        return {"value": leader and leader.value}

    def check(self, _: Json) -> Json:
        try:
            self.claim.check()
        except miruvor.ClaimLostError:
            return {"held": False}
        return {"held": True}

    def release(self, _: Json) -> None:
        self.claim.release()

    def list(self, step: Json) -> Json:
        with self._reader(step).scan(**scanned(step), keys_only="keys_only" in step) as stream:
            records = list(islice(stream, step.get("count")))
        self.listed = miruvor.Range(**scanned(step)), miruvor.Unchanged(records)
        return listing_result(records)


def main() -> None:
    logging.disable(logging.WARNING)  # of the injected faults
    driver = Driver()
    for line in sys.stdin.buffer:
        step = json.loads(line)
        try:
            result = getattr(driver, "start" if "as" in step else step["call"])(step) or {}
        except miruvor.Error as error:
            result = error_result(error)
        print(json.dumps(result), flush=True)


if __name__ == "__main__":
    main()
