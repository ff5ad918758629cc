package shard

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// BenchmarkRound measures the whole way of an entry through a group of one:
// propose, keep, commit, apply. What is left out is the network and the engine.
func BenchmarkRound(b *testing.B) {
	for _, writes := range []int{1, 16} {
		b.Run(fmt.Sprintf("puts=%d", writes), func(b *testing.B) {
			r, m := ledAlone(b)
			proposals := make([]fsm.Proposal, writes)
			done := 0
			for i := range proposals {
				proposals[i] = fsm.Proposal{Done: func(*fsm.Proposal) { done++ }, Command: command.Command{
					Kind: command.Put, Key: fmt.Appendf(nil, "key-%012d", i), Value: make([]byte, 100),
				}}
			}
			var out Outbox
			b.ReportAllocs()
			for b.Loop() {
				done = 0
				for i := range proposals {
					r.Propose(&proposals[i])
				}
				for done < writes {
					turn(b, r, m, &out)
				}
				r.log.Compact(r.applied)
			}
		})
	}
}

// ledAlone is the leader of a group of one, and its machine.
func ledAlone(b *testing.B) (*Replica, *fsm.Machine) {
	id := ident.NewPeerID(1, 1, 1)
	conf := fsm.Configuration{ConfState: raftmsg.ConfState{Voters: []uint64{uint64(id)}}}
	at := raftlog.Position{Index: 1, Term: 1}
	log := raftlog.New(1, 1, id, at, conf.ConfState, 1)
	r, err := NewReplica(Identity{1, 1, id}, log, at, conf, 1, false, Config{Clock: func() uint64 { return 1 }})
	if err != nil {
		b.Fatal(err)
	}
	e := mem.New(mem.Options{})
	space, err := e.CreateSpace()
	if err != nil {
		b.Fatal(err)
	}
	view, err := e.View(space)
	if err != nil {
		b.Fatal(err)
	}
	m := fsm.NewMachine(1, id, view, fsm.State{Generation: 1, Applied: at}, conf)
	r.Campaign()
	var out Outbox
	for r.applied == at.Index {
		turn(b, r, m, &out)
	}
	return r, m
}

// nowhere is a batch that forgets.
type nowhere struct{ engine.Batch }

func (nowhere) Journal(engine.JournalKey, [][]byte) {}
func (nowhere) Put(engine.Space, []byte, []byte)    {}
func (nowhere) Delete(engine.Space, []byte)         {}

// turn does what a worker, its files and its applier do.
func turn(b *testing.B, r *Replica, m *fsm.Machine, out *Outbox) {
	r.Ready(out)
	for _, v := range out.Votes {
		r.VoteRecorded(v.HardState, out)
	}
	for _, reply := range out.Replies {
		r.Persisted(reply, out)
	}
	for i := range out.Applies {
		run := &out.Applies[i]
		if err := m.Apply(&run.Run); err != nil {
			b.Fatal(err)
		}
		if err := m.Flush(nowhere{}); err != nil {
			b.Fatal(err)
		}
		m.Committed()
		r.Applied(run, m.State().Applied)
		for _, bound := range run.Bound {
			for _, p := range bound.Proposals {
				p.Done(p)
			}
		}
	}
	out.Reset()
}
