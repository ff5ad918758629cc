package fsm

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

func readTxn(key string) command.Command { return txnOf(nil, []command.Command{readOf(key)}, nil) }

func (h *harness) blocksRead(key string) bool {
	return len(h.machine.Txns().BlockingRead([]byte(key), h.now, nil)) > 0
}

func TestWhichCommandsALockExcludes(t *testing.T) {
	h := stepHarness(t)
	compare := command.Command{Kind: command.Compare, Key: []byte("compared"), Condition: command.Condition{Guard: command.IfAbsent}}
	prepare := prepareOf(1, compare, readOf("read"), readOf("both"), plainPut("both"), plainPut("else"))
	prepare.Number--
	h.expect(0, prepare)
	h.restart()
	for key, exclusive := range map[string]bool{"compared": false, "read": false, "both": true, "else": true} {
		if got := h.expect(effect.Locked, plainPut(key)).Step.Lock; got.Attempt != attemptOf(1) || got.PreparedMs != 1000 || string(got.Key) != key {
			t.Errorf("%s: %+v", key, got)
		}
		h.expect(effect.Locked, prepareOf(2, plainPut(key)))
		for _, reads := range []command.Command{readTxn(key), prepareOf(2, readOf(key))} {
			if locked := h.applyAlone(reads).Refusal == effect.Locked; locked != exclusive || h.blocksRead(key) != exclusive {
				t.Errorf("%s, kind %d: locked is %v", key, reads.Kind, locked)
			}
		}
		h.applyAlone(finishOf(2, false))
	}
	h.expect(0, plainPut("free"))
}

func TestASharedLockLastsUntilItsLastHolderEnds(t *testing.T) {
	for _, order := range [][]byte{{1, 2, 3}, {2, 3, 1}, {3, 1, 2}} {
		h := stepHarness(t)
		h.do(prepareOf(1, readOf("k")), prepareOf(2, readOf("k")), prepareOf(3, readOf("k")))
		for _, id := range order {
			h.expect(effect.Locked, plainPut("k"))
			h.applyAlone(finishOf(id, true))
			h.commit()
		}
		h.expect(0, plainPut("k"))
		if left := h.machine.Txns().locks; len(left) > 0 {
			t.Errorf("in the order %v, locks are left: %v", order, left)
		}
	}
}

func TestABatchAtALockHasNoEffectAndCanBeRetried(t *testing.T) {
	h := stepHarness(t)
	h.expect(0, prepareOf(1, incrementOf("locked")))
	batch := inSession(command.Command{Kind: command.Batch, Writes: []command.Command{incrementOf("free"), incrementOf("locked")}}, 1)
	h.expect(effect.Locked, batch)
	h.expectValue("free", "")
	h.applyAlone(finishOf(1, true))
	h.expect(0, batch)
	h.expect(0, prepareOf(2, incrementOf("locked")))
	h.expect(0, batch) // a retry needs no key
	h.expectValue("free", "1")
	h.expectValue("locked", "2")
}

func TestASharedLockBecomesExclusiveWhenItsRecordExpires(t *testing.T) {
	h := stepHarness(t)
	h.do(expiringPut("k", 10), expiringPut("expired before", 1))
	h.now += 5
	h.expect(0, prepareOf(1, readOf("k"), readOf("expired before")))
	h.now += 4
	h.expect(0, readTxn("k"))
	h.now++
	h.restart()
	h.expect(effect.Locked, readTxn("k"))
	h.expect(0, readTxn("expired before"))
	if !h.blocksRead("k") || h.blocksRead("expired before") {
		t.Error("readers see other locks than commands do")
	}
}

func TestALockedKeyIsReapedOnlyAfterItsRelease(t *testing.T) {
	h := stepHarness(t)
	reap := func(want string) *command.Command {
		h.commit()
		c, err := h.due()
		if err != nil || c == nil || len(c.Writes) != 1 || string(c.Writes[0].Key) != want {
			t.Fatalf("%+v, want only %s: %v", c, want, err)
		}
		return c
	}
	h.do(expiringPut("locked", 10), expiringPut("free", 20))
	h.now += 10
	planned := reap("locked")
	h.expect(0, prepareOf(1, readOf("locked")))
	h.expect(effect.Locked, *planned)
	h.now += 10
	h.expect(0, *reap("free"))
	h.commit()
	if c, err := h.due(); c != nil || err != nil || h.machine.NextDue() != NoneDue {
		t.Fatalf("%+v is due at %d: %v", c, h.machine.NextDue(), err)
	}
	h.applyAlone(finishOf(1, false))
	h.expect(0, *reap("locked"))
	h.expectValue("locked", "")
}

func TestARangeDeletionEndsBeforeALockedKey(t *testing.T) {
	h := stepHarness(t)
	from := func(start string, limit int64) command.Command {
		return command.Command{Kind: command.DeleteRange, Key: []byte(start), Number: limit}
	}
	h.do(plainPut("a"), plainPut("b"), plainPut("d"), plainPut("f"), prepareOf(1, plainPut("e")), prepareOf(2, plainPut("c")))
	for _, resume := range []string{"b", "c"} {
		if out := h.expect(0, from("", 1)); out.Deleted != 1 || out.ResumeKey != resume {
			t.Errorf("%+v, want to resume at %s", out, resume)
		}
	}
	h.expect(effect.Locked, from("c", 9))
	h.do(finishOf(1, true), finishOf(2, true))
	if out := h.expect(0, from("c", 9)); out.Deleted != 4 || out.ResumeKey != "" {
		t.Errorf("%+v", out)
	}
}

func TestReadersSeeALockEarlyAndItsReleaseLate(t *testing.T) {
	h := stepHarness(t)
	table := h.machine.Txns()
	h.expect(0, prepareOf(1, plainPut("k")))
	part := table.Part(attemptOf(1).ID)
	expectLocked := func(when string, want bool) {
		if table.Locked() != want || h.blocksRead("k") != want || part.Released() == want {
			t.Errorf("%s, the key is not as locked as %v", when, want)
		}
	}
	expectLocked("before the commit of the prepare", true)
	h.commit()
	h.applyAlone(finishOf(1, true))
	h.must(h.machine.Flush(h.batch))
	expectLocked("before the commit of the finish", true)
	h.commit()
	expectLocked("after it", false)
}

func TestTheLastWriteIsPublishedBeforeItIsReadable(t *testing.T) {
	h := stepHarness(t)
	version := h.expect(0, plainPut("k")).Version
	h.must(h.machine.Flush(h.batch))
	if got := h.machine.Txns().LastWrite(); got != version {
		t.Errorf("before the commit it is %d, want %d", got, version)
	}
	h.restart()
	if got := h.machine.Txns().LastWrite(); got != version {
		t.Errorf("after a restart it is %d, want %d", got, version)
	}
}

func TestANewMachineSaysThatItsLocksAreNotLoaded(t *testing.T) {
	h := stepHarness(t)
	h.expect(0, prepareOf(1, plainPut("k")))
	h.restart()
	if h.machine.Txns().Loaded() {
		t.Error("the table counts as loaded")
	}
	h.must(h.machine.Load())
	if !h.machine.Txns().Loaded() || !h.blocksRead("k") {
		t.Error("the lock is not loaded")
	}
}

func TestAPageWaitsForTheExclusiveLocksInItsRange(t *testing.T) {
	h := stepHarness(t)
	h.do(prepareOf(1, readOf("a"), plainPut("c"), plainPut("d")), prepareOf(2, plainPut("f")))
	for bounds, want := range map[[2]string]int{{"", ""}: 2, {"", "c"}: 0, {"a", "d"}: 1, {"d", "f"}: 1, {"e", ""}: 1, {"g", ""}: 0} {
		if got := h.machine.Txns().BlockingRange([]byte(bounds[0]), []byte(bounds[1]), h.now, nil); len(got) != want {
			t.Errorf("%q has %d blockers, want %d", bounds, len(got), want)
		}
	}
}

func TestTheStampOfAbsentKeysCoversEveryRemoval(t *testing.T) {
	h := stepHarness(t)
	first := h.machine.state.Version()
	h.applyAlone(plainPut("k"))
	h.commit()
	if got := h.machine.Txns().LastRemoval([]byte("k")); got != first {
		t.Errorf("without a removal it is %d, want %d", got, first)
	}
	removed := h.applyAlone(command.Command{Kind: command.Delete, Key: []byte("k")}).Version
	h.must(h.machine.Flush(h.batch))
	if got := h.machine.Txns().LastRemoval([]byte("k")); got != removed {
		t.Errorf("before the commit it is %d, want %d", got, removed)
	}
	if got := h.machine.Txns().LastRemoval([]byte("other")); got != first {
		t.Errorf("that of another key is %d, want %d", got, first)
	}
	h.restart()
	if got := h.machine.Txns().LastRemoval([]byte("k")); got != removed {
		t.Errorf("after a restart it is %d, want %d", got, removed)
	}
}

func TestOpenTransactionsAreListedOldestFirstAndInTurn(t *testing.T) {
	h := stepHarness(t)
	for _, c := range []command.Command{prepareOf(3, plainPut("a")), decideOf(2, 1, plainPut("b")), prepareOf(1, plainPut("c")), abortOf(4)} {
		h.applyAlone(c)
		h.now += 100
	}
	h.restart()
	h.must(h.machine.Load())
	for r, want := range map[*kvpb.OpenTxnsRequest][]byte{{}: {3, 2, 1}, {MinAgeMs: 300}: {3, 2}, {Limit: 2, Skip: 5}: {1, 3}, {MinAgeMs: 401}: nil} {
		list := h.machine.Txns().List(7, h.now, r)
		var got []byte
		for _, open := range list.Txns {
			id := open.Attempt.Id[0]
			got = append(got, id)
			if open.Committed != (id == 2) || open.AgeMs != 100+100*uint64(id) || len(open.Hashes) != 1 {
				t.Errorf("%v", open)
			}
		}
		if !slices.Equal(got, want) || list.Parts != 2 || list.Commits != 1 {
			t.Errorf("%v: %v", r, list)
		}
	}
}
