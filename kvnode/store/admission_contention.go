package store

import (
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/command"
)

func (a *workerAdmission) isContended() bool { return a.worker.ticks < a.contendedUntil }

// noteTenant detects contention.
func (a *workerAdmission) noteTenant(t work.Tenant) {
	if t != a.latest && a.hasLatest {
		a.contendedUntil = a.worker.ticks + contendedTicks
	}
	a.latest, a.hasLatest = t, true
}

// noteNamespace is for work that shows no user. It may be that of the latest one.
func (a *workerAdmission) noteNamespace(sum uint32) {
	if sum != a.latest.Namespace || !a.hasLatest {
		a.noteTenant(work.Tenant{Namespace: sum})
	}
}

// noteFollowed looks at one command of a follower now and then, because the tenants of other leaders share the applier too.
func (a *workerAdmission) noteFollowed(h *replicaHandle, run *shard.Apply) {
	if a.worker.ticks < h.admission.sampleTick || h.raft.Leads() || len(run.Entries) == 0 || len(a.flows.all) == 0 {
		return
	}
	h.admission.sampleTick = a.worker.ticks + sampleTicks
	if key := sampleKeyOf(run); len(key) > 0 {
		a.noteNamespace(work.TenantOf(key, 0).Namespace)
	}
}

// sampleKeyOf returns a key of the run's first command, if a client has sent that.
func sampleKeyOf(run *shard.Apply) []byte {
	_, d, err := command.Decode(run.Entries[0].Data)
	if err != nil {
		return nil
	}
	d.Buffers = command.BorrowBuffers()
	defer d.Buffers.Release()
	var c command.Command
	if !d.Next(&c) || c.Session.Client == 0 {
		return nil
	}
	return subjectOf(&c)
}
