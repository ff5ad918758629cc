package store

import (
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// recordSuspension is a task that saves a replica's suspension on disk, so that the suspension survives a restart.
// Only data that differs from the other replicas needs this record. Unreadable data is simply detected again by the
// next read. The task runs on the applier, so it cannot race with the replacement of the data.
type recordSuspension struct {
	replica *replicaHandle
	suspension
}

func (t recordSuspension) execute(a *applier) bool {
	if t.replica.machine.Space() != t.space {
		return true
	}
	err := a.commit(true, func(b engine.Batch) error {
		localspace.PutSuspension(b, t.replica.shard, &localpb.Suspension{Space: uint32(t.space), Reason: t.reason, Rebuild: t.rebuild})
		return nil
	})
	if err != nil {
		a.store.fault("record the suspension of a replica", err)
	}
	return err == nil
}

// resumeSuspensions loads the stored records of the replicas whose data is not trusted. It must run before the
// replicas start.
func (s *Store) resumeSuspensions() error {
	records, err := s.config.Local.Suspensions()
	if err != nil {
		return err
	}
	for id, record := range records {
		s.assignWorker(&metapb.Shard{Id: uint64(id)})
		s.workerOf(id).repairs.byShard[id] = &repair{suspension: suspension{
			space: engine.Space(record.Space), reason: record.Reason, differs: true, rebuild: record.Rebuild,
		}}
	}
	return nil
}

// resumedState is the applied state that a replica has when the store starts.
type resumedState struct {
	fsm.State
	conf fsm.Configuration
	// unreadable is the error if corruption hides even the replica's applied index. The replica then rejoins as if it
	// were empty, but keeps the corrupt data until a snapshot arrives. Meanwhile, a recovery of the shard needs an
	// administrator, because this replica may have lost writes (R24).
	unreadable error
}

func (wr *workerRepairs) resumeState(row *localpb.Replica, view engine.View, k replicaRecords) (resumedState, error) {
	state, conf, err := fsm.Load(view)
	if !errors.Is(err, engine.ErrDamaged) {
		return resumedState{State: state, conf: conf}, err
	}
	id := ident.ShardID(row.Shard.Id)
	err = fmt.Errorf("its applied state is unreadable: %w", err)
	k.damages[id] = &localpb.Damage{PowerLost: k.damages[id].GetPowerLost(), Suspect: err.Error()}
	wr.byShard[id] = &repair{suspension: suspension{space: view.Space(), reason: err.Error(), rebuild: true}}
	wr.store.metrics.repairs.suspended.Inc()
	return resumedState{State: fsm.State{Generation: row.Shard.Generation}, unreadable: err}, nil
}
