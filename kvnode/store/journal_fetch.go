package store

import (
	"errors"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// workerJournal brings sealed replicas up to the base of their next generation, with entries from the journals of
// other stores (R61). After a power failure a member lacks only the last few entries. Fetching them is much cheaper
// than a snapshot, which takes time and disk space for all the data.
//
//	addRequest      the replica asks another store for the missing entries
//	journalReader   the other store answers with the next batch of these entries
//	receive         the worker checks that they continue the replica's state
//	excerptApply    the applier applies and syncs them; the worker asks for more, or starts the replica
//
// Invariants:
//
//   - The replica stays sealed, and applies only entries that lead to the base. So nothing ever has to be undone,
//     even if a crash or another recovery interrupts the fetch.
//   - Once a replica has reported its state to a recovery, the state stays fixed until that recovery has chosen its
//     base (R19). To ensure that, entries are applied only in phaseSealing, during which no other recovery can seal
//     the replica.
//   - No entries are applied while a snapshot is arriving.
//   - A failed fetch loses no data, because the replica falls back to a snapshot.
type workerJournal struct {
	feature
	queuedBytes int // bytes of fetched entries that are queued for the applier
}

// wantsEntries reports whether the sealed replica should catch up with log entries rather than a snapshot. If this
// store's disk may have lost synced data, only a snapshot will do. The replica could then lack old writes, which
// newer entries would not restore.
func (x *snapshotRequest) wantsEntries() bool {
	d := x.sealed
	return !x.entriesFailed && d.damage.GetSuspect() == "" &&
		0 < d.state.Applied.Index && d.state.Applied.Index < x.promised.Formation.BaseIndex
}

// endsParent reports whether this request fetches the last log entries of a split's parent shard, in order to
// complete the split. In that case x.sealed is the parent's replica, and x.promised is one of the child shards.
func (x *snapshotRequest) endsParent() bool { return x.promised.Id != x.sealed.row.Shard.Id }

// addRequest extends the snapshot request m, so that it asks for just the missing log entries. A store of an earlier
// release ignores the added fields, and sends the snapshot.
func (x *snapshotRequest) addRequest(m *transport.Envelope) {
	at, f := x.sealed.state.Applied, x.promised.Formation
	m.Message.Index, m.Message.LogTerm = at.Index, at.Term
	m.Journal = &peerpb.Journal{GoalIndex: f.BaseIndex, GoalTerm: f.BaseTerm, OrSnapshot: x.ticks > journalOnlyTicks}
}

// fetchEnd lets this store finish a split when its replica of the parent shard can no longer get the last entries
// through Raft. It seals that replica, which then fetches the entries from another store's journal. The child shards
// can thus start from the data that was already copied for them on this store (S17). The caller holds s.mu.
func (s *Store) fetchEnd(parent *lifecycle, child *metapb.Shard) {
	switch h, d := parent.running, parent.sealed; {
	case parent.busy():
	// If the parent replica is waiting to rejoin its group with a new ID, seal it. The rejoin can never succeed,
	// because a shard that has split admits no new members.
	case h != nil && h.end.Load() == nil && h.status.Load().rejoinReason != "":
		s.seal(parent, h.row, h.row.Generation, h.row.GetSeal().GetAttempt())
	case d != nil && d.conf.End == nil && parent.request == nil:
		s.setRequest(parent, newSnapshotRequest(d, child))
	}
}

// tick prevents the engine from deleting the journal of earlier boots while a recovery may need it. That is the case
// while any replica on this store is sealed or waits to rejoin its group.
func (wj *workerJournal) tick() {
	s := wj.store
	if wj.worker.index != 0 || wj.worker.ticks%holdJournalEveryTicks != 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.replicas {
		if l.sealed != nil || (l.running != nil && l.running.status.Load().rejoinReason != "") {
			s.config.Engine.HoldJournal()
			return
		}
	}
}

// receive handles a request for journal entries, or a response with such entries. Dropping either message is safe,
// because the requester asks again.
func (wj *workerJournal) receive(m *transport.Envelope) {
	s := wj.store
	if m.Want {
		s.journal.enqueue(m)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.lifecycleOf(m.Shard)
	x := l.request
	if x == nil || l.phase != phaseSealed || l.incoming != nil || s.stopping || wj.queuedBytes >= maxQueuedExcerptBytes {
		return
	}
	if !x.wantsEntries() || m.Generation != x.promised.Generation || m.Message.Index != x.sealed.state.Applied.Index {
		return
	}
	t := &excerptApply{request: x, source: m.From, bytes: m.Message.Size(), next: *x.sealed, excerpt: fsm.Excerpt{
		After: raftlog.Position{Index: m.Message.Index, Term: m.Message.LogTerm},
		Time:  m.Journal.Time, Voters: m.Journal.Voters, Entries: m.Message.Entries,
	}}
	wj.queuedBytes += t.bytes
	s.become(l, phaseSealing)
	wj.worker.applier.jobs.post(job{task: t})
}

// excerptApply applies entries from another store's journal, or from its own [logTail], to a sealed replica. It passes
// from the worker to the applier and back.
type excerptApply struct {
	request *snapshotRequest
	source  ident.PeerID
	excerpt fsm.Excerpt
	bytes   int

	// next is the replica's state after applying the fetched entries. If not all of them could be applied, "refusal"
	// says why.
	next    sealedReplica
	refusal error
}

var errEndInExcerpt = errors.New("they end the shard in a split, which its recovery has canceled")

func (t *excerptApply) execute(a *applier) bool {
	err := t.apply(a)
	// Sync by committing an empty batch, because the new state may be reported only once it is durable (S3).
	if err == nil {
		err = a.commit(true, func(engine.Batch) error { return nil })
	}
	if err != nil {
		a.store.fault("apply the entries that a replica lacks", err)
		return false
	}
	a.worker.inbox.post(t)
	return true
}

// apply applies the fetched entries to the sealed replica. It returns an error only if the store must stop. If the
// entries are merely unusable, it sets t.refusal.
func (t *excerptApply) apply(a *applier) error {
	d, space := &t.next, engine.Space(t.next.row.Space)
	state, conf, refusal := t.excerpt.Join(d.state, d.conf, basePosition(t.request.promised.Formation))
	if refusal != nil {
		t.refusal = refusal
		return nil
	}
	if state.Generation != d.state.Generation {
		if err := a.commit(false, func(b engine.Batch) error { return fsm.Bootstrap(b, space, state, conf) }); err != nil {
			return err
		}
		d.state, d.conf = state, conf
	}
	view, err := a.store.config.Engine.View(space)
	if err != nil {
		return err
	}
	// The state machine gets replica ID zero, so that no membership change among the entries can remove this replica.
	m := fsm.NewMachine(d.shard(), 0, view, state, conf)
	defer m.Close()
	entries := t.excerpt.Entries
	for i := range entries {
		a.step.Advance()
		run := fsm.Run{Entries: entries[i : i+1], Newest: a.store.config.Raft.Newest}
		t.refusal = m.Apply(&run)
		if m.Configuration().End != nil && !t.request.endsParent() {
			t.refusal = errEndInExcerpt
		}
		if t.refusal != nil {
			return nil
		}
		// Keep adding entries to the engine batch, unless it must be committed now. A commit is due at the last
		// entry, or when the batch is full. It is also due before and after a boundary entry, such as a change of the
		// feature level. Such an entry needs a batch of its own (L5).
		if i+1 < len(entries) && !run.Full && !run.Boundary() && !fsm.IsBoundary(entries[i+1]) {
			continue
		}
		if err := t.commit(a, m); err != nil {
			return err
		}
	}
	return nil
}

func (t *excerptApply) commit(a *applier, m *fsm.Machine) error {
	if err := a.flush(m); err != nil {
		return err
	}
	if err := a.commitBatch(); err != nil {
		return err
	}
	m.Committed()
	if t.source.Store() != a.store.config.Store {
		a.store.journal.appliedEntries.Add(float64(m.State().Applied.Index - t.next.state.Applied.Index))
	}
	t.next.state, t.next.conf = m.State(), m.Configuration()
	return nil
}

func (t *excerptApply) handle(w *worker) {
	s, d, promised := w.store, t.next, t.request.promised
	w.journal.queuedBytes -= t.bytes
	reached := d.state.Applied == basePosition(promised.Formation)
	log := s.log.With("shard", d.shard(), "from", t.source.Store(), "applied", d.state.Applied.Index)
	ownTail := t.source.Store() == s.config.Store
	d.setTail(d.tail)
	switch {
	case t.refusal != nil && ownTail:
		log.Warn("cannot apply the tail of the log", "cause", t.refusal)
		d.tail = logTail{} // The placement driver then stops waiting for it.
	case t.refusal != nil:
		log.Warn("cannot use the entries of another store; requesting a snapshot", "cause", t.refusal)
	case ownTail:
		log.Info("a sealed replica has applied the tail of its log")
	case reached:
		log.Info("a sealed replica has caught up from the journal")
		s.journal.catchUps.Inc()
	}
	d.caughtUp = reached
	s.update(d.shard(), func(l *lifecycle) {
		l.sealed = &d
		s.become(l, phaseSealed)
		s.setRequest(l, nil)
		switch {
		case !reached:
			s.setRequest(l, &snapshotRequest{sealed: &d, promised: promised, ticks: 1, entriesFailed: t.refusal != nil})
			if !ownTail {
				l.request.send(w, t.source)
			}
		case !t.request.endsParent() && !s.stopping:
			s.adopt(l, promised)
		}
	})
	s.changed()
}
