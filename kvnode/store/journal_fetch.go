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
//	addRequest      the request for a snapshot says which entries would do instead
//	journalReader   the other store answers with the next batch of these entries
//	receive         the worker checks that they continue the sealed state, and makes the replica busy
//	excerptApply    the applier applies and syncs them; the worker asks for more, or starts the replica
//
// Invariants:
//
//   - The replica stays sealed, and its state stays a prefix of the history that leads to the base. So a crash or a
//     further recovery may follow any batch, and nothing is ever undone.
//   - Entries are applied only while the replica is busy (see lifecycle.busy) and receives no snapshot. A busy
//     replica accepts no further seal. So the state that a replica reports for a seal is final until that recovery
//     has chosen its base (R19).
//   - No failure here loses data, because the replica falls back to a snapshot.
type workerJournal struct {
	feature
	queuedBytes int // bytes of fetched entries that are queued for the applier
}

// wantsEntries reports whether log entries could bring the replica to the position at which its next generation
// starts. Entries cannot help if the disk has lost synced data, because the replica's state may then match no prefix
// of the log.
func (x *snapshotRequest) wantsEntries() bool {
	d := x.sealed
	return !x.entriesFailed && d.damage.GetSuspect() == "" &&
		0 < d.state.Applied.Index && d.state.Applied.Index < x.promised.Formation.BaseIndex
}

// endsParent reports whether this request fetches the last entries of a split's parent shard, up to the split.
func (x *snapshotRequest) endsParent() bool { return x.promised.Id != x.sealed.row.Shard.Id }

// addRequest extends a request for a snapshot, so that it asks for log entries instead. A store of an earlier release
// ignores the extension and sends the snapshot.
func (x *snapshotRequest) addRequest(m *transport.Envelope) {
	at, f := x.sealed.state.Applied, x.promised.Formation
	m.Message.Index, m.Message.LogTerm = at.Index, at.Term
	m.Journal = &peerpb.Journal{GoalIndex: f.BaseIndex, GoalTerm: f.BaseTerm, OrSnapshot: x.ticks > journalOnlyTicks}
}

// fetchEnd helps the parent replica of a split that can no longer get its last entries through Raft. The replica
// is sealed and fetches them from another store's journal, so that its children can start on their local copies
// (S17). The caller holds s.mu.
func (s *Store) fetchEnd(parent *lifecycle, child *metapb.Shard) {
	switch h, d := parent.running, parent.sealed; {
	case parent.busy():
	// The replica is waiting to rejoin with a new ID, which is impossible once the shard has split.
	case h != nil && h.end.Load() == nil && h.status.Load().rejoinReason != "":
		s.seal(parent, h.row, h.row.Generation, h.row.GetSeal().GetAttempt())
	case d != nil && d.conf.End == nil && parent.request == nil:
		s.setRequest(parent, newSnapshotRequest(d, child))
	}
}

// tick keeps the journal of earlier boots while a shard of this store may be waiting for its recovery.
func (wj *workerJournal) tick() {
	s := wj.store
	if wj.worker.index != 0 || wj.worker.ticks%holdJournalEveryTicks != 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.replicas {
		if l.sealed != nil || l.running != nil && l.running.status.Load().rejoinReason != "" {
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

// excerptApply applies entries from another store's journal to a sealed replica. It passes from the worker to the
// applier and back.
type excerptApply struct {
	request *snapshotRequest
	source  ident.PeerID
	excerpt fsm.Excerpt
	bytes   int

	// next is the replica's state after the entries that were applied. The field refusal says why the remaining
	// entries were not applied.
	next    sealedReplica
	refusal error
}

var errEndInExcerpt = errors.New("they end the shard in a split, which its recovery has canceled")

func (t *excerptApply) execute(a *applier) bool {
	err := t.apply(a)
	if err == nil { // the state is reported only once it is durable (S3)
		err = a.commit(true, func(engine.Batch) error { return nil })
	}
	if err != nil {
		a.store.fault("apply the entries that a replica lacks", err)
		return false
	}
	a.worker.inbox.post(t)
	return true
}

// apply returns an error only if the store must stop. If the entries are merely unusable, it sets t.refusal.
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
		// Collect more entries before committing, unless this entry or the next needs a commit of its own (see
		// fsm.IsBoundary, L5).
		if i+1 < len(entries) && !run.Full && !run.Boundary() && !fsm.IsBoundary(&entries[i+1]) {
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
	a.store.journal.appliedEntries.Add(float64(m.State().Applied.Index - t.next.state.Applied.Index))
	t.next.state, t.next.conf = m.State(), m.Configuration()
	return nil
}

func (t *excerptApply) handle(w *worker) {
	s, d, promised := w.store, t.next, t.request.promised
	w.journal.queuedBytes -= t.bytes
	reached := d.state.Applied == basePosition(promised.Formation)
	log := s.log.With("shard", d.shard(), "from", t.source.Store(), "applied", d.state.Applied.Index)
	if t.refusal != nil {
		log.Warn("cannot use the entries of another store; requesting a snapshot", "cause", t.refusal)
	} else if reached {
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
			l.request.send(w, t.source)
		case !t.request.endsParent() && !s.stopping:
			s.adopt(l, promised)
		}
	})
	s.changed()
}
