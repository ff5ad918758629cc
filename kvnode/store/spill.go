package store

import (
	"errors"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/spill"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// replicaSpill keeps one replica's spilled entries on disk. It implements shard.Spill. The worker calls its methods,
// which only queue the I/O for the spiller goroutine.
type replicaSpill struct {
	spiller *spiller
	replica *replicaHandle
	log     *spill.Log // owned by the spiller
	// failed says that spilled entries were lost since the last call of reviewSpills.
	failed atomic.Bool
	// trimmed is the log index that was last passed to Trim. The worker owns it.
	trimmed uint64
}

var errSpillBacklog = errors.New("the data disk takes them more slowly than they leave memory")

// attachSpill lets a new replica spill its entries to disk, if Config.SpillDir is set.
func (w *worker) attachSpill(h *replicaHandle) {
	if w.store.config.SpillDir == "" {
		return
	}
	p := w.store.spiller
	h.spill = &replicaSpill{spiller: p, replica: h, log: p.dir.NewLog("shard-" + h.shard.String())}
	h.raft.Spilling().Use(h.spill)
}

// Append queues entries that have left memory, to be written to disk. It drops them if too many bytes are queued
// already.
func (s *replicaSpill) Append(entries raftlog.Slice) {
	p, bytes := s.spiller, int64(entries.Bytes())
	if queued := p.queuedBytes.Load(); queued > 0 && queued+bytes > p.store.config.ReservedLogBytes {
		s.noteError(errSpillBacklog)
		return
	}
	p.queuedBytes.Add(bytes)
	p.jobs.post(func() {
		s.noteError(s.log.Append(entries))
		p.queuedBytes.Add(-bytes)
	})
}

// Trim queues the removal of the spilled entries up to the given index.
func (s *replicaSpill) Trim(index uint64) {
	if index == s.trimmed {
		return
	}
	s.trimmed = index
	s.spiller.jobs.post(func() { s.noteError(s.log.Trim(index)) })
}

// Read queues a read of the spilled entries after the given index, for a follower that lags.
func (s *replicaSpill) Read(to ident.PeerID, after uint64) {
	p := s.spiller
	p.jobs.post(func() { p.reads = append(p.reads, &spillRead{from: s, to: to, after: after}) })
}

func (s *replicaSpill) noteError(err error) {
	if err == nil || s.failed.Swap(true) {
		return
	}
	s.spiller.failures.Inc()
	s.spiller.store.log.Warn("cannot keep Raft entries on disk; a replica that lags may need a snapshot", "shard", s.replica.shard, "cause", err)
}

// reviewSpills frees the spilled entries that are not needed, or not worth their space.
func (w *worker) reviewSpills() {
	if w.store.config.SpillDir == "" || w.ticks%spillReviewTicks != 0 {
		return
	}
	for _, h := range w.byShard {
		failed := h.spill.failed.Swap(false)
		switch {
		case w.store.diskLow.Load():
			h.raft.Spilling().Abandon()
		// If a follower is catching up, free only the spilled entries that are no longer needed. Keep spilling even
		// after an I/O error, because the follower will need the next entries.
		case h.raft.CatchUps().FeedsFollower():
			h.raft.Spilling().Trim()
		case failed || h.spillExceedsShard():
			h.raft.Spilling().Abandon()
		default:
			h.raft.Spilling().Trim()
		}
	}
}

// spillExceedsShard reports whether a snapshot would be cheaper than the spilled entries.
func (h *replicaHandle) spillExceedsShard() bool {
	return uint64(h.spill.log.Bytes()) > max(minSpillLimitBytes, spillLimitPerShardByte*h.reportedBytes.Load())
}
