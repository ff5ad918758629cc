package store

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine"
)

// Network carries Raft messages to other stores. It never waits; what it
// cannot carry is lost. The slice stays the caller's.
type Network interface {
	Send(store ident.StoreID, envelopes []transport.Envelope) (dropped int)
}

// Config says who the store is, what it stands on, and within which bounds.
// Everything up to Fault is required.
type Config struct {
	Cluster ident.ClusterID
	Store   ident.StoreID
	Boot    ident.Boot
	Local   *Local
	Engine  engine.Engine
	Network Network
	// Segments is the open directory of the log, LogDir its name for people.
	Segments *segment.Dir
	LogDir   string
	// Permit says whether replicas whose other members live on these stores
	// may act: nobody else can be acting under this store's name (R1).
	Permit func(others []ident.StoreID) bool
	// Snapshots carries states to followers that the log no longer reaches;
	// nil: such followers stay behind.
	Snapshots Carrier
	// Fault is called once, when the store must stop: it could no longer keep
	// what it promises. It must end the process.
	Fault func(error)

	// PeerLevel returns the newest feature level that another store has reported
	// to this process, zero if none. Nil: shards keep their levels.
	PeerLevel func(ident.StoreID) level.Level
	// Workers drive replicas: default half the cores, at least 1.
	Workers int
	// Readers serve reads: default the number of cores, at least 16, for they may
	// all wait for the disk.
	Readers int
	// NoReadBoost leaves GOMAXPROCS unchanged while reads wait for the disk.
	NoReadBoost bool
	// TickEvery is the unit of Raft's time: 50 ms.
	TickEvery time.Duration
	// Raft is the timing of the groups; its Clock defaults to the wall clock.
	// Leases are not its to set.
	Raft shard.Config
	// SleepAfter is after how many ticks without anything to do a group sleeps:
	// 20; below 0 never. If stores differ in that, groups sleep badly.
	SleepAfter int
	// Leases says whether leaders serve reads under leases. All stores of a
	// cluster must agree on TickEvery and on Raft's ElectionTicks then.
	Leases bool
	// Boottime is a clock that goes on while the machine sleeps: that of the
	// kernel.
	Boottime func() shard.Instant
	// MaxClockSkew is how far this store's clock may be from the median of all
	// that are heard for it to lead: 500 ms. No shard's time is set further ahead
	// of the median.
	MaxClockSkew time.Duration
	// RetainBytes bounds the entries kept in memory for followers to catch up
	// from: 256 MiB for the whole store.
	RetainBytes int64
	// PinnedBytes is how much more of them may be kept while a snapshot is on
	// its way, for the follower to go on behind it: half of RetainBytes.
	PinnedBytes int64
	// TurnBytes bounds what holds all shards of a worker up for the sake of one:
	// what a turn takes in of great messages, by which followers catch up, what it
	// copies to free a file of the log, and what goes into one batch: 256 KiB. A
	// single entry may be greater.
	TurnBytes int
	// Sync says when the state is made to outlive the machine: by default every
	// SyncEvery, 200 ms.
	Sync      SyncPolicy
	SyncEvery time.Duration
	// MaxInFlightBytes bounds the requests that are not answered yet: 256 MiB,
	// and MaxShardBytes those of one shard: 64 MiB.
	MaxInFlightBytes, MaxShardBytes int64
	// Stalled says whether the engine holds writes back. Nil: it never does.
	Stalled func() bool
	// Suspect says why the engine may have lost what it had made durable, nil
	// if it has not: no replica then keeps its name (R39).
	Suspect error

	Log     *slog.Logger
	Metrics prometheus.Registerer
}

// SyncPolicy says when applied state is made to outlive the machine (R14).
type SyncPolicy int

const (
	// SyncInterval is every SyncEvery.
	SyncInterval SyncPolicy = iota
	// SyncAlways is before it is shown to anybody, in an answer or to a read.
	SyncAlways
	// SyncNever is only when logs would otherwise outgrow their bounds.
	SyncNever
)

func (c Config) withDefaults() Config {
	fill(&c.Workers, max(1, runtime.GOMAXPROCS(0)/2))
	fill(&c.Readers, max(diskReads, runtime.GOMAXPROCS(0)))
	fill(&c.TickEvery, 50*time.Millisecond)
	fill(&c.MaxClockSkew, 500*time.Millisecond)
	fill(&c.RetainBytes, 256<<20)
	fill(&c.PinnedBytes, c.RetainBytes/2)
	fill(&c.TurnBytes, 256<<10)
	fill(&c.Raft.RunBytes, c.TurnBytes/2)
	fill(&c.SleepAfter, sleepAfter)
	fill(&c.Raft.ElectionTicks, 10)
	fill(&c.Raft.Newest, level.Newest)
	fill(&c.SyncEvery, 200*time.Millisecond)
	fill(&c.MaxInFlightBytes, 256<<20)
	fill(&c.MaxShardBytes, 64<<20)
	if c.Stalled == nil {
		c.Stalled = func() bool { return false }
	}
	if c.Raft.Clock == nil {
		began := time.Now()
		c.Raft.Clock = func() uint64 { return uint64(time.Now().UnixMilli()) }
		c.Raft.Elapsed = func() uint64 { return uint64(time.Since(began).Milliseconds()) }
	}
	if c.Raft.Elapsed == nil {
		c.Raft.Elapsed = c.Raft.Clock
	}
	c.timeLeases()
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return c
}

func fill[N int | int64 | time.Duration | level.Level](field *N, otherwise N) {
	if *field == 0 {
		*field = otherwise
	}
}

func (c Config) validate() error {
	switch {
	case c.Cluster == 0 || c.Store == 0 || c.Boot == 0:
		return errors.New("store: it has no identity yet")
	case c.Local == nil || c.Engine == nil || c.Network == nil || c.Segments == nil || c.Permit == nil || c.Fault == nil:
		return errors.New("store: the configuration lacks a part that it stands on")
	case c.Workers < 1 || c.Readers < 1:
		return fmt.Errorf("store: %d workers and %d readers; at least one of each", c.Workers, c.Readers)
	case c.MaxClockSkew < time.Millisecond:
		return fmt.Errorf("store: clocks may not differ by %v; at least 1 ms", c.MaxClockSkew)
	case c.RetainBytes < 1<<10:
		return fmt.Errorf("store: a log of %d bytes; at least 1 KiB", c.RetainBytes)
	}
	return nil
}

// Store hosts replicas. Open it, Start it, Close it.
type Store struct {
	config   Config
	log      *slog.Logger
	meter    *meter
	workers  []*worker
	appliers []*applier
	recorder *recorder
	readers  *readers

	inFlight atomic.Int64 // bytes of requests not answered
	commits  pace         // of the engine
	syncs    pace         // of logs on a disk
	faulted  atomic.Bool
	sleepers atomic.Int64 // replicas that sleep
	times    atomic.Pointer[timekeeping]
	runs     atomic.Uint64 // that were applied
	// syncedRuns is how many of them the last sync covered; the syncer's. It
	// begins behind: what a life resumes with is not known to be synced.
	syncedRuns   uint64
	stalledTicks atomic.Int64 // for how long the engine has held writes back
	diskLow      atomic.Bool
	clusterLevel risingLevel
	// hurry asks the syncer not to wait, departed tells of progress with that.
	hurry, departed bell
	// change is told whenever the list of replicas changed.
	change bell

	// mu guards who is where; the replicas themselves belong to their loops.
	mu            sync.Mutex
	minted        uint64 // names of this boot
	replicas      map[ident.ShardID]*lifecycle
	wantCount     int    // records with a want, so that a tick need not search them
	incomingCount int    // records with an incoming snapshot
	driver        uint64 // the greatest term of a placement driver that gave orders
	stopping      bool

	stop  context.CancelFunc
	loops sync.WaitGroup
}

// Open takes up what the last life of the store left (see resume). Nothing
// acts before Start.
func Open(c Config) (*Store, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	s := &Store{
		config: c, log: c.Log, change: newBell(), hurry: newBell(), departed: newBell(),
		replicas: map[ident.ShardID]*lifecycle{},
		stop:     func() {},
	}
	s.config.Raft.Latest = s.latest
	s.meter = newMeter(c.Metrics, func() float64 { return float64(s.sleepers.Load()) }, s.skew)
	s.runs.Store(1)
	s.recorder = &recorder{store: s, records: newMailbox[record]()}
	s.readers = &readers{jobs: newMailbox[*Request]()}
	for i := range c.Workers {
		w := newWorker(s, i)
		w.applier = newApplier(s, w)
		w.keeper = &keeper{store: s, worker: w, jobs: newMailbox[*keeping]()}
		w.logs.disk = c.Segments.Disk()
		w.leaderships.Store(1) // until it has counted
		s.workers, s.appliers = append(s.workers, w), append(s.appliers, w.applier)
	}
	if err := s.resume(); err != nil {
		s.release()
		return nil, err
	}
	return s, nil
}

// Start sets the loops going.
func (s *Store) Start() {
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	loops := []func(context.Context){s.recorder.run, s.tickLoop, s.syncLoop}
	for i := range s.workers {
		loops = append(loops, s.workers[i].run, s.appliers[i].run)
		if s.config.Segments.Disk() {
			loops = append(loops, s.workers[i].keeper.run)
		}
	}
	s.readers.disk = newDisk(s.config.Metrics, !s.config.NoReadBoost)
	for range s.config.Readers {
		loops = append(loops, s.readers.run)
	}
	for _, loop := range loops {
		s.loops.Go(func() { loop(ctx) })
	}
}

// Submit takes requests. Each is answered once, perhaps before Submit returns.
func (s *Store) Submit(requests ...*Request) {
	lanes := make([][]*Request, len(s.workers))
	now := s.config.Raft.Elapsed()
	for _, r := range requests {
		r.store, r.bytes = s, int64(r.Call.SizeVT())+requestOverhead
		if r.Call.TimeoutMs > 0 {
			r.deadline = now + uint64(r.Call.TimeoutMs)
		}
		if s.inFlight.Add(r.bytes) > s.config.MaxInFlightBytes {
			r.refuse(busy(r.shard(), 20, "store %v has %d MiB of unanswered requests", s.config.Store, s.config.MaxInFlightBytes>>20))
			continue
		}
		w := s.workerOf(r.shard()).index
		lanes[w] = append(lanes[w], r)
	}
	for i, lane := range lanes {
		for _, r := range s.workers[i].inbox.submit(lane) {
			r.refuse(busy(r.shard(), 20, "%d requests wait for a worker of store %v already", maxRequests, s.config.Store))
		}
	}
}

// requestOverhead is what a request takes beside its call.
const requestOverhead = 512

// Deliver takes Raft messages from another store.
func (s *Store) Deliver(messages []transport.Envelope) {
	if len(s.workers) == 1 {
		s.meter.droppedMessages.Add(float64(s.workers[0].inbox.deliver(messages)))
		return
	}
	lanes := make([][]transport.Envelope, len(s.workers))
	for i := range messages {
		if messages[i].Nonce != 0 { // a beat is for all
			for w := range lanes {
				lanes[w] = append(lanes[w], messages[i])
			}
			continue
		}
		w := s.workerOf(messages[i].Shard).index
		lanes[w] = append(lanes[w], messages[i])
	}
	for i, lane := range lanes {
		if len(lane) > 0 {
			s.meter.droppedMessages.Add(float64(s.workers[i].inbox.deliver(lane)))
		}
	}
}

// Unreachable tells that messages to a store are being lost.
func (s *Store) Unreachable(store ident.StoreID) {
	for _, w := range s.workers {
		w.inbox.post(unreachable{store})
	}
}

func (s *Store) workerOf(id ident.ShardID) *worker {
	return s.workers[uint64(id)%uint64(len(s.workers))]
}

// firstNumber is the first id of proposals and read rounds in this life. No
// earlier life can have come this far.
func (s *Store) firstNumber() uint64 { return uint64(s.config.Boot) << 40 }

func (s *Store) noReplica(id ident.ShardID) *kvpb.ErrorDetail {
	d := refused(kvpb.Reason_REASON_NO_SHARD, id, "store %v hosts no replica of shard %v", s.config.Store, id)
	d.Store = uint64(s.config.Store)
	return d
}

// fault stops the store: a replica that cannot keep or apply must not answer.
func (s *Store) fault(doing string, err error) {
	if s.faulted.CompareAndSwap(false, true) {
		s.config.Fault(fmt.Errorf("store %v cannot %s: %w", s.config.Store, doing, err))
	}
}

// syncLoop makes the applied state outlive the machine: at intervals, and when
// logs wait for that.
func (s *Store) syncLoop(ctx context.Context) {
	var due <-chan time.Time
	if s.config.Sync != SyncNever {
		t := time.NewTicker(s.config.SyncEvery)
		defer t.Stop()
		due = t.C
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-due:
		case <-s.hurry:
		}
		s.syncTurn()
	}
}

// Close stops the loops, answers what was not finished, and makes the stop a
// clean one. If it returns an error the stop was not clean: the next life goes
// on with what the segments hold. The engine stays open.
func (s *Store) Close() error {
	s.halt()
	err := s.keepTails()
	s.release()
	return err
}

// halt ends the loops.
func (s *Store) halt() {
	s.mu.Lock()
	s.stopping = true
	s.mu.Unlock()
	for _, w := range s.workers {
		w.inbox.close()
	}
	s.stop()
	s.loops.Wait()
	s.readers.disk.close()
}

// release gives back what the loops owned, once they have ended.
func (s *Store) release() {
	for _, w := range s.workers {
		w.close()
		w.applier.close()
	}
	for _, r := range s.readers.jobs.drain(nil) {
		r.read.View.Release()
		r.refuse(s.shuttingDown(r.shard()))
	}
}

func (w *worker) close() {
	w.inbox.drain(&w.lanes)
	for _, e := range w.lanes.events {
		if e, ok := e.(interface{ abandon() }); ok {
			e.abandon()
		}
	}
	for _, r := range w.lanes.requests {
		r.refuse(w.store.shuttingDown(r.shard()))
	}
	for _, h := range w.byShard {
		abandon(w.starve(h))
		h.replica.Close(w.store.shuttingDown(h.shard))
		h.machine.Close()
		h.view.Release()
	}
	w.logs.close()
}

func (s *Store) shuttingDown(id ident.ShardID) *kvpb.ErrorDetail {
	d := refused(kvpb.Reason_REASON_SHUTTING_DOWN, id, "store %v is stopping", s.config.Store)
	d.Store = uint64(s.config.Store)
	return d
}
