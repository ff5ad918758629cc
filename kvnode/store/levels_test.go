package store

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/kvnode/snapshot"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/fsm"
)

func raiseCommand() *command.Command {
	return &command.Command{Kind: command.RaiseLevel, Number: int64(level.Newest)}
}

// storedStates records the state of one replica after each commit.
type storedStates struct {
	engine.Engine
	view   engine.View
	states []fsm.State
}

func (s *storedStates) Commit(b engine.Batch, sync bool) error {
	if err := s.Engine.Commit(b, sync); err != nil {
		return err
	}
	state, _, err := fsm.Load(s.view)
	s.states = append(s.states, state)
	return err
}

func TestBoundaryStateIsStoredRegardlessOfBatching(t *testing.T) {
	const boundary, entries = 5, 9
	rapid.Check(t, func(rt *rapid.T) {
		e := mem.New(mem.Options{})
		h := newMachine(t, e, 1)
		stored := &storedStates{Engine: e, view: h.view}
		zero := func() float64 { return 0 }
		s := &Store{metrics: newMetrics(nil, zero, zero), config: Config{
			Engine: stored, TurnBytes: rapid.IntRange(1, 2000).Draw(rt, "batch bytes"), Fault: func(err error) { rt.Error(err) },
		}}
		a := newApplier(s, newWorker(s, 0))
		defer a.close()
		for index := uint64(1); index <= entries; index++ {
			entry := putting(index, 100)
			if index == boundary {
				entry.Data = raiseCommand().AppendTo(command.AppendHeader(nil, command.Header{Count: 1, Level: level.Newest, Boundary: true}))
			}
			a.enqueue(job{replica: h, run: shard.Apply{Run: fsm.Run{Entries: []*raftpb.Entry{entry}}}})
			if index == entries || rapid.Bool().Draw(rt, "cut") {
				a.runOnce()
			}
		}
		at := slices.IndexFunc(stored.states, func(s fsm.State) bool { return s.Level == level.Newest })
		if at < 0 || stored.states[at].Applied.Index != boundary || stored.states[at].Sequence != boundary-1 {
			rt.Fatalf("stored states: %+v", stored.states)
		}
	})
}

func TestACommandAboveTheShardsLevelIsRefusedWithBothLevels(t *testing.T) {
	h := &replicaHandle{shard: 7}
	h.level.raise(level.Newest - 1)
	d, want := h.checkLevel(raiseCommand()), fmt.Sprintf("level %d, and shard 7 is at level %d: %s", level.Newest, level.Newest-1, level.Remedy)
	if d.GetReason() != kvpb.Reason_REASON_UNIMPLEMENTED || !strings.HasSuffix(d.GetMessage(), want) {
		t.Errorf("below the newest level: %v", d)
	}
	h.level.raise(level.Newest)
	if d := h.checkLevel(raiseCommand()); d != nil {
		t.Errorf("at the newest level: %v", d)
	}
}

func TestASnapshotOfANewerLevelIsRefusedByItsHeader(t *testing.T) {
	s := &Store{config: Config{Store: 3}.withDefaults()}
	_, err := s.Receive(snapshot.Header{Level: level.Newest + 1})
	if err == nil || !strings.Contains(err.Error(), "store 3 is too old") {
		t.Errorf("got %v", err)
	}
}
