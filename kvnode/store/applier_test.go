package store

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// commits counts the batches that reach an engine.
type commits struct {
	engine.Engine
	count int
}

func (c *commits) Commit(b engine.Batch, sync bool) error {
	c.count++
	return c.Engine.Commit(b, sync)
}

// waitedFor is a run of one entry of that size for which a client waits.
func waitedFor(h *replicaHandle, e *raftpb.Entry, responses *int) job {
	p := &fsm.Proposal{Done: func(*fsm.Proposal) { *responses++ }}
	return job{replica: h, run: shard.Apply{Run: fsm.Run{Entries: []*raftpb.Entry{e}, Bound: []fsm.Bound{{Index: e.GetIndex(), Proposals: []*fsm.Proposal{p}}}}}}
}

func putting(index uint64, bytes int) *raftpb.Entry {
	data := command.AppendHeader(nil, command.Header{Proposer: 5, First: index, Count: 1})
	return raftmsg.Entry{Index: index, Term: 1, Data: (&command.Command{
		Kind: command.Put, Key: []byte("n"), Value: make([]byte, bytes),
	}).AppendTo(data)}.Raft()
}

// The second batch fails. The clients of the first must not be answered twice.
func TestLargeRunsGetTheirOwnBatches(t *testing.T) {
	var faults []error
	e := mem.New(mem.Options{})
	counted := &commits{Engine: e}
	s := &Store{
		config:  Config{Engine: counted, TurnBytes: 1000, Fault: func(err error) { faults = append(faults, err) }},
		metrics: newMetrics(nil, func() float64 { return 0 }, func() float64 { return 0 }),
	}
	a := newApplier(s, newWorker(s, 0))
	defer a.close()
	h, responses := newMachine(t, e, 1), make([]int, 6)
	for i := range uint64(4) {
		a.jobs.post(waitedFor(h, putting(i+1, 400), &responses[i]))
	}
	a.jobs.post(waitedFor(h, putting(5, 1000), &responses[4]))
	a.runOnce()
	if counted.count != 3 || len(faults) > 0 {
		t.Fatalf("%d batches, faults: %v", counted.count, faults)
	}
	a.jobs.post(waitedFor(h, putting(6, 1000), &responses[5]))
	a.jobs.post(job{replica: h, run: shard.Apply{Run: fsm.Run{Entries: raftmsg.Entries{{Index: 7, Term: 1, Data: []byte{command.Format + 1, 0}}}.Raft()}}})
	a.runOnce()
	if len(faults) != 1 || !errors.Is(faults[0], command.ErrNewerFormat) {
		t.Errorf("faults: %v", faults)
	}
	for i, n := range responses {
		if n != 1 {
			t.Errorf("write %d was answered %d times", i, n)
		}
	}
}
