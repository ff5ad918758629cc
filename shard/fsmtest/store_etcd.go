package fsmtest

import (
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// fireTimers precedes each request. Once the store has had an etcd, it reaps what is due, as a leader does, so that
// leases end and history is trimmed. Other tests count writes, and rely on expired keys being left alone.
func (s *Store) fireTimers(r *kvpb.Request) {
	s.hasEtcd = s.hasEtcd || r.GetGeneric().GetOp() == uint32(command.Etcd)
	if s.hasEtcd {
		s.shard.ReapUntil(s.nowMs())
	}
}

// ReapUntil reaps all that expires up to a time, each key at its own expiry. It stops early at keys that stay, as
// locked ones do.
func (s *Shard) ReapUntil(nowMs uint64) {
	for s.machine.NextDue() <= nowMs {
		atMs, before := max(s.machine.NextDue(), s.machine.State().Time), s.machine.State().Sequence
		due, err := s.machine.Due(atMs, 1)
		invariant.NoError(err, "search for expired keys")
		ticked := false
		for _, c := range due.Commands {
			s.Apply(c, atMs)
			ticked = c.Kind == command.Tick
		}
		if !ticked && s.machine.State().Sequence == before && s.machine.NextDue() <= atMs {
			return
		}
	}
}

// Recover starts the next generation, with all data.
func (s *Store) Recover() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shard.Recover()
}

// Recover starts the next generation, with all data.
func (s *Shard) Recover() {
	state := s.machine.State()
	s.machine = fsm.NewMachine(s.id, 0, s.view, state.InGeneration(state.Generation+1), fsm.Configuration{})
	invariant.NoError(s.machine.Load(), "load the shard")
}

// StartCold makes the next entry a cold start, as after a restart of all voters.
func (s *Store) StartCold() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shard.cold = true
}
