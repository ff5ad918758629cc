"""Random overlapping calls of a transaction must give what the same calls give in turn. It needs no cluster."""

import asyncio
import inspect
import random
import unittest
from collections.abc import AsyncGenerator, Awaitable
from dataclasses import dataclass
from typing import Any
from unittest.mock import AsyncMock, Mock, patch

import miruvor
from miruvor import _calls, _scan, kv_pb2 as pb

KEYS = [b"k%d" % i for i in range(6)]
KINDS = ["get", "batch_get", "scan", "delete_range", "put", "delete", "increment"]
State = dict[bytes, bytes]


def select(keys: list[bytes], prefix: bytes, start: bytes, end: bytes, reverse: bool = False) -> list[bytes]:
    return sorted((k for k in keys if k.startswith(prefix) and start <= k < (end or b"\xff")), reverse=reverse)


def add(state: State, key: bytes, delta: int) -> None:
    state[key] = b"%d" % (int(state.get(key, 0)) + delta)


@dataclass
class Call:
    kind: str
    keys: list[bytes]
    number: int
    bounds: dict[str, Any]
    keys_only: bool
    stop_at: int  # after so many records the application leaves the loop

    @staticmethod
    def draw(chance: random.Random) -> "Call":
        start, end = (chance.choice([b"", chance.choice(KEYS)]) for _ in range(2))
        bounds = dict(start=start, end=end, limit=chance.choice([None, 1, 3]), reverse=chance.random() < 0.5)
        keys, number = chance.choices(KEYS, k=3), chance.randint(-99, 99)
        return Call(chance.choice(KINDS), keys, number, bounds, chance.random() < 0.2, chance.randint(1, 7))

    def run_on(self, state: State) -> object:
        """Returns the result in a dictionary that nobody else changes."""
        key, b = self.keys[0], self.bounds
        found = select(list(state), b"k", b["start"], b["end"], b["reverse"])[: b["limit"]]
        match self.kind:
            case "get":
                return state.get(key)
            case "batch_get":
                return [state.get(k) for k in self.keys]
            case "scan":
                return [(k, b"" if self.keys_only else state[k]) for k in found[: self.stop_at]]
            case "delete_range":
                return len([state.pop(k) for k in found])
            case "put":
                state[key] = b"%d" % self.number
            case "delete":
                state.pop(key, None)
            case "increment":
                add(state, key, self.number)
        return None

    def make(self, tx: miruvor.AsyncTransaction) -> Awaitable[object] | None:
        key = self.keys[0]
        match self.kind:
            case "get":
                return tx.get(key)
            case "batch_get":
                return tx.batch_get(self.keys)
            case "scan":
                return asyncio.create_task(self._take(tx.scan(b"k", keys_only=self.keys_only, **self.bounds)))
            case "delete_range":
                return tx.delete_range(b"k", **self.bounds)
            case "put":
                tx.put(key, b"%d" % self.number)
            case "delete":
                tx.delete(key)
            case "increment":
                tx.increment(key, self.number)
        return None

    async def _take(self, records: miruvor.AsyncStream[miruvor.Record]) -> object:
        taken = []
        async with records:
            async for record in records:
                taken.append((record.key, record.value))
                if len(taken) == self.stop_at:
                    break
        return taken


class Store:
    """Stands in for the cluster. It answers after random delays, during which a rival may write."""

    def __init__(self, chance: random.Random, state: State, rivalry: float) -> None:
        self.chance, self.state, self.rivalry = chance, dict(state), rivalry
        self.versions = dict.fromkeys(KEYS, 1)
        self.disturbed = False
        self.before_commit: State = {}
        self.committed: tuple[list[str], list[pb.TxnOp]] = [], []

    async def delay(self) -> None:
        for _ in range(self.chance.choice([0, 1, 5, 25])):
            await asyncio.sleep(0)
        if self.chance.random() < self.rivalry:
            self.disturbed, key = True, self.chance.choice(KEYS)
            self.versions[key] += 1
            add(self.state, key, 1000)
            if self.chance.random() < 0.4:
                del self.state[key]

    async def get(self, _: object, key: bytes, *rest: object) -> miruvor.Record | None:
        await self.delay()
        record = miruvor.Record(key, self.state[key], self.versions[key]) if key in self.state else None
        await self.delay()
        return record

    async def pages(self, _: object, r: pb.ScanRequest) -> AsyncGenerator[list[miruvor.Record], None]:
        rest, left = select(KEYS, r.prefix, r.start, r.end, r.reverse), r.limit or len(KEYS)
        while rest and left:
            await self.delay()
            size = self.chance.randint(1, 4)
            keys, rest = [key for key in rest[:size] if key in self.state][:left], rest[size:]
            page = [miruvor.Record(key, b"" if r.keys_only else self.state[key], self.versions[key]) for key in keys]
            left -= len(page)
            await self.delay()
            yield page

    async def commit(self, _: object, compare: list[pb.Compare], ops: list[pb.TxnOp], deadline: float) -> bool:
        await self.delay()
        self.before_commit, self.committed = dict(self.state), (sorted(map(str, compare)), ops)
        if not all(map(self._holds, compare)):
            return False
        for write in (op.write for op in ops):
            if write.HasField("put"):
                self.state[write.put.key] = write.put.value
            elif write.HasField("increment"):
                add(self.state, write.increment.key, write.increment.delta)
            else:
                self.state.pop(write.delete.key, None)
        return True

    def _holds(self, c: pb.Compare) -> bool:
        if not c.HasField("range"):
            return c.condition.version == (self.versions[c.key] if c.key in self.state else 0)
        present = select(list(self.state), b"", c.range.start, c.range.end)
        return [(key, self.versions[key]) for key in present] == [(r.key, r.version) for r in c.range.records]


def begin() -> miruvor.AsyncTransaction:
    return miruvor.AsyncTransaction(Mock(), lambda: asyncio.get_running_loop().time() + 3600, is_run=False)


def values_of(result: object) -> object:
    if isinstance(result, list):
        return list(map(values_of, result))
    return result.value if isinstance(result, miruvor.Record) else result


async def run(calls: list[Call], store: Store, overlap: bool) -> list[object] | None:
    """Returns the results of the calls, or None after a conflict."""
    tx, chance = begin(), store.chance
    results: list[object] = [None] * len(calls)
    unawaited: dict[int, Awaitable[object]] = {}
    with patch.multiple(_calls, get=store.get, commit=store.commit), patch.object(_scan, "pages", store.pages):
        try:
            for i, call in enumerate(calls):
                if (made := call.make(tx)) is not None:
                    unawaited[i] = asyncio.ensure_future(made) if chance.random() < 0.7 else made
                if chance.random() < 0.3:
                    await store.delay()
                while unawaited and (not overlap or i == len(calls) - 1 or chance.random() < 0.15):
                    next_one = chance.choice(list(unawaited))
                    results[next_one] = values_of(await unawaited.pop(next_one))
            tx.put("done", "")  # without a write, a single get would need no commit
            await tx.commit()
        except miruvor.ConflictError:
            await asyncio.gather(*unawaited.values(), return_exceptions=True)
            return None
    del store.state[b"done"]
    return results


class Overlaps(unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.store = Store(random.Random(0), {b"k1": b"1"}, 0)
        self.enterContext(patch.multiple(_calls, get=self.store.get, commit=self.store.commit))
        self.enterContext(patch.object(_scan, "pages", self.store.pages))

    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)

    async def test_overlapping_calls_give_the_results_and_the_commit_of_calls_in_turn(self) -> None:
        for seed in range(400):
            chance, state, calls = self.draw(seed)
            in_turn, overlapped = Store(chance, state, 0), Store(chance, state, 0)
            wanted, context = [call.run_on(state) for call in calls], f"seed {seed}: {calls}"
            self.assertEqual(await run(calls, in_turn, overlap=False), wanted, context)
            self.assertEqual(await run(calls, overlapped, overlap=True), wanted, context)
            self.assertEqual((overlapped.state, overlapped.committed), (state, in_turn.committed), context)

    async def test_overlapping_calls_commit_only_if_they_saw_the_state_at_their_commit(self) -> None:
        disturbed_commits = 0
        for seed in range(1000):
            chance, state, calls = self.draw(seed)
            store = Store(chance, state, rivalry=0.15)
            if (results := await run(calls, store, overlap=True)) is None:
                self.assertTrue(store.disturbed, f"seed {seed}: a conflict without a rival")
                continue
            disturbed_commits += store.disturbed
            wanted = [call.run_on(store.before_commit) for call in calls]
            self.assertEqual((results, store.state), (wanted, store.before_commit), f"seed {seed}: {calls}")
        self.assertGreater(disturbed_commits, 100)

    def draw(self, seed: int) -> tuple[random.Random, State, list[Call]]:
        chance = random.Random(seed)
        state = {key: b"%d" % chance.randrange(100, 999) for key in KEYS if chance.random() < 0.6}
        return chance, state, [Call.draw(chance) for _ in range(chance.randint(2, 9))]

    async def test_a_scan_sees_the_writes_before_its_loop(self) -> None:
        for in_task in False, True:
            tx = begin()
            records = tx.scan("k")
            tx.put("k0", "before")
            step = anext(records)
            first = await (asyncio.ensure_future(step) if in_task else step)
            tx.put("k2", "during")
            self.assertEqual([first.text] + [record.text async for record in records], ["before", "1"])

    async def test_a_cancelled_range_deletion_deletes_nothing(self) -> None:
        tx = begin()
        deletion, read = asyncio.create_task(tx.delete_range("k")), asyncio.create_task(tx.get("k1"))
        await asyncio.sleep(0)  # both begin
        deletion.cancel()
        self.assertEqual(values_of(await read), b"1")
        await tx.commit()
        self.assertEqual(self.store.state, {b"k1": b"1"})

    async def test_a_range_deletion_that_is_cancelled_before_its_first_step_deletes_nothing(self) -> None:
        for waits, reads in (False, True), (True, True), (True, False):
            with self.subTest(waits=waits, reads=reads):
                tx = begin()
                deletion = asyncio.create_task(tx.delete_range("k"))
                deletion.cancel()
                if waits:
                    await asyncio.wait([deletion])
                if reads:
                    self.assertEqual(values_of(await tx.get("k1")), b"1")
                await tx.commit()
                self.assertEqual(self.store.state, {b"k1": b"1"})

    async def test_a_pending_call_prevents_the_commit(self) -> None:
        for kind in "get", "batch_get", "scan", "delete_range":
            tx = begin()
            tx.put("k0", "half")
            with patch.object(self.store, "delay", asyncio.Event().wait):
                made = Call(kind, KEYS[1:], 0, {}, False, 9).make(tx)
                assert made
                task = asyncio.ensure_future(made)
                with self.assertRaisesRegex(RuntimeError, "during a read"):
                    await asyncio.wait_for(tx.commit(), 30)
                task.cancel()

    async def test_a_mock_of_a_transaction_has_the_same_coroutines(self) -> None:
        self.assertIsInstance(Mock(miruvor.AsyncTransaction).get, AsyncMock)
        self.assertFalse(inspect.iscoroutinefunction(miruvor.Transaction.get))


if __name__ == "__main__":
    unittest.main()
