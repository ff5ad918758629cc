package store

import (
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// recordSuspension is a task that durably records that a replica is suspended because its data differs from the other
// replicas. Unreadable data needs no record, because the next read finds the damage again. The task runs on the
// applier, so that it cannot race with the replacement of the data.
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
	// unreadable is set if the copy is too damaged to read its applied index. The replica then rejoins as if it had
	// no data. It keeps the copy until it has a snapshot, and a recovery must not go on without this replica (R24).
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
