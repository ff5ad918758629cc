package fsm

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// stepHarness is a shard at 1,000 ms. Attempts have their limit at stepLimit.
func stepHarness(t rapid.TB) *harness {
	h := splitHarness(t)
	h.machine.state.Level = past.Transactions
	return h
}

const stepLimit = 6000

// attemptOf puts the homes of odd attempts into the second child of a split.
func attemptOf(id byte) command.Attempt {
	return command.Attempt{ID: command.TxnID{id}, Home: partition.Hash(id) << 31, Limit: stepLimit}
}

// prepareOf prepares a part whose comparisons come first, and that has no second branch.
func prepareOf(id byte, ops ...command.Command) command.Command {
	return command.Command{Kind: command.TxnPrepare, Atomic: true, Number: int64(len(ops)), Writes: ops, Step: &command.Step{Attempt: attemptOf(id)}}
}

func decideOf(id byte, sequence uint64, ops ...command.Command) command.Command {
	c := inSession(prepareOf(id, ops...), sequence)
	c.Kind, c.Step.Participants = command.TxnDecide, []partition.Hash{7}
	c.Step.ThenOthers.Results, c.Step.ElseOthers.Results = []byte("then"), []byte("else")
	return c
}

func finishOf(id byte, commit bool) command.Command {
	return command.Command{Kind: command.TxnFinish, Step: &command.Step{Attempt: attemptOf(id), Commit: commit}}
}

func abortOf(id byte) command.Command {
	return command.Command{Kind: command.TxnAbort, Step: &command.Step{Attempt: attemptOf(id)}}
}

func forgetOf(id byte) command.Command {
	return command.Command{Kind: command.TxnForget, Step: &command.Step{Forget: []command.Attempt{attemptOf(id)}}}
}

func inSession(c command.Command, sequence uint64) command.Command {
	c.Session = command.Session{Client: 1, Sequence: sequence, FirstSent: 1000}
	return c
}

func readOf(key string) command.Command {
	return command.Command{Kind: command.Read, Key: []byte(key), ReturnPrevious: true}
}

func incrementOf(key string) command.Command {
	return command.Command{Kind: command.Increment, Key: []byte(key), Number: 1}
}

func expiringPut(key string, ttlMs uint64) command.Command {
	return command.Command{Kind: command.Put, Key: []byte(key), Value: []byte("1"), Expiry: command.Expiry{Lifetime: command.For, Ms: ttlMs}}
}

// expect applies a command that must have a refusal, or none.
func (h *harness) expect(want effect.Refusal, c command.Command) effect.Outcome {
	h.t.Helper()
	out := h.applyAlone(c)
	if out.Refusal != want {
		h.t.Fatalf("a command of kind %d has refusal %d, want %d", c.Kind, out.Refusal, want)
	}
	return out
}

// expectDecision applies a TxnDecide or a TxnAbort.
func (h *harness) expectDecision(committed bool, c command.Command) *effect.StepOutcome {
	h.t.Helper()
	got := h.expect(0, c).Step
	if got.Committed != committed {
		h.t.Fatalf("attempt %d: %+v", c.Step.ID[0], got)
	}
	return got
}

// expectValue looks past all locks. An absent key has the empty value.
func (h *harness) expectValue(key, want string) {
	h.t.Helper()
	r, err := h.machine.read([]byte(key))
	h.must(err)
	if (r == nil && want != "") || (r != nil && string(r.Value) != want) {
		h.t.Fatalf("%s is %+v, want %q", key, r, want)
	}
}

// restart replaces the machine with one that knows only the space.
func (h *harness) restart() {
	h.commit()
	old := h.machine
	h.machine = NewMachine(7, 0, h.view, old.State(), old.Configuration())
	h.machine.sessions.limits, h.machine.txns.limits = old.sessions.limits, old.txns.limits
}

func TestAPartTakesEffectOnceAndOnlyAtItsCommit(t *testing.T) {
	for commit, want := range map[bool]string{true: "1", false: ""} {
		h := stepHarness(t)
		prepare := inSession(prepareOf(1, incrementOf("k"), readOf("k")), 1)
		for range 2 { // the second is a retry, at another leader
			got := h.expect(0, prepare).Step.Then.Writes
			if got[0].Sum != 1 || string(got[1].Previous.Value) != "1" || got[0].Version+got[1].Version+got[1].Previous.Version != 0 {
				t.Fatalf("the prepare reports %+v", got)
			}
			h.expectValue("k", "")
			h.restart()
		}
		if got := h.expect(0, finishOf(1, commit)); commit && got.Writes[0].Version != h.machine.state.Version() {
			t.Errorf("the finish reports %+v", got)
		}
		h.expect(0, finishOf(1, true))
		h.expect(effect.PartGone, prepare)
		h.restart()
		h.expect(0, finishOf(1, true))
		h.expectValue("k", want)
	}
}

// A router whose clock is behind corrects it by this refusal.
func TestAPrepareFromBeforeTheEvictedSessionsIsExpired(t *testing.T) {
	h := stepHarness(t)
	h.machine.sessions.floor = h.now
	h.expect(effect.SessionExpired, inSession(prepareOf(1, plainPut("k")), 1))
	h.expect(0, plainPut("k"))
}

func TestAPartRunsByTheTimeOfItsPrepare(t *testing.T) {
	h := stepHarness(t)
	h.applyAlone(expiringPut("old", 10))
	h.expect(0, prepareOf(1, incrementOf("old"), expiringPut("new", 500)))
	h.now += 100
	h.restart()
	if got := h.expect(0, finishOf(1, true)).Writes; got[0].Sum != 2 || got[1].Expiry != 1500 {
		t.Errorf("%+v", got)
	}
}

func TestNoConditionInAPartMatchesAVersionOfThatPart(t *testing.T) {
	h := stepHarness(t)
	guessed := plainPut("k")
	guessed.Condition = command.Condition{Guard: command.IfVersion, Version: h.machine.state.Version() + 1}
	prepare := prepareOf(1, incrementOf("k"), guessed)
	prepare.Atomic = false
	if h.expect(0, prepare).Step.Then.Writes[1].Applied || h.expect(0, finishOf(1, true)).Writes[1].Applied {
		t.Error("the condition holds")
	}
	h.expectValue("k", "1")
}

func TestWatchesSeeAPartAtItsFinish(t *testing.T) {
	h := recordingHarness(t)
	h.machine.state.Level = past.Transactions
	start := h.machine.state.Version()
	h.do(prepareOf(1, plainPut("part")), prepareOf(2, plainPut("dropped")), plainPut("plain"))
	h.do(finishOf(2, false), finishOf(1, true), decideOf(3, 1, plainPut("home")))
	h.commit()
	changes, err := h.changesAfter(*h.machine.TakeHistory(), start)
	var got []string
	for _, c := range changes {
		got = append(got, string(c.Key))
	}
	if !slices.Equal(got, []string{"plain", "part", "home"}) || err != nil {
		t.Errorf("%q: %v", got, err)
	}
}

func TestALargePartIsStoredInPieces(t *testing.T) {
	h, put := stepHarness(t), putOf("k", 5*pieceBytes/2)
	h.expect(0, prepareOf(1, put))
	h.expect(0, prepareOf(2, plainPut("small")))
	h.restart()
	if sizes := h.txnRecordSizes(); len(sizes) != 4 || slices.Max(sizes) != pieceBytes {
		t.Errorf("the records have %v bytes", sizes)
	}
	h.do(finishOf(1, true), finishOf(2, true))
	h.commit()
	if r := h.peek(put.Key); !bytes.Equal(r.Value, put.Value) || len(h.txnRecordSizes()) > 0 {
		t.Errorf("the value has %d bytes, and records of %v bytes are left", len(r.Value), h.txnRecordSizes())
	}
}

func (h *harness) txnRecordSizes() (sizes []int) {
	it, err := h.view.Iterate(keys.Txn.Bounds())
	h.must(err)
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		sizes = append(sizes, len(it.Value()))
	}
	return sizes
}

func TestAFullTableRefusesOnlyNewWork(t *testing.T) {
	h := stepHarness(t)
	h.machine.txns.limits = txnLimits{parts: 2, partBytes: 2000, commits: 1}
	h.expect(effect.TxnsFull, prepareOf(1, putOf("a", 2000)))
	h.expect(0, prepareOf(1, plainPut("a")))
	h.expect(0, prepareOf(2, plainPut("b")))
	h.expect(effect.TxnsFull, inSession(prepareOf(3, plainPut("c")), 1))
	h.expect(0, finishOf(1, true))
	h.expect(0, inSession(prepareOf(3, plainPut("c")), 1))

	h.expectDecision(true, decideOf(4, 2, plainPut("d")))
	h.expect(effect.TxnsFull, decideOf(5, 3, plainPut("e")))
	h.expectDecision(true, decideOf(4, 2, plainPut("d")))
	h.expectDecision(false, abortOf(6))
	h.expectValue("e", "")
}

// A router follows a refused TxnDecide with a TxnAbort, so retries would keep the table full.
func TestAbortsTakeNoRoomFromCommits(t *testing.T) {
	h := stepHarness(t)
	h.machine.txns.limits.commits = 1
	h.do(abortOf(1), abortOf(2))
	h.expectDecision(true, decideOf(3, 1, plainPut("k")))
}

func TestTheFirstOfDecideAndAbortCounts(t *testing.T) {
	h := stepHarness(t)
	h.expectDecision(true, decideOf(1, 1, incrementOf("k")))
	h.expectDecision(false, abortOf(2))
	h.applyAlone(forgetOf(2))
	h.restart()
	if got := h.expectDecision(true, abortOf(1)); !slices.Equal(got.Participants, []partition.Hash{7}) {
		t.Errorf("%+v", got)
	}
	if got := h.expectDecision(false, decideOf(2, 2, incrementOf("k"))); got.Result != nil || got.SessionExpired {
		t.Errorf("no further attempt may follow: %+v", got)
	}
	h.expectDecision(true, decideOf(3, 2, incrementOf("k")))
	h.expectValue("k", "2")
}

func TestAnAbortLapsesAtItsLimitAndACommitNever(t *testing.T) {
	h := stepHarness(t)
	h.do(decideOf(1, 1, plainPut("a")), abortOf(2))
	h.restart()
	h.now = stepLimit - 1
	h.expectDecision(false, decideOf(2, 2, plainPut("b")))
	h.now = stepLimit
	h.applyAlone(command.Command{Kind: command.Tick})
	h.expectDecision(false, decideOf(2, 2, plainPut("b")))
	h.expectDecision(true, abortOf(1))
	h.commit()
	if counts := h.machine.Txns().Counts(); counts != (TxnCounts{Commits: 1}) || len(h.txnRecordSizes()) != 1 {
		t.Errorf("%+v", counts)
	}
	h.applyAlone(forgetOf(1))
	h.commit()
	if sizes := h.txnRecordSizes(); len(sizes) > 0 {
		t.Errorf("records of %v bytes are left", sizes)
	}
}

func TestALockAtTheHomeAbortsForGood(t *testing.T) {
	h := stepHarness(t)
	h.expect(0, prepareOf(1, plainPut("k")))
	if got := h.expectDecision(false, decideOf(2, 1, incrementOf("k"))); got.Lock.Attempt != attemptOf(1) || got.Result != nil {
		t.Errorf("%+v", got)
	}
	h.applyAlone(finishOf(1, false))
	h.expectDecision(false, decideOf(2, 1, incrementOf("k")))
	h.expectDecision(true, decideOf(3, 1, incrementOf("k")))
}

func TestAForgottenCommitIsFoundInTheSessionOfAChild(t *testing.T) {
	h := stepHarness(t)
	h.expectDecision(true, decideOf(1, 1, incrementOf("k")))
	h.applyAlone(forgetOf(1))
	child := h.child()
	child.expectDecision(false, abortOf(1)) // a late one, of a router that has met the lock
	got := child.expectDecision(true, inSession(abortOf(1), 1))
	if number, _ := got.Result.Writes[0].Result(effect.AnyKind); number != 1 || string(got.Others) != "then" {
		t.Errorf("%+v", got)
	}
}

func TestALaterAttemptGetsTheFirstResultAndIsAborted(t *testing.T) {
	for refused, want := range map[bool]string{false: "1", true: ""} {
		h := stepHarness(t)
		first := decideOf(1, 1, incrementOf("k"))
		first.Step.ThenOthers.Refused = refused
		h.expectDecision(!refused, first)
		h.restart()
		got := h.expectDecision(false, decideOf(2, 1, incrementOf("k")))
		if got.ResultOf != attemptOf(1).ID || got.Result.Applied == refused || string(got.Others) != "then" {
			t.Errorf("%+v", got)
		}
		h.expectValue("k", want)
	}
}

func TestALostOutcomeIsUnknownAndNeverRunsAgain(t *testing.T) {
	h := stepHarness(t)
	large := decideOf(1, 1, incrementOf("k"))
	large.Step.ThenOthers.Results = nil
	h.expectDecision(true, large)
	for _, got := range []*effect.StepOutcome{h.expectDecision(true, large), h.expectDecision(false, decideOf(2, 1, incrementOf("k")))} {
		if !got.SessionExpired || got.Result != nil {
			t.Errorf("%+v", got)
		}
	}
	h.expectValue("k", "1")
}

func TestAShardWithAPartDoesNotEnd(t *testing.T) {
	h := stepHarness(t)
	h.expect(0, prepareOf(1, readOf("k")))
	h.restart()
	h.applyAlone(splitStep(command.EndShard, 0, 0))
	h.expect(0, finishOf(1, true))
	h.applyAlone(splitStep(command.EndShard, 0, 0))
	h.expect(effect.ShardEnded, prepareOf(2, readOf("k")))
}

func TestDecisionsGoToTheChildWithTheirHomeAndPartsToNone(t *testing.T) {
	h := stepHarness(t)
	h.do(decideOf(1, 1, plainPut("a")), decideOf(2, 2, plainPut("b")), abortOf(3), prepareOf(9, plainPut("c")))
	h.commit()
	children := h.copyChildren(func() {})
	own := h.viewOf(h.engine.CreateSpace())
	track, err := OpenTrack(own)
	h.must(err)
	h.do(forgetOf(1), decideOf(5, 3, plainPut("a")), finishOf(9, true))
	h.write(func(b engine.Batch) error { return track.Flush(h.machine, b) })
	h.machine.Committed()
	h.write(func(b engine.Batch) error { return track.Replay(b, own, middle, children, 1<<20) })

	for i, want := range []struct {
		commit byte
		aborts int
	}{{2, 0}, {5, 1}} {
		if !maps.Equal(h.hashed(children[i], i), h.hashed(h.view, i)) {
			t.Errorf("child %d differs from the parent", i)
		}
		child := h.childOn(children[i])
		child.expectDecision(true, abortOf(want.commit))
		if counts := child.machine.Txns().Counts(); counts != (TxnCounts{Commits: 1, Aborts: want.aborts}) {
			t.Errorf("child %d has %+v", i, counts)
		}
	}
}

func drawStep(t *rapid.T, nowMs uint64) command.Command {
	id := rapid.ByteRange(1, 4).Draw(t, "attempt")
	ops := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) command.Command {
		return drawTxnPart(t, command.Read, command.Read, command.Put, command.Delete, command.Increment, command.Expire)
	}), 1, 2).Draw(t, "operations")
	sequence := rapid.Uint64Range(1, 40).Draw(t, "sequence")
	c := rapid.SampledFrom([]command.Command{
		prepareOf(id, ops...), inSession(prepareOf(id, ops...), 100+sequence), finishOf(id, true), finishOf(id, false),
		decideOf(id, sequence, ops...), abortOf(id), inSession(abortOf(id), sequence), forgetOf(id),
		inSession(txnOf(nil, ops, nil), sequence), drawTxnPart(t, command.Put),
		{Kind: command.DeleteRange, Number: 2},
	}).Draw(t, "command")
	if c.Step != nil {
		c.Step.Limit = nowMs + rapid.Uint64Range(0, 6).Draw(t, "limit")
	}
	return c
}

// describeStep leaves out which lock was met, because any may be named.
func describeStep(out effect.Outcome) string {
	step := out.Step
	if step == nil {
		return describe(out)
	}
	out.Step = nil
	text := fmt.Sprint(describe(out), step.Lock != nil, step.Committed, step.Else, step.Participants, step.SessionExpired, step.ResultOf)
	if step.Result != nil {
		text += describe(*step.Result) + string(step.Others)
	}
	if step.Then != nil {
		text += describe(step.Then.Outcome)
	}
	return text
}

// One machine applies all entries in one batch. The other commits, restarts or gets a snapshot anywhere.
func TestStepsDoNotDependOnBatchesOrRestarts(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		steady, h := stepHarness(t), stepHarness(t)
		steady.machine.txns.limits = txnLimits{parts: 2, partBytes: 1 << 20, commits: 2}
		h.machine.txns.limits = steady.machine.txns.limits
		for range 40 {
			c := drawStep(t, h.now)
			if got, want := describeStep(h.applyAlone(c)), describeStep(steady.applyAlone(c)); got != want {
				t.Fatalf("got  %s\nwant %s", got, want)
			}
			switch rapid.IntRange(0, 4).Draw(t, "cut") {
			case 2:
				h.commit()
			case 3:
				h.restart()
			case 4:
				h.commit()
				source := *h
				h.install(&source)
				h.restart()
			}
			h.now += rapid.Uint64Range(0, 2).Draw(t, "passes")
			steady.now = h.now
		}
		h.commit()
		steady.commit()
		if got, want := h.contents(), steady.contents(); got != want || h.machine.Txns().Counts() != steady.machine.Txns().Counts() {
			t.Fatalf("got  %s\nwant %s", got, want)
		}
	})
}
