package store

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// logs holds a worker's segment files and the writes pending for them.
type logs struct {
	writer *segment.Writer
	// stuck is set while the segment files are too full to take pending writes. The worker's replicas are paused
	// meanwhile.
	stuck bool
	// admitted counts the bytes that this turn has accepted for writing to the log.
	admitted int64
	// slackBytes is how much the worker's Raft logs can still grow before they may exceed their memory limit. While
	// it is positive, a turn skips compaction, which would visit every replica.
	slackBytes int
	// overLimit makes the worker refuse new entries. It is set while the Raft logs use too much memory because their
	// compaction is waiting for a sync of the applied state.
	overLimit bool
	// disk is set if the Raft log is on disk rather than in memory. Writes to the log then count as persisted only
	// once they are synced. "syncing" is set while such a sync runs, and afterSync holds the events that wait for the
	// next one.
	disk      bool
	syncing   bool
	afterSync []event
	// tombstones are log records that mark the logs of discarded replicas as deleted. They wait here until the
	// segment files have room.
	tombstones []raftlog.Frame
	// lowRoomTicks counts the ticks for which the free space in the segment files has been below minRoomBytes.
	lowRoomTicks int
	// If segment files disappear, the worker writes the Raft logs from memory to new files. "rewriting" is true until
	// that is done, and rewritingTicks counts the ticks meanwhile.
	rewriting      bool
	rewritingTicks int
	errors         logErrors
}

func (l *logs) write(frames []raftlog.Frame) error {
	if len(frames) == 0 {
		return nil
	}
	for i := range frames {
		l.slackBytes -= frames[i].Bytes()
	}
	return l.writer.Write(frames)
}

// admit reports whether the log can take new entries, and if so counts their bytes. It refuses once the log files
// have less than minRoomBytes free. That margin is for entries that were accepted earlier, but are not written yet.
func (l *logs) admit(bytes int) bool {
	if l.overLimit || l.writer.Room()-l.admitted < minRoomBytes {
		return false
	}
	l.admitted += int64(bytes)
	return true
}

// admitReserved reports whether the log has room for a request that ends a transaction, and if so counts its bytes.
// Ordinary requests must leave minRoomBytes free, but this request may use half of that reserve. So transactions can
// release their locks even when the log is full (X8).
func (l *logs) admitReserved(bytes int) bool {
	if l.writer.Room()-l.admitted-int64(bytes) < minRoomBytes/2 {
		return false
	}
	l.admitted += int64(bytes)
	return true
}

func (l *logs) close() {
	if l.writer != nil {
		l.writer.Close()
	}
}

// maintainLogs bounds the size of the Raft logs. It compacts the largest logs in memory. It also copies the logs that
// are still in the oldest segment file to a newer file, so that the oldest file can be removed.
func (w *worker) maintainLogs() {
	w.compact()
	w.writeTombstones()
	w.freeOldest()
	span, changed, err := w.logs.writer.PrepareRotation()
	w.logs.errors.set(addFile, err)
	w.noteMissingFiles()
	if changed {
		w.whenPersisted(spanWritten{span})
	}
}

// images returns the whole log of each replica, to be written to new segments at startup. It first compacts the logs
// to fit this worker's share of memory. They may exceed that share if the previous boot had fewer workers or more
// memory for logs.
func (w *worker) images() []raftlog.Frame {
	w.compactLargest(w.logBytes(), w.logBudget(), (*shard.Replica).Compact)
	images := make([]raftlog.Frame, len(w.byShard))
	for i, h := range w.byShard {
		images[i] = h.raft.Image()
	}
	return images
}

// logBudget is the memory for this worker's Raft logs: an equal share of Config.RetainBytes.
func (w *worker) logBudget() int { return int(w.store.config.RetainBytes) / len(w.store.workers) }

func (w *worker) logBytes() int {
	total := 0
	for _, h := range w.byShard {
		total += h.raft.LogBytes()
	}
	return total
}

// compact drops old entries from memory once the Raft logs exceed the worker's share of RetainBytes.
//
// A follower that is receiving a snapshot will need the entries after that snapshot. If they cannot be spilled, they
// stay in memory, and the limit rises by the worker's share of ReservedLogBytes. Above the raised limit they are
// dropped too, and the follower needs another snapshot (R26).
func (w *worker) compact() {
	if w.logs.slackBytes > 0 {
		return
	}
	share := w.logBudget()
	reserved := int(w.store.config.ReservedLogBytes) / len(w.store.workers)
	total := w.compactLargest(w.logBytes(), share, w.compactMatched)
	total = w.compactLargest(total, share, (*shard.Replica).Compact)
	limit := share
	if w.hasReservedLog() {
		limit += reserved
		total = w.compactLargest(total, limit, (*shard.Replica).CompactUnreserved)
	}
	// Refuse new entries if the logs are still far above the limit, and a sync would help. A sync allows applied
	// entries to be compacted (R28).
	//
	// If a sync would not help, keep accepting entries. The logs may be full of uncommitted entries, which can commit
	// only after further appends.
	w.logs.overLimit = total > limit+max(share/4, minRoomBytes) &&
		slices.ContainsFunc(w.byShard, func(h *replicaHandle) bool { return h.raft.AwaitsSync() })
	w.logs.slackBytes = share - total
	if total > limit {
		w.store.syncIfCompactable(w.byShard)
	}
}

// compactMatched drops old entries that no follower is waiting for. It does not shrink a log below a minimum size,
// because that would free little memory. If a member loses its log, the remaining entries may let it catch up without
// a snapshot.
func (w *worker) compactMatched(r *shard.Replica, keep int) {
	r.CompactMatched(max(keep, w.logBudget()/4/len(w.byShard)))
}

// compactReplicated drops old entries that no member needs. It shrinks the worker's Raft logs to a sixteenth of their
// memory limit. So the logs use more memory only while a member lags.
func (w *worker) compactReplicated() {
	for _, h := range w.byShard {
		base := h.raft.LogBase()
		h.raft.CompactReplicated(w.logBudget() / 16 / len(w.byShard))
		if h.raft.LogBase() != base {
			w.logs.writer.Compacted(h.raft.Identity().Peer, h.raft.LogBase())
		}
	}
}

// hasReservedLog reports whether any replica must keep entries in memory for a follower to which it is sending a
// snapshot.
func (w *worker) hasReservedLog() bool {
	return slices.ContainsFunc(w.byShard, func(h *replicaHandle) bool { return h.raft.ReservesLog() })
}

// compactLargest compacts logs, the largest first, until their total size is within the limit or all logs have been
// tried. It returns the new total.
func (w *worker) compactLargest(total, limit int, compact func(*shard.Replica, int)) int {
	if total <= limit {
		return total
	}
	largest := slices.Clone(w.byShard)
	slices.SortStableFunc(largest, func(a, b *replicaHandle) int { return b.raft.LogBytes() - a.raft.LogBytes() })
	for _, h := range largest {
		if total <= limit {
			break
		}
		before := h.raft.LogBytes()
		// Try to drop at least an eighth of this log, so that compactions stay rare.
		compact(h.raft, max(0, before-max(before/8, total-limit)))
		if w.logs.writer != nil { // the writer is nil while the store starts
			w.logs.writer.Compacted(h.raft.Identity().Peer, h.raft.LogBase())
		}
		total -= before - h.raft.LogBytes()
	}
	return total
}

// syncIfCompactable requests a sync of the applied state if a log could then be compacted.
func (s *Store) syncIfCompactable(replicas []*replicaHandle) {
	for _, h := range replicas {
		if h.raft.Perishable() {
			s.syncNow.notify()
			return
		}
	}
}

// dropLog frees the log of a replica ID that will never be used again, by writing a tombstone to the segment files.
// If the files are full, the tombstone is added to the worker's next write.
func (w *worker) dropLog(r *shard.Replica) {
	frame := tombstone(r.Identity())
	if err := w.logs.write([]raftlog.Frame{frame}); err != nil {
		w.out.Frames = append(w.out.Frames, frame)
	}
}

// tombstone returns the segment record that marks a replica's log as deleted.
func tombstone(id shard.Identity) raftlog.Frame {
	return raftlog.Frame{Kind: raftlog.Forget, Shard: id.Shard, Generation: id.Generation, Peer: id.Peer}
}

// freeOldest works towards removing the oldest segment file. It takes a few replicas that still have entries in that
// file, and writes their logs to the current file.
func (w *worker) freeOldest() {
	moved := 0
	for _, holder := range w.logs.writer.Holders() {
		h := w.replicaByID(holder.Peer)
		if h == nil || !w.trimHolder(h, holder) {
			continue
		}
		image := h.raft.Image()
		if err := w.logs.write([]raftlog.Frame{image}); err != nil {
			return // the files are full; the next turn tries again
		}
		moved += image.Bytes()
		if moved >= w.store.config.TurnBytes {
			return
		}
	}
}

// The oldest segment can be removed only after each holder, a Raft log with entries in that segment, is copied to a
// newer one. Copying a large log would stall the worker. So trimHolder first drops a large log's entries from the
// oldest segment. Only followers that are far behind would need them.
//
// The result says whether the caller should copy the log now. It is false if the log no longer needs the oldest
// segment. It is also false if a sync would let the log shrink further; trimHolder then requests that sync.
func (w *worker) trimHolder(h *replicaHandle, holder segment.Holder) bool {
	perishable := h.raft.Shed(w.store.config.TurnBytes, holder.Last)
	w.logs.writer.Compacted(holder.Peer, h.raft.LogBase())
	if perishable {
		w.store.syncNow.notify()
		return false
	}
	return w.logs.writer.Holds(holder.Peer)
}

// replicaByID returns the replica with that ID, or nil.
func (w *worker) replicaByID(peer ident.PeerID) *replicaHandle {
	for _, h := range w.byShard {
		if h.raft.Identity().Peer == peer {
			return h
		}
	}
	return nil
}

// syncState makes the applied state durable, so that the workers may compact their Raft logs (R28).
func (s *Store) syncState() {
	s.stateSync.Begin()
	defer s.stateSync.End()
	marks := make([]map[*replicaHandle]uint64, len(s.workers))
	runs := s.runs.Load()
	if runs != s.syncedRuns {
		s.markApplied(marks)
	}
	covered, began := committedBatches(s.appliers), time.Now()
	if err := s.config.Engine.Sync(); err != nil {
		s.fault("sync the write-ahead log", err)
		return
	}
	markSynced(s.appliers, covered)
	// Include this sync in the store's measured sync latency. A store that leads no shard never syncs for a response,
	// and would otherwise have no measurements.
	if runs != s.syncedRuns && s.Durability.syncsAlways() {
		s.syncs.observe(time.Since(began))
	}
	s.syncedRuns = runs
	for i, m := range marks {
		if len(m) > 0 {
			s.workers[i].inbox.post(stateSynced(m))
		}
	}
}

// markApplied stores the applied index of each running replica in marks, which has one map per worker.
func (s *Store) markApplied(marks []map[*replicaHandle]uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, l := range s.replicas {
		h, i := l.running, s.workerOf(id).index
		if h == nil {
			continue
		}
		if marks[i] == nil {
			marks[i] = map[*replicaHandle]uint64{}
		}
		marks[i][h] = h.appliedIndex.Load()
	}
}

// stateSynced carries the durable applied index of each replica.
type stateSynced map[*replicaHandle]uint64

func (e stateSynced) handle(w *worker) {
	for h, index := range e {
		news := h.quiescence.quiesced && h.raft.Perishable()
		h.raft.Durable(index)
		if news { // Publish a quiesced replica's new status here, because the replica gets no tick that would do so.
			h.publishStatus()
		}
	}
	w.compactReplicated()
}
