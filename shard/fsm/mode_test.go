package fsm

import (
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

const modeTimeMs = 1_800_000_000_000

// modeRig commits each command as an entry of its own.
type modeRig struct {
	*Machine
	t      *testing.T
	engine engine.Engine
}

func newModeRig(t *testing.T) *modeRig {
	e, view := emptySpace(t)
	return &modeRig{NewMachine(7, 0, view, NewState(1, level.Newest, modeTimeMs-3_600_000), Configuration{}), t, e}
}

func (x *modeRig) do(c command.Command) effect.Outcome {
	x.t.Helper()
	if err := c.Validate(); err != nil {
		x.t.Fatal(err)
	}
	index, proposals := x.State().Applied.Index+1, []*Proposal{{Command: c}}
	data := EncodeEntry(command.Header{Proposer: 1, First: index, Count: 1, Time: modeTimeMs}, proposals, 0)
	x.must(x.Apply(&Run{Entries: raftmsg.Entries{{Index: index, Term: 1, Data: data}}.Raft(), Bound: []Bound{{index, proposals}}}))
	b := x.engine.NewBatch()
	defer b.Release()
	x.must(x.Flush(b))
	x.must(x.engine.Commit(b, true))
	x.Committed()
	return proposals[0].Outcome
}

func (x *modeRig) must(err error) {
	x.t.Helper()
	if err != nil {
		x.t.Fatal(err)
	}
}

func (x *modeRig) set(kind command.ModeKind, epoch, floor uint64) bool {
	x.t.Helper()
	mode := command.Mode{Kind: kind, Epoch: epoch, Note: x.State().Mode.Note}
	if kind == command.Standby {
		mode.Note = "note"
	}
	return x.do(command.Command{Kind: command.SetMode, Value: mode.AppendTo(nil), Number: int64(floor)}).Applied
}

func putAtEpoch(epoch uint64) command.Command {
	return command.Command{Kind: command.Put, Key: []byte("k"), WriterEpoch: epoch}
}

func TestAReadOnlyShardRefusesEveryWriteOfAClient(t *testing.T) {
	x := newModeRig(t)
	put, read := putAtEpoch(0), command.Command{Kind: command.Read, Key: []byte("k")}
	step := func(kind command.Kind, id byte, writes ...command.Command) command.Command {
		c := command.Command{Kind: kind, Writes: writes, Step: &command.Step{}}
		c.Step.ID[0], c.Step.Limit = id, modeTimeMs+1000
		return c
	}
	retried := put
	retried.Session = command.Session{Client: 1, Sequence: 1, FirstSent: modeTimeMs}
	first := x.do(retried)
	prepare := step(command.TxnPrepare, 1, command.Command{Kind: command.Put, Key: []byte("prepared")})
	prepare.Number = 1
	x.do(prepare)
	x.set(command.ReadOnly, 1, 0)

	before := x.state.Sequence
	branch := func(c command.Command) command.Command {
		c.Number = int64(len(c.Writes))
		return c
	}
	for _, c := range []command.Command{
		put,
		{Kind: command.Delete, Key: []byte("k")},
		{Kind: command.DeleteRange, Number: 10},
		{Kind: command.Batch, Writes: []command.Command{put}},
		branch(command.Command{Kind: command.Txn, Writes: []command.Command{read, put}}),
		branch(step(command.TxnPrepare, 2, put)),
		branch(step(command.TxnDecide, 3, put)),
	} {
		if out := x.do(c); out.Refusal != effect.ReadOnly || x.state.Sequence != before {
			t.Errorf("kind %d: %+v", c.Kind, out)
		}
	}
	if out := x.do(retried); !out.Applied || out.Version != first.Version {
		t.Errorf("the retry of an earlier write: %+v", out)
	}
	finish := step(command.TxnFinish, 1)
	finish.Step.Commit = true
	for _, c := range []command.Command{branch(command.Command{Kind: command.Txn, Writes: []command.Command{read}}), finish, {Kind: command.Tick}} {
		if out := x.do(c); out.Refusal != 0 {
			t.Errorf("kind %d: %+v", c.Kind, out)
		}
	}
	if x.state.Sequence != before+1 {
		t.Error("the part that was prepared before has not been written")
	}
	if x.set(command.ReadWrite, 2, 0); !x.do(put).Applied {
		t.Error("the shard has stayed read-only")
	}
}

func TestAStandbyAcceptsOnlyTheWritesOfItsEpoch(t *testing.T) {
	x := newModeRig(t)
	x.set(command.Standby, 5, 0)
	for epoch, want := range map[uint64]effect.Refusal{0: effect.Standby, 4: effect.StaleStandby, 5: 0, 6: effect.StaleStandby} {
		if got := x.do(putAtEpoch(epoch)).Refusal; got != want {
			t.Errorf("epoch %d: refusal %d, want %d", epoch, got, want)
		}
	}
	if x.set(command.Standby, 4, 0) || x.set(command.ReadWrite, 5, 0) || !x.set(command.ReadWrite, 6, 0) {
		t.Error("only a higher epoch may change the mode")
	}
	if x.set(command.Standby, 7, 0) || x.do(putAtEpoch(5)).Applied || x.do(putAtEpoch(6)).Applied {
		t.Error("a promoted shard has accepted a standby")
	}
}

func TestVersionsRiseAboveThoseOfThePrimary(t *testing.T) {
	for _, primary := range []uint64{versionAt(modeTimeMs - 600_000), versionAt(modeTimeMs + 600_000)} {
		x := newModeRig(t)
		x.do(command.Command{Kind: command.FeedSet, Number: 1})
		start := x.state.Version()
		x.set(command.Standby, 1, primary)
		copied := x.do(putAtEpoch(1)).Version
		x.set(command.ReadWrite, 2, primary)
		written := x.do(putAtEpoch(0)).Version
		if copied <= primary || written <= max(primary+minGenerationGap, versionAt(modeTimeMs)) {
			t.Errorf("after %d of the primary came %d and %d", primary, copied, written)
		}
		page, err := ReadPage(x.view, x.feed.History, PageQuery{After: start, Hashes: partition.Whole, MaxBytes: maxPageBytes})
		x.must(err)
		changes, _, err := parseChanges(page.Changes)
		if err != nil || len(changes) != 2 || changes[0].version != copied || changes[1].version != written {
			t.Errorf("the history has %+v: %v", changes, err)
		}
	}
}

func TestAWriteThatIsRetriedAcrossAPromotionHasAnUnknownOutcome(t *testing.T) {
	x := newModeRig(t)
	x.set(command.Standby, 1, 0)
	x.set(command.ReadWrite, 2, 0)
	for firstSent, want := range map[uint64]effect.Refusal{modeTimeMs - 1: effect.SessionExpired, modeTimeMs: 0} {
		put := putAtEpoch(0)
		put.Session = command.Session{Client: firstSent, Sequence: 1, FirstSent: firstSent}
		if out := x.do(put); out.Refusal != want || out.Applied != (want == 0) {
			t.Errorf("first sent %d ms before the promotion: %+v", modeTimeMs-firstSent, out)
		}
	}
}

// A snapshot and a restart read the stored state.
func TestTheModeIsStoredAndOutlastsSplitsAndRecoveries(t *testing.T) {
	x := newModeRig(t)
	x.set(command.Standby, 5, 0)
	want := x.State().Mode
	stored, err := parseState(x.State().encode())
	x.must(err)
	space, err := x.engine.CreateSpace()
	x.must(err)
	child, _, err := x.Inherit(x.engine.NewBatch(), space, nil)
	x.must(err)
	for what, s := range map[string]State{"stored": stored, "child": child, "recovered": stored.InGeneration(3)} {
		if s.Mode != want || want.Epoch != 5 {
			t.Errorf("%s: %+v, want %+v", what, s.Mode, want)
		}
	}
}
