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

// spiller does all I/O on spilled entries (R43), so that no worker waits for the data disk. Its
// errors never stop the store: a follower then gets a snapshot.
type spiller struct {
	store *Store
	dir   *spill.Dir
	jobs  mailbox[func()]
	step  watchdog.Step
	// queuedBytes counts the entries that wait to be written. They use the log's reserve of memory.
	queuedBytes atomic.Int64
	// awaitsTick asks the store's ticker to raise allowanceBytes.
	awaitsTick atomic.Bool

	// Owned by the loop.
	reads []*spillRead // oldest first, one for each lagging follower
	// allowanceBytes is how much the spiller may still read before the next tick. Reads are limited to the rate of
	// snapshots, because a follower applies entries more slowly than a disk reads them.
	allowanceBytes int64

	sentBytes, failures prometheus.Counter
}

// spillRead is a request for entries, and then the event that returns them to the worker.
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

// runOnce is one turn of the loop. A read sees all entries that were queued before it.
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

// tick raises the allowance by one tick's share of the rate, if it is used up. The store's ticker calls it.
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
