package fsm

import (
	"testing"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/internal/past"
)

const gatedPrefix = "{__ns:shop__}"

func (x *modeRig) gate(kind command.GateKind, epoch uint64) bool {
	x.t.Helper()
	g := command.Gate{Prefix: gatedPrefix, Kind: kind, Epoch: epoch}
	return x.do(command.Command{Kind: command.SetGate, Value: []byte(g.Encode())}).Applied
}

func (x *modeRig) wantGateOutcome(c command.Command, want effect.Refusal) {
	x.t.Helper()
	if got := x.do(c).Refusal; got != want {
		x.t.Errorf("kind %d with epoch %d has the refusal %d, want %d", c.Kind, c.WriterEpoch, got, want)
	}
}

func gatedPut(epoch, sequence uint64) command.Command {
	c := command.Command{Kind: command.Put, Key: []byte(gatedPrefix + "0:k"), WriterEpoch: epoch}
	if sequence != 0 {
		c.Session = command.Session{Client: 1, Sequence: sequence, FirstSent: modeTimeMs}
	}
	return c
}

func TestAGateRefusesEveryCommandOnItsKeys(t *testing.T) {
	x, put := newModeRig(t), gatedPut(0, 0)
	step := func(kind command.Kind) command.Command {
		c := command.Command{Kind: kind, Writes: []command.Command{put}, Number: 1, Step: &command.Step{}}
		c.Step.ID[0], c.Step.Limit = byte(kind), modeTimeMs+1000
		return c
	}
	x.gate(command.GateClosed, 1)
	for _, c := range []command.Command{
		put,
		{Kind: command.Batch, Writes: []command.Command{putAtEpoch(0), put}},
		{Kind: command.Txn, Writes: []command.Command{{Kind: command.Read, Key: put.Key}}, Number: 1},
		{Kind: command.DeleteRange, Key: []byte(gatedPrefix), Value: []byte("{__ns:shop__~"), Number: 1},
		step(command.TxnPrepare),
		step(command.TxnDecide),
	} {
		x.wantGateOutcome(c, effect.Gated)
	}
	all := command.Command{Kind: command.DeleteRange, Number: 1}
	x.wantGateOutcome(command.Command{Kind: command.Put, Key: []byte("{__ns:shop2__}0:k")}, 0)
	x.wantGateOutcome(all, 0)
	x.gate(command.GateLoading, 2)
	x.wantGateOutcome(all, effect.Gated)
}

func TestAGateFencesEarlierEpochsAlsoWhenItIsGone(t *testing.T) {
	x := newModeRig(t)
	x.gate(command.GateLoading, 5)
	x.wantGateOutcome(gatedPut(5, 0), 0)
	x.wantGateOutcome(gatedPut(4, 0), effect.StaleStandby)
	if x.gate(command.GateOpen, 4) || !x.gate(command.GateLoading, 5) || !x.gate(command.GateOpen, 6) || x.gate(command.GateLoading, 5) {
		t.Error("only a repetition and a higher epoch may be accepted")
	}
	x.wantGateOutcome(gatedPut(5, 0), effect.StaleStandby)
}

func TestAGateAnswersRetriesAndStoresNoRefusal(t *testing.T) {
	x := newModeRig(t)
	first := x.do(gatedPut(0, 1))
	x.gate(command.GateClosed, 1)
	for _, epoch := range []uint64{0, command.RecallEpoch} {
		if got := x.do(gatedPut(epoch, 1)); got.Version != first.Version {
			t.Errorf("the retry got %+v", got)
		}
	}
	x.wantGateOutcome(gatedPut(0, 2), effect.Gated)
	x.gate(command.GateOpen, 2)
	x.wantGateOutcome(gatedPut(command.RecallEpoch, 2), effect.NotRecalled)
	x.wantGateOutcome(gatedPut(0, 2), 0)
}

func TestAGateLastsUntilItsShardBecomesAStandby(t *testing.T) {
	x := newModeRig(t)
	x.set(command.ReadOnly, 1, 0)
	x.gate(command.GateMoved, 7)
	stored, err := parseState(x.state.encode())
	x.must(err)
	child, _, err := x.Inherit(x.engine.NewBatch(), x.Space(), nil)
	x.must(err)
	for what, s := range map[string]State{"stored": stored, "child": child, "recovered": stored.InGeneration(3)} {
		if s.Gates.First().Prefix != gatedPrefix || s.GateEpoch != 7 || s.Mode != x.state.Mode {
			t.Errorf("%s: %+v", what, s)
		}
	}
	x.set(command.Standby, 2, 0)
	x.wantGateOutcome(gatedPut(2, 0), 0)
}

// Replicas differ in which records they have flushed, and must still end the step at the same key.
func TestOnlyAJobsRangeDeletionEndsAfterAMegabyte(t *testing.T) {
	for unflushed := range 1 << 4 {
		for epoch, want := range []effect.Outcome{{Deleted: 4}, {Deleted: 2, ResumeKey: gatedPrefix + "c"}} {
			h := stepHarness(t)
			h.machine.state.Level = past.Spread
			var puts [2][]command.Command
			for i, name := range "abcd" {
				put := command.Command{Kind: command.Put, Key: []byte(gatedPrefix + string(name)), Value: make([]byte, maxDeletedBytes/2)}
				puts[unflushed>>i&1] = append(puts[unflushed>>i&1], put)
			}
			h.do(puts[0]...)
			h.commit()
			h.do(puts[1]...)
			if epoch != 0 {
				gate := command.Gate{Prefix: gatedPrefix, Kind: command.GateLoading, Epoch: 1}
				h.expect(0, command.Command{Kind: command.SetGate, Value: []byte(gate.Encode())})
			}
			step := command.Command{Kind: command.DeleteRange, Key: []byte(gatedPrefix), Value: []byte("{__ns:shop__~"), Number: 9, WriterEpoch: uint64(epoch)}
			if got := h.expect(0, step); got.Deleted != want.Deleted || got.ResumeKey != want.ResumeKey {
				t.Errorf("unflushed %04b, epoch %d: got %+v, want %d keys and the resume key %q", unflushed, epoch, got, want.Deleted, want.ResumeKey)
			}
		}
	}
}
