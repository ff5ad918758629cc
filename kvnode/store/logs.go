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
	// stuck is set while frames cannot be written because the log is full. The replicas are paused meanwhile.
	stuck bool
	// admitted counts the bytes accepted in this turn.
	admitted int64
	// slackBytes is how much more can be written before the logs may exceed their budget. While it is positive, a
	// turn skips compaction, which would visit every replica.
	slackBytes int
	// overLimit is set while the logs exceed their memory and cannot be compacted.
	overLimit bool
	// disk is set for a log on disk, whose writes count only once they are synced. The field syncing says that a sync
	// is in progress. The field afterSync holds the events that wait for the next sync.
	disk      bool
	syncing   bool
	afterSync []event
	// tombstones are the frames that remove the logs of discarded replicas. They wait here until the segment files
	// have room.
	tombstones []raftlog.Frame
	// lowRoomTicks counts the ticks for which the free space in the segment files has been below minRoomBytes.
	lowRoomTicks int
	// rewriting is set while segment files are missing and the logs are being written again. The field rewritingTicks
	// counts how long that has lasted.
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

// admit reports whether the log can accept this many more bytes. It keeps minRoomBytes free for entries that are
// already accepted.
func (l *logs) admit(bytes int) bool {
	if l.overLimit || l.writer.Room()-l.admitted < minRoomBytes {
		return false
	}
	l.admitted += int64(bytes)
	return true
}

// admitReserved is like the method admit, for a request that ends a transaction. Such a request may use half of
// minRoomBytes, so that a full log cannot keep locks from being released (X8).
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

// maintainLogs bounds the size of the Raft logs. It compacts the largest logs in memory, and rewrites the logs that
// keep the oldest segment file from being removed.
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

// images returns the whole log of each replica. It compacts the logs first, because the previous boot may have had
// fewer workers or more memory for logs.
func (w *worker) images() []raftlog.Frame {
	w.compactLargest(w.logBytes(), w.logBudget(), (*shard.Replica).Compact)
	images := make([]raftlog.Frame, len(w.byShard))
	for i, h := range w.byShard {
		images[i] = h.raft.Image()
	}
	return images
}

// logBudget is this worker's share of RetainBytes.
func (w *worker) logBudget() int { return int(w.store.config.RetainBytes) / len(w.store.workers) }

func (w *worker) logBytes() int {
	total := 0
	for _, h := range w.byShard {
		total += h.raft.LogBytes()
	}
	return total
}

// compact frees memory once the logs exceed the worker's share of RetainBytes. A follower that is receiving a
// snapshot will need the entries after that snapshot. If these entries cannot be spilled, they may use
// ReservedLogBytes more. Beyond that they are compacted too, and the follower needs another snapshot (R26).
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
	// Only durably applied entries can be compacted (R28). So if the logs are too large and a sync would help, new
	// entries are refused until that sync. If only uncommitted entries fill the logs, appends must still be accepted,
	// or those entries would never commit.
	w.logs.overLimit = total > limit+max(share/4, minRoomBytes) &&
		slices.ContainsFunc(w.byShard, func(h *replicaHandle) bool { return h.raft.AwaitsSync() })
	w.logs.slackBytes = share - total
	if total > limit {
		w.store.syncIfCompactable(w.byShard)
	}
}

// compactMatched drops entries that no follower waits for. It leaves small logs alone. Compacting them would free
// little, and a member that has lost its log may catch up from their entries without a snapshot.
func (w *worker) compactMatched(r *shard.Replica, keep int) {
	r.CompactMatched(max(keep, w.logBudget()/4/len(w.byShard)))
}

// compactReplicated drops the entries that no member needs, until the logs use a sixteenth of the worker's memory for
// logs. The rest of that memory is used only while a member lags.
func (w *worker) compactReplicated() {
	for _, h := range w.byShard {
		base := h.raft.LogBase()
		h.raft.CompactReplicated(w.logBudget() / 16 / len(w.byShard))
		if h.raft.LogBase() != base {
			w.logs.writer.Compacted(h.raft.Identity().Peer, h.raft.LogBase())
		}
	}
}

// hasReservedLog reports whether a follower will need the entries after a snapshot.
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
		// Compact at least an eighth, so that compactions stay rare.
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

// dropLog frees the log of a replica ID that will never be used again, by writing a tombstone frame. If the segment
// files are full, the tombstone is written with the next frames.
func (w *worker) dropLog(r *shard.Replica) {
	frame := tombstone(r.Identity())
	if err := w.logs.write([]raftlog.Frame{frame}); err != nil {
		w.out.Frames = append(w.out.Frames, frame)
	}
}

// tombstone is the frame that removes a replica from the segment files.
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

// trimHolder compacts the part of a large log that is in the oldest segment file. Only followers far behind need that
// part, and copying it to a newer file would stall the worker. trimHolder reports whether the log must still be
// copied now. Entries that cannot be compacted are copied whatever their size, unless a sync would make them
// compactable.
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
	// Measure this sync too. Otherwise a store without leaders would report no sync latency.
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

// markApplied notes how far each replica has applied.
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
		if news { // a quiesced replica gets no tick that would publish its new status
			h.publishStatus()
		}
	}
	w.compactReplicated()
}
