package store

import (
	"context"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// journalReader is the loop that sends entries from this store's journal to the stores that ask for them (R61).
//
// It answers even if this store's replica of the shard is sealed, damaged, gone, or in a later generation. That is
// safe, because the journal holds only committed entries. The receiver also checks that they continue its own state.
type journalReader struct {
	store    *Store
	requests mailbox[transport.Envelope]

	sentBytes, appliedEntries, catchUps prometheus.Counter
}

func newJournalReader(s *Store) *journalReader {
	counter := func(name, help string) prometheus.Counter {
		return promauto.With(s.config.Metrics).NewCounter(prometheus.CounterOpts{Namespace: "miruvor", Subsystem: "store", Name: name, Help: help})
	}
	return &journalReader{
		store: s, requests: newMailbox[transport.Envelope](),
		sentBytes:      counter("journal_sent_bytes_total", "Bytes of entries sent to replicas that lacked them in a recovery."),
		appliedEntries: counter("journal_applied_entries_total", "Entries that replicas of this store lacked in a recovery, and fetched from other stores."),
		catchUps:       counter("journal_catch_ups_total", "Replicas of this store that caught up in a recovery by such entries, without a snapshot."),
	}
}

// enqueue queues another store's request for journal entries, replacing any earlier request of the same replica. If
// the queue is full, the request is dropped, and its sender repeats it later.
func (r *journalReader) enqueue(m *transport.Envelope) {
	q := &r.requests
	q.mu.Lock()
	defer q.mu.Unlock()
	at := slices.IndexFunc(q.items, func(e transport.Envelope) bool { return e.Shard == m.Shard && e.From == m.From })
	if at >= 0 {
		q.items[at] = *m
	} else if len(q.items) < maxJournalRequests {
		q.items = append(q.items, *m)
	}
	q.signal.notify()
}

func (r *journalReader) run(ctx context.Context) {
	for r.requests.signal.wait(ctx) {
		r.runOnce()
	}
}

func (r *journalReader) runOnce() {
	for _, m := range r.requests.drain(nil) {
		r.answer(m)
	}
}

func (r *journalReader) answer(m transport.Envelope) {
	s, q := r.store, m.Journal
	after := raftlog.Position{Index: m.Message.Index, Term: m.Message.LogTerm}
	goal := raftlog.Position{Index: q.GoalIndex, Term: q.GoalTerm}
	x, err := fsm.ReadExcerpt(s.config.Engine, m.Shard, after, goal, excerptBatches*s.config.TurnBytes)
	// The other store keeps repeating its request, so warn only for its first few requests. Later requests have
	// OrSnapshot set, which means that a snapshot is acceptable too.
	if err != nil && !q.OrSnapshot {
		s.log.Warn("cannot read the journal; a replica may need a snapshot", "shard", m.Shard, "replica", m.From, "cause", err)
	}
	if len(x.Entries) == 0 {
		if q.OrSnapshot {
			m.Journal = nil
			s.Deliver([]transport.Envelope{m})
		}
		return
	}
	response := transport.Envelope{
		Shard: m.Shard, Generation: m.Generation, From: m.To, To: m.From,
		Journal: &peerpb.Journal{Time: x.Time, Voters: x.Voters},
		Message: raftmsg.Message{From: uint64(m.To), To: uint64(m.From), Index: x.After.Index, LogTerm: x.After.Term, Entries: x.Entries},
	}
	r.sentBytes.Add(float64(response.Message.Size()))
	s.config.Network.Send(m.From.Store(), []transport.Envelope{response})
}
