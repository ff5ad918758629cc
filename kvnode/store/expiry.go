package store

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/command"
)

// instant is by what a read judges expiry (R34): the time that its shard had
// come to before it looked, and the leader's when it was let go.
type instant struct{ shard, leader uint64 }

// undecided reports whether a record is past its expiry by the leader's clock
// but not by the shard's time. Nobody may be told that it is gone before all
// replicas are bound to say so.
func (at instant) undecided(r *shard.Record) bool {
	return r.Expired(at.leader) && !r.Expired(at.shard)
}

// instant is now. A read that waited for time to pass is judged by the time
// that it waited for: then nothing is undecided any more.
func (h *hosted) instant(before instant) instant {
	at := instant{shard: h.time.Load(), leader: before.leader}
	if at.leader == 0 {
		at.leader = max(at.shard, h.replica.Now())
	}
	return at
}

// publish tells what the replica's state has come to.
func (h *hosted) publish(s shard.State, nextDue uint64) {
	h.appliedIndex.Store(s.Applied.Index)
	h.time.Store(s.Time)
	h.nextDue.Store(nextDue)
	h.level.raise(s.Level)
}

// untimely stands for what was found by a read that met a record whose expiry is
// undecided.
var untimely = &kvpb.Response{}

// awaitTime has the shard's time come to the read's before it is looked at
// again.
func (r *Request) awaitTime() { r.store.workerOf(r.shard()).inbox.post(&overdue{r}) }

// overdue is a read that met a record whose expiry is undecided.
type overdue struct{ request *Request }

// happen proposes an entry for its time alone.
func (e *overdue) happen(w *worker) {
	r := e.request
	h := w.replicas[r.shard()]
	if h == nil || h != r.hosted {
		r.refuse(w.store.noReplica(r.shard()))
		return
	}
	r.proposal = shard.Proposal{Command: command.Command{Kind: command.Tick}, Done: timeCame, Owner: r}
	h.replica.Propose(&r.proposal)
	w.touch(h)
}

// abandon answers when the store stops.
func (e *overdue) abandon() { e.request.refuse(e.request.store.shuttingDown(e.request.shard())) }

func timeCame(p *shard.Proposal) {
	r := p.Owner.(*Request)
	if d := p.Failure; d != nil {
		// Whatever became of the entry, the read had no effect.
		no := refused(kvpb.Reason_REASON_NOT_LEADER, r.shard(), "%s", d.Message)
		no.Store, no.Term, no.Leader = d.Store, d.Term, d.Leader
		r.refuse(no)
		return
	}
	r.store.workerOf(r.shard()).inbox.post(&timely{r})
}

// timely is a read whose time has been applied: it may be served at once, and
// without a lease, since the entry was proposed after the read began.
type timely struct{ request *Request }

func (e *timely) happen(w *worker) {
	if h := w.replicas[e.request.shard()]; h == nil || h != e.request.hosted {
		e.request.refuse(w.store.noReplica(e.request.shard()))
		return
	}
	e.request.read.Lease = nil
	w.confirm(&e.request.read)
}

// abandon answers when the store stops.
func (e *timely) abandon() { e.request.refuse(e.request.store.shuttingDown(e.request.shard())) }

// read passes a read to its replica. A stale one is served from any replica
// whose state is young enough, else by the leader like any other.
func (w *worker) read(h *hosted, r *Request) {
	stale := r.stale()
	if stale == nil {
		h.replica.Read(&r.read)
		return
	}
	now, at := w.store.config.Raft.Clock(), h.time.Load()
	switch age := now - min(now, at); {
	case age <= uint64(stale.MaxAgeMs):
		r.at = instant{shard: at, leader: at}
		w.confirm(&r.read)
	case h.replica.Leads():
		h.replica.Read(&r.read)
	default:
		r.refuse(refused(kvpb.Reason_REASON_TOO_STALE, h.shard,
			"the state of store %v is %d ms old as far as it knows, and the read allows %d", w.store.config.Store, age, stale.MaxAgeMs))
	}
}

func (r *Request) stale() *kvpb.Stale {
	switch call := r.Call.Call.(type) {
	case *kvpb.Request_Get:
		return call.Get.Stale
	case *kvpb.Request_ScanPage:
		return call.ScanPage.Stale
	}
	return nil
}

// due reports whether the replica leads and has something to reap, or is at it.
func (w *worker) due(h *hosted) bool {
	return h.replica.Leads() && (h.reaping || h.nextDue.Load() <= h.replica.Now())
}

// reap has a leader remove what has expired, a bounded number of records at a time.
// While there are as many, the next follow at once: they may expire as fast as they
// are written. Otherwise they wait for a tick, so that each does not cost an entry.
func (w *worker) reap(h *hosted) {
	if h.reaping || !w.due(h) || w.departing || w.store.stalledTicks.Load() > 0 {
		return
	}
	h.reaping = true
	w.feed(job{hosted: h, task: findDue{h, h.replica.Now()}})
}

// findDue looks in the index of expiries.
type findDue struct {
	hosted *hosted
	now    uint64
}

func (j findDue) execute(a *applier) bool {
	c, err := j.hosted.machine.Due(j.now)
	if err != nil {
		a.store.fault("read the index of expiries", err)
		return false
	}
	j.hosted.nextDue.Store(j.hosted.machine.NextDue())
	a.worker.inbox.post(&due{j.hosted, c})
	return true
}

// due is what was found in the index, nil if nothing was.
type due struct {
	hosted  *hosted
	command *command.Command
}

func (e *due) happen(w *worker) {
	if e.hosted.reaping = e.command != nil; !e.hosted.reaping || w.replicas[e.hosted.shard] != e.hosted {
		return
	}
	many := len(e.command.Writes) == shard.MaxReap
	e.hosted.replica.Propose(&shard.Proposal{Command: *e.command, Done: func(p *shard.Proposal) {
		w.inbox.post(&reaped{e.hosted, many && p.Failure == nil})
	}})
	w.touch(e.hosted)
}

// reaped says that the removal was applied, or is not known to have been: the
// index tells what is left.
type reaped struct {
	hosted *hosted
	more   bool // there are probably more
}

func (e *reaped) happen(w *worker) {
	if e.hosted.reaping = false; e.more && w.replicas[e.hosted.shard] == e.hosted {
		w.reap(e.hosted)
	}
}
