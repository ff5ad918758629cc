package store

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// logs are a worker's segment files and what it owes them: frames, images of
// replicas that pin old files, and the record of which files there are.
type logs struct {
	writer *segment.Writer
	// stuck says that frames could not be published yet. Replicas stand still
	// until they are.
	stuck bool
	// taken are the bytes that this turn let in.
	taken int64
	// moved says that the logs may have to give or can give memory: something
	// was written or made durable. Otherwise a turn need not look at each of
	// them, for most sleep.
	moved bool
	// heavy says that the logs take more memory than they may, and nothing of
	// them may be forgotten.
	heavy bool
	// disk says that what is written counts only when it is synced. Behind
	// happens after the next sync; keeping says that one is under way.
	disk    bool
	keeping bool
	behind  []event
	// gone are the last frames of replicas that were discarded, to be written
	// when there is room.
	gone []raftlog.Frame
	// scarceTicks is for how long the room has been below scarceBytes.
	scarceTicks int
	errors      logErrors
}

// scarceBytes is the room below which a worker takes nothing more into its
// logs that it can still refuse: twice what one turn may bring.
const scarceBytes = 4 << 20

func (l *logs) write(frames []raftlog.Frame) error {
	if len(frames) == 0 {
		return nil
	}
	l.moved = true
	return l.writer.Write(frames)
}

// take lets something of that size in, unless the log is about to have no
// room for what was let in already.
func (l *logs) take(bytes int) bool {
	if l.heavy || l.writer.Room()-l.taken < scarceBytes {
		return false
	}
	l.taken += int64(bytes)
	return true
}

func (l *logs) close() {
	if l.writer != nil {
		l.writer.Close()
	}
}

// keepLogs keeps the logs within their bounds: in memory by forgetting the
// oldest entries of the greatest logs, in the segments by moving what pins the
// oldest file out of it.
func (w *worker) keepLogs() {
	w.compact()
	w.forgetGone()
	w.freeOldest()
	span, changed, err := w.logs.writer.Tend()
	w.logs.errors.set(addFile, err)
	if changed {
		w.whenKept(spanWritten{span})
	}
}

// images stand for all that is kept of the worker's replicas. The last life may have
// had more room for it: fewer workers shared it, or the store was to keep more.
func (w *worker) images() []raftlog.Frame {
	w.forget(w.logBytes(), w.share(), (*shard.Replica).Compact)
	images := make([]raftlog.Frame, len(w.byShard))
	for i, h := range w.byShard {
		images[i] = h.replica.Image()
	}
	return images
}

// share is how much the logs of this worker may hold.
func (w *worker) share() int { return int(w.store.config.RetainBytes) / len(w.store.workers) }

func (w *worker) logBytes() int {
	total := 0
	for _, h := range w.byShard {
		total += h.replica.LogBytes()
	}
	return total
}

// compact makes room in memory once the logs of this worker hold more than
// their share. What a follower will need behind a snapshot on its way stays
// beyond that, up to a bound; then it gives way too, and the snapshot comes
// too late (R26).
func (w *worker) compact() {
	if !w.logs.moved {
		return
	}
	share := w.share()
	pinned := int(w.store.config.PinnedBytes) / len(w.store.workers)
	total := w.forget(w.logBytes(), share, (*shard.Replica).Compact)
	limit := share
	if w.pins() {
		limit += pinned
		total = w.forget(total, limit, (*shard.Replica).CompactUnpinned)
	}
	// What is not durably applied cannot be forgotten (R28). A sync makes it
	// so; until then nothing more is taken in that can be refused. The slack
	// has room for what is not committed yet: if appends were dropped over
	// that, nothing would ever commit it.
	w.logs.heavy = total > limit+max(share/4, scarceBytes)
	w.logs.moved = total > share
	if total > limit {
		w.store.hurryIfPerishable(w.byShard)
	}
}

// pins reports whether a follower will need a log behind a snapshot.
func (w *worker) pins() bool {
	return slices.ContainsFunc(w.byShard, func(h *hosted) bool { return h.replica.Pinned() })
}

// forget lets the greatest logs give by compact until the limit is kept, if it
// can be, and returns what all of them take then.
func (w *worker) forget(total, limit int, compact func(*shard.Replica, int)) int {
	if total <= limit {
		return total
	}
	greatest := slices.Clone(w.byShard)
	slices.SortStableFunc(greatest, func(a, b *hosted) int { return b.replica.LogBytes() - a.replica.LogBytes() })
	for _, h := range greatest {
		if total <= limit {
			break
		}
		before := h.replica.LogBytes()
		// Give an eighth at a time, so that cutting stays rare.
		compact(h.replica, max(0, before-max(before/8, total-limit)))
		if w.logs.writer != nil { // else the files are yet to be begun
			w.logs.writer.Compacted(h.replica.Identity().Peer, h.replica.LogBase())
		}
		total -= before - h.replica.LogBytes()
	}
	return total
}

// hurryIfPerishable has the applied state synced if that lets logs forget.
func (s *Store) hurryIfPerishable(replicas []*hosted) {
	for _, h := range replicas {
		if h.replica.Perishable() {
			s.hurry.ring()
			return
		}
	}
}

// voidLog lets the files go that hold the log of a replica which never acts
// again. If there is no room to say so now, it goes with the next frames.
func (w *worker) voidLog(r *shard.Replica) {
	frame := forget(r.Identity())
	if err := w.logs.write([]raftlog.Frame{frame}); err != nil {
		w.out.Frames = append(w.out.Frames, frame)
	}
}

// forget has the files of the log let go of a replica.
func forget(id shard.Identity) raftlog.Frame {
	return raftlog.Frame{Kind: raftlog.Forget, Shard: id.Shard, Generation: id.Generation, Peer: id.Peer}
}

// freeOldest moves a few of the replicas that pin the oldest file out of it.
func (w *worker) freeOldest() {
	moved := 0
	for _, pin := range w.logs.writer.Pinning() {
		h := w.named(pin.Peer)
		if h == nil || !w.shed(h, pin) {
			continue
		}
		image := h.replica.Image()
		if err := w.logs.write([]raftlog.Frame{image}); err != nil {
			return // full: the next turn tries again
		}
		if moved += image.Bytes(); moved >= w.store.config.TurnBytes {
			return
		}
	}
}

// shed lets a log that is too great to be copied forget what it has in the oldest
// file: that is kept for followers that lie far behind, and no wait is worth it. It
// reports whether the replica must be copied all the same, now. What it may not
// forget is copied whatever it takes, unless a sync would change that.
func (w *worker) shed(h *hosted, pin segment.Pin) bool {
	perishable := h.replica.Shed(w.store.config.TurnBytes, pin.Last)
	w.logs.writer.Compacted(pin.Peer, h.replica.LogBase())
	if perishable {
		w.store.hurry.ring()
		return false
	}
	return w.logs.writer.Pins(pin.Peer)
}

// named returns the replica of that name, or nil.
func (w *worker) named(peer ident.PeerID) *hosted {
	for _, h := range w.byShard {
		if h.replica.Identity().Peer == peer {
			return h
		}
	}
	return nil
}

// syncTurn makes what is applied now outlive the machine, and tells the
// workers, whose logs may forget it then (R28).
func (s *Store) syncTurn() {
	marks := make([]map[*hosted]uint64, len(s.workers))
	runs := s.runs.Load()
	if runs != s.syncedRuns {
		s.markApplied(marks)
	}
	if err := s.config.Engine.Sync(); err != nil {
		s.fault("sync the write-ahead log", err)
		return
	}
	s.syncedRuns = runs
	for i, m := range marks {
		if len(m) > 0 {
			s.workers[i].inbox.post(durable(m))
		}
	}
}

// markApplied notes how far each replica has applied.
func (s *Store) markApplied(marks []map[*hosted]uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, l := range s.replicas {
		h, i := l.running, s.workerOf(id).index
		if h == nil {
			continue
		}
		if marks[i] == nil {
			marks[i] = map[*hosted]uint64{}
		}
		marks[i][h] = h.appliedIndex.Load()
	}
}

// durable says how far the state of replicas outlives the machine.
type durable map[*hosted]uint64

func (e durable) happen(w *worker) {
	w.logs.moved = true
	for h, index := range e {
		news := h.sleep.asleep && h.replica.Perishable()
		h.replica.Durable(index)
		if news { // or nobody would hear of it
			h.describe()
		}
	}
}
