package store

import (
	"iter"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/kvnode/store/cuts"
	"github.com/miruvor/miruvor/kvnode/store/feed"
	"github.com/miruvor/miruvor/kvnode/store/upkeep"
	"github.com/miruvor/miruvor/kvnode/store/waits"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// The packages upkeep, feed, waits, cuts and watchdog cannot import package store. Each declares interfaces for what
// it needs from the store, and the files host_*.go implement them. This file has the code that several of those files
// share.

// services holds the state of the store's feature packages that all workers share.
type services struct {
	feed  *feed.Service
	waits *waits.Service
	cuts  *cuts.Service
}

func newServices(s *Store) services {
	c := &s.config
	return services{
		feed: feed.New(feed.Config{
			Store: c.Store, Workers: c.Workers, Elapsed: c.Raft.Elapsed, Metrics: c.Metrics,
			Retain: c.FeedRetain, Hold: c.FeedHold, ShardBytes: uint64(c.FeedShardBytes),
		}),
		waits: waits.New(waits.Config{Store: c.Store, Elapsed: c.Raft.Elapsed, MaxBytes: c.MaxInFlightBytes / 4}),
		cuts: cuts.New(cuts.Config{
			Store: c.Store, Elapsed: c.Raft.Elapsed, DiskLow: s.diskLow.Load, Log: s.log, Metrics: c.Metrics,
			MaxWait: c.CutWait, MaxPause: c.CutPause, PinLifetime: c.PinLifetime, TickEvery: c.TickEvery,
			LockWait: c.LockWait, MaxDrain: c.MaxDrain, SnapshotIdle: c.SnapshotIdle, SnapshotLifetime: c.SnapshotLifetime,
			DiskTight: func() bool { return s.diskTight.Load() || s.diskLow.Load() },
		}),
	}
}

// joinServices creates the worker's state in each feature package.
func (w *worker) joinServices() {
	s := w.store
	w.feed = s.services.feed.NewWorker(eachReplica(w, func(h *replicaHandle) *feed.Replica { return h.feed }))
	w.waits = s.services.waits.NewWorker()
	w.cuts = s.services.cuts.NewWorker(func(view engine.FixedView) { w.applier.jobs.post(job{task: dropPin{view}}) })
	w.upkeep = upkeep.NewRunner(upkeep.Config{
		Replicas: eachReplica(w, func(h *replicaHandle) *upkeep.Replica { return h.upkeep }),
		Workers:  s.config.Workers, Elapsed: s.config.Raft.Elapsed, TargetLevel: w.targetLevel, HasRouters: s.config.HasRouters,
		WantsMajority:  func() bool { return s.Durability.wantsMajority() },
		CountStepBytes: int64(s.config.CountStepBytes), Reclaimed: s.metrics.collections.reclaimed, Log: s.log,
	})
}

// eachReplica calls the given function for each replica that runs on the worker at the time of the iteration, and
// yields the results.
func eachReplica[T any](w *worker, part func(*replicaHandle) T) iter.Seq[T] {
	return func(yield func(T) bool) {
		for _, h := range w.byShard {
			if !yield(part(h)) {
				return
			}
		}
	}
}

// attachServices creates a new replica's state in each feature package.
func (w *worker) attachServices(h *replicaHandle) {
	host := &replicaHost{w, h}
	h.feed = w.feed.NewReplica(h.shard, h.row, host)
	h.waits = w.waits.NewReplica(h.shard, host)
	h.cuts = w.cuts.NewReplica(h.shard, h.row, host, host)
	h.upkeep = w.upkeep.NewReplica(h.shard, host, host, h.feed.NewTrim())
}

// replicaHost implements the Host interfaces of the feature packages for one replica. The interfaces document its
// methods, which only the worker may call.
type replicaHost struct {
	worker  *worker
	replica *replicaHandle
}

// runs reports whether rh.replica is still the worker's current replica of the shard. It returns false once that
// replica has been sealed, discarded or restarted.
func (rh *replicaHost) runs() bool { return rh.worker.replicas[rh.replica.shard] == rh.replica }

func (rh *replicaHost) Leads() bool { return rh.replica.raft.Leads() && rh.runs() }

func (rh *replicaHost) Serves() bool { return rh.Leads() && !rh.replica.belowFloor() }

func (rh *replicaHost) Now() uint64 { return rh.replica.raft.Now() }

func (rh *replicaHost) Level() level.Level { return rh.replica.level.load() }

func (rh *replicaHost) Propose(c command.Command, done func(*fsm.Proposal)) {
	rh.replica.propose(&fsm.Proposal{Command: c, Done: func(p *fsm.Proposal) {
		rh.worker.store.meter.addUpkeep(rh.replica, p)
		rh.worker.inbox.post(stepEnded{rh.replica, p, callback(func() { done(p) })})
	}})
	rh.worker.touch(rh.replica)
}

// CheckLeader returns an error unless this replica is a working leader. Followers must not serve watches or blocking
// commands. A follower may have applied writes that were never acknowledged, and a recovery may silently undo those
// (R22).
func (rh *replicaHost) CheckLeader() *kvpb.ErrorDetail {
	w, h := rh.worker, rh.replica
	if !rh.runs() {
		return w.store.noReplica(h.shard)
	}
	if h.end.Load() != nil { // If the shard has split, redirect the router to the children.
		return h.ended()
	}
	if d := h.raft.CheckLeading(); d != nil {
		return d
	}
	if w.departing {
		return w.store.shuttingDown(h.shard)
	}
	// Refuse if a quiesced leader has lost contact with its majority. It gets no ticks, so Raft would never make it
	// step down.
	if h.quiescence.quiesced && !w.hearsMajority(h) {
		return refused(kvpb.Reason_REASON_NOT_LEADER, h.shard, "store %v hears from no majority of shard %v", w.store.config.Store, h.shard)
	}
	return nil
}

func (w *worker) hearsMajority(h *replicaHandle) bool {
	voters, heard := h.raft.Configuration().Voters, 0
	for _, id := range voters {
		if store := ident.PeerID(id).Store(); store == w.store.config.Store || w.isLive(store) {
			heard++
		}
	}
	return 2*heard > len(voters)
}

// callback is an event that calls a function on the worker. It is dropped if the store stops first.
type callback func()

func (f callback) handle(*worker) { f() }

// requestHost implements the Request interfaces of the feature packages, such as feed.Request.
type requestHost struct{ request *Request }

func (q requestHost) Respond(response *kvpb.Response) { q.request.respond(response) }

func (q requestHost) Refuse(why *kvpb.ErrorDetail) { q.request.refuse(why) }

// WaitUntil returns the time at which the request must stop waiting, normally waitMs from now. The wait takes at most
// half of the time until the request's deadline, so that the response arrives in time.
func (q requestHost) WaitUntil(waitMs uint32) uint64 {
	now, deadline := q.request.store.config.Raft.Elapsed(), q.request.deadline
	if deadline == 0 {
		return now + uint64(waitMs)
	}
	return now + min(uint64(waitMs), (deadline-min(deadline, now))/2)
}

// leaveInFlight stops counting the request against MaxInFlightBytes, and returns the request's size. It is for
// watches and blocking commands, which have their own limits. They may wait for many seconds, and would otherwise
// keep other requests out.
func (r *Request) leaveInFlight() (bytes int64) {
	bytes, r.bytes = r.bytes, 0
	r.store.inFlight.Add(-bytes)
	r.leaveTenant()
	return bytes
}
