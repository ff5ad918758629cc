package fsm

import (
	"strconv"
	"testing"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/keys"
)

func (x *modeRig) freeze(id uint64, key string, step command.FreezeStep) (inForce bool) {
	return x.do(command.Command{Kind: command.SetFreeze, Key: []byte(key), Number: int64(step), FreezeID: id}).Applied
}

// restartAfter replaces the machine by one that has only the stored state, and lets time pass.
func (x *modeRig) restartAfter(ms uint64) {
	stored, _, err := x.view.Get(keys.State)
	x.must(err)
	s, err := parseState(stored)
	x.must(err)
	s.Time += ms
	x.Machine = NewMachine(x.shard, x.peer, x.view, s, x.conf)
}

func TestAFreezeAndItsPartOutlastARestart(t *testing.T) {
	x, key := newModeRig(t), []byte("k")
	x.do(command.Command{Kind: command.Put, Key: key, Value: []byte("41"), Expiry: command.Expiry{Lifetime: command.For, Ms: 100}})
	x.freeze(1, "k", command.BeginFreeze)
	x.restartAfter(1000)
	retried := command.Command{Kind: command.Delete, Key: key, Session: command.Session{Client: 1, Sequence: 1, FirstSent: modeTimeMs}}
	x.wantGateOutcome(retried, effect.Frozen)

	attempt := command.Attempt{ID: command.TxnID{1}, Limit: modeTimeMs + 5000}
	increment := []command.Command{{Kind: command.Increment, Key: key, Number: 1}}
	x.do(command.Command{Kind: command.TxnPrepare, FreezeID: 1, Step: &command.Step{Attempt: attempt}, Number: 1, Writes: increment})
	x.freeze(1, "k", command.EndFreeze)
	x.restartAfter(1000)
	if got := x.do(command.Command{Kind: command.TxnFinish, Step: &command.Step{Attempt: attempt, Commit: true}}); got.Writes[0].Sum != 42 {
		t.Errorf("the part gives %+v", got.Writes[0])
	}
	if got := x.do(retried); got.Refusal != 0 || got.Existed {
		t.Errorf("the retry gets %+v", got)
	}
}

func TestAShardHasFewFreezesAndPassesNoneOn(t *testing.T) {
	x := newModeRig(t)
	for n := range uint64(maxFreezes + 1) {
		if began := x.freeze(n+1, "__ns:n"+strconv.FormatUint(n, 10)+"__:0:k", command.BeginFreeze); began != (n < maxFreezes) {
			t.Fatalf("freeze %d: %v", n, began)
		}
	}
	child, _, err := x.Inherit(x.engine.NewBatch(), x.Space(), nil)
	x.must(err)
	if child.Freezes != "" || x.state.InGeneration(2).Freezes != "" {
		t.Error("a freeze has outlasted a split or a recovery")
	}
}
