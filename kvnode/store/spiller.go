package store

import (
	"context"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/spill"
	"github.com/miruvor/miruvor/kvnode/store/watchdog"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// spiller does all I/O on spilled entries (R43), so that no worker waits for the data disk. An I/O error here never
// stops the store. A follower that needed the lost entries gets a snapshot instead.
type spiller struct {
	store *Store
	dir   *spill.Dir
	jobs  mailbox[func()]
	step  watchdog.Step
	// queuedBytes is the size of the entries that wait to be written. Config.ReservedLogBytes bounds it.
	queuedBytes atomic.Int64
	// awaitsTick is set when the spiller has reached its rate limit for reads. The store's next tick then allows it
	// to read more.
	awaitsTick atomic.Bool

	// The spiller's goroutine owns the fields below.
	// reads has the pending requests for spilled entries, oldest first. Each lagging follower has one request.
	reads []*spillRead
	// allowanceBytes is how much the spiller may still read before the next tick. The rate limit is the same as for
	// snapshots. Without a limit, the disk would deliver entries faster than a follower can apply them.
	allowanceBytes int64

	sentBytes, failures prometheus.Counter
}

// spillRead is a request to read spilled entries for a follower. The same value then serves as the event that returns
// the entries to the worker.
type spillRead struct {
	from    *replicaSpill
	to      ident.PeerID
	after   uint64
	entries raftlog.Slice
}

func newSpiller(s *Store) *spiller {
	p := &spiller{store: s, jobs: newMailbox[func()]()}
	p.dir = spill.NewDir(spill.Options{Path: s.config.SpillDir, BlockBytes: s.config.TurnBytes, FreeBytes: s.config.FreeBytes})
	f := promauto.With(s.config.Metrics)
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "miruvor_store_spill_bytes", Help: "Raft entries that are kept on the data disk for replicas that lag.",
	}, func() float64 { return float64(p.dir.Bytes()) })
	p.sentBytes = f.NewCounter(prometheus.CounterOpts{
		Name: "miruvor_store_spill_sent_bytes_total", Help: "Raft entries that were read from the data disk for replicas that catch up.",
	})
	p.failures = f.NewCounter(prometheus.CounterOpts{
		Name: "miruvor_store_spill_failures_total", Help: "Times that spilled Raft entries could not be written or read, which can cost a snapshot.",
	})
	p.removeFiles()
	return p
}

func (p *spiller) run(ctx context.Context) {
	for p.jobs.signal.wait(ctx) {
		p.runOnce()
	}
}

// runOnce does the queued I/O on the spill files. Writes and removals come first, so that a read never misses entries
// that are still queued for writing. runOnce then does as many reads as the rate limit allows.
func (p *spiller) runOnce() {
	defer p.step.End()
	for _, job := range p.jobs.drain(nil) {
		p.step.Begin()
		job()
	}
	for len(p.reads) > 0 && p.allowanceBytes >= 0 {
		p.step.Begin()
		p.read(p.reads[0])
		p.reads[0] = nil
		p.reads = p.reads[1:]
	}
	p.awaitsTick.Store(p.allowanceBytes < 0)
}

func (p *spiller) read(r *spillRead) {
	var err error
	r.entries, err = r.from.log.Read(r.after, spillBlocksPerRead*p.store.config.TurnBytes)
	r.from.noteError(err)
	bytes := r.entries.Bytes()
	p.allowanceBytes -= int64(bytes)
	p.sentBytes.Add(float64(bytes))
	p.store.workerOf(r.from.replica.shard).inbox.post(r)
}

func (r *spillRead) handle(w *worker) {
	if h := r.from.replica; w.replicas[h.shard] == h {
		h.raft.CatchUps().SendSpilled(r.to, r.entries)
		w.touch(h)
	}
}

// The spiller's reads have a rate limit, CopyBytesPerSecond. If the spiller has used up its allowance of bytes, tick
// adds one tick's worth. The store's ticker calls this method.
func (p *spiller) tick() {
	if !p.awaitsTick.Swap(false) {
		return
	}
	c := &p.store.config
	p.jobs.post(func() { p.allowanceBytes += int64(float64(c.CopyBytesPerSecond) * c.TickEvery.Seconds()) })
}

// removeFiles deletes all spilled entries. It must not be called while the spiller's loop runs.
func (p *spiller) removeFiles() {
	if p.store.config.SpillDir == "" {
		return
	}
	if err := p.dir.RemoveFiles(); err != nil {
		p.store.log.Warn("cannot remove spilled Raft entries; they are not needed, and may be deleted", "cause", err)
	}
}
