package store

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/kvnode/iowait"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/kvnode/snapshot"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine"
)

// DefaultMaxClockSkew is the default of Config.MaxClockSkew.
const DefaultMaxClockSkew = 500 * time.Millisecond

// DefaultFeedRetain is the default of Config.FeedRetain.
const DefaultFeedRetain = 10 * time.Minute

const defaultSyncEvery = 200 * time.Millisecond

// Network sends Raft messages to other stores. Send drops messages instead of blocking, and the caller may reuse the
// slice afterwards.
type Network interface {
	Send(store ident.StoreID, envelopes []transport.Envelope) (dropped int)
	// AwaitSenders gives the sending goroutines a chance to transmit the messages that Send has queued. It must not
	// wait for a peer.
	AwaitSenders()
}

// Config holds a store's identity, dependencies and limits. The fields up to Fault are required.
type Config struct {
	Cluster ident.ClusterID
	Store   ident.StoreID
	Boot    ident.Boot
	Local   *localspace.Records
	Engine  engine.Engine
	Network Network
	// Segments is the open directory of the Raft log. LogDir is the path of that directory, for use in messages.
	Segments *segment.Dir
	LogDir   string
	// Permit reports whether a replica may take part in its Raft group yet. It keeps a store from running on an
	// outdated copy of its data directory (R1). Only other processes can recognize such a copy. So the placement
	// driver, or a majority of the given stores, must first accept this boot. The given stores hold the group's other
	// voters.
	Permit func(others []ident.StoreID) bool
	// BeforeCreate is called before a new replica is written to the database. It lets the caller record
	// outside the database that this store has data of the shard (R66). An error stops the store.
	BeforeCreate func(shard ident.ShardID, generation uint32) error
	// Snapshots sends snapshots to followers that need entries which the log no longer has. If this field is nil,
	// such followers stay behind.
	Snapshots Carrier
	// Fault is called once, on an error that stops the store. It must end the process.
	Fault func(error)

	// PeerLevel returns the newest feature level that the given store supports, or zero if that store has not
	// reported one. If PeerLevel is nil, no store has reported one.
	PeerLevel func(ident.StoreID) level.Level
	// Announce sends a list of abandoned transactions to one router, which resolves them (X9). The function must not
	// block. If Announce is nil, such a transaction is resolved only when a request runs into one of the
	// transaction's locks.
	Announce func(*kvpb.Response)
	// RetryRequests is called when the disk hangs, and makes the routers send all unanswered requests again (R50). It
	// must not block. If it is nil, the requests wait for their deadlines.
	RetryRequests func()
	// Workers is the number of loops that drive replicas. The default is 1.
	Workers int
	// Readers is the number of goroutines that serve reads. The default is the number of cores, but at least 16,
	// because they may all wait for the disk.
	Readers int
	// NoReadBoost turns off an optimization: by default, the store raises GOMAXPROCS while reads or syncs wait for
	// the disk.
	NoReadBoost bool
	// TickEvery is the length of a Raft tick. Default 50 ms.
	TickEvery time.Duration
	// Raft holds the timing of the Raft groups. Raft.Clock defaults to the wall clock, and the store sets Raft.Lease.
	Raft shard.Config
	// QuiesceAfter is the number of idle ticks after which a Raft group quiesces. The default is 20, and a negative
	// value means never. The value should be the same on all stores.
	QuiesceAfter int
	// Leases says whether the cluster was created with read leases. The setting applies until a DurabilityPlan
	// changes it. With leases, all stores must agree on TickEvery and on Raft's ElectionTicks.
	Leases bool
	// Now is an optional replacement for time.Now as the store's wall clock. It is ignored if Raft.Clock is set.
	Now func() time.Time
	// Suspended is for tests. It returns for how long the machine has been suspended in all. The monotonic clock and
	// the ticks leave that time out.
	Suspended func() time.Duration
	// Boottime is the clock for read leases. It must keep running while the machine is suspended. The default is
	// CLOCK_BOOTTIME.
	Boottime func() shard.Instant
	// MaxClockSkew is how far a leader's clock may be from the median clock of the live stores. A shard's replicated
	// time, by which keys expire, is never set beyond that median plus MaxClockSkew. Default 500 ms.
	MaxClockSkew time.Duration
	// RetainBytes bounds the entries that the whole store keeps in memory for followers to catch up from. The daemon
	// derives the limit from --memory. Zero means 256 MiB.
	RetainBytes int64
	// ReservedLogBytes is extra memory for Raft entries, on top of RetainBytes. The default is half of RetainBytes.
	// This memory normally holds entries that wait to be spilled. If spilling is impossible, it holds the entries
	// that a follower will need after installing a snapshot.
	ReservedLogBytes int64
	// SpillDir is the directory for spilled entries (R43). If it is "", nothing is spilled, and a member that lags
	// too far gets a snapshot.
	//
	// FreeBytes returns the free space on the disk of SpillDir. It is required if SpillDir is set.
	SpillDir  string
	FreeBytes func() uint64
	// WatchedDirs are the directories in which the store watches for hung I/O of compactions, snapshots and other
	// background work (R50).
	WatchedDirs []string
	OwnsProcess bool // see watchdog.Config
	// TurnBytes bounds how much work a worker does at once, so that one shard cannot delay the others for long. It
	// limits the bytes of:
	//
	//   - the catch-up messages in one turn;
	//   - the entries that are copied at once out of an old log file, so that the file can be removed;
	//   - the entries that are applied in one batch.
	//
	// A single entry may be larger. Default 256 KiB.
	TurnBytes int
	// CollectionCacheBytes bounds the memory in which the appliers cache parts of collections for further writes.
	// Default 64 MiB.
	CollectionCacheBytes int
	// RecencyBytes is the size of the table of recently used keys. A store allocates the table only if some namespace
	// evicts keys. Default 4 MiB.
	RecencyBytes int
	// MaxReplicas limits the number of spaces in the engine. Each replica needs one space. The store refuses a split
	// that would exceed the limit. Zero means no limit.
	MaxReplicas int
	// CopyBytesPerSecond bounds how fast splits read their parent shards, and how fast spilled entries are sent. Its
	// default is the default rate of snapshots. CopyStepBytes is how much a split reads at a time, by default 1 MiB.
	CopyBytesPerSecond int64
	CopyStepBytes      int
	// CountStepBytes limits the background scan that computes a shard's key count and size. Only shards with data
	// from an older release need that scan (R55). The limit is per worker and tick, by default 2 MiB. Each record is
	// charged at least 2 KiB, so the default allows 1,024 records.
	CountStepBytes int
	// CopyHold is a timeout for splits. The child shards wait for this store's replica of the parent to complete the
	// split. If that replica makes no progress for this long, the children discard the data that was copied for them,
	// and ask other stores for snapshots (S17). Default 10 s.
	CopyHold time.Duration
	// Sync says when the store syncs applied writes to disk. By default it syncs periodically, at the interval
	// SyncEvery (default 200 ms). The caller must derive both fields from the durability settings in Config.Local,
	// using SyncOf. The placement driver may send other settings later.
	Sync      SyncPolicy
	SyncEvery time.Duration
	// MaxSyncLag is how long an entry may stay unsettled under SyncAlways before its leader refuses further writes (R52).
	// Default 2 s.
	MaxSyncLag time.Duration
	// MaxInFlightBytes bounds the store's unanswered requests, and MaxShardBytes bounds the unanswered requests of
	// one shard. The daemon derives both from --memory. Zero means 256 MiB and 64 MiB.
	MaxInFlightBytes, MaxShardBytes int64
	// ReplyBytes bounds the replies that are being built or await sending. The daemon derives it from
	// --memory; zero means 256 MiB.
	ReplyBytes int64
	// FeedRetain is how long a leader keeps recorded changes for watches. It is also how long the leader goes on
	// recording changes after the last watch has ended. The default is 10 min.
	//
	// FeedShardBytes bounds the size of one shard's recorded changes. The default is 64 MiB.
	FeedRetain     time.Duration
	FeedShardBytes int64
	// FeedHold is how long a shard records and keeps its changes after a backup's snapshot, so that the next
	// incremental backup can read them. It applies only to continuous backups. Default 6 h.
	FeedHold time.Duration
	// LockWait is how long a request waits for a transaction's lock. After that time, the store responds with a
	// description of the lock (X7). Default 500 ms.
	LockWait time.Duration
	// AbandonedAfter is how long a transaction may stay open before the leader asks a router to resolve it (X9), by
	// default 3 s. AnnounceEvery is how often the leader asks, by default every second.
	AbandonedAfter, AnnounceEvery time.Duration
	// MaxDrain bounds the length of a drain (X11). A shard drains before a split or a backup: it refuses to prepare
	// new transactions, so that the open ones can finish. Default 1 s.
	MaxDrain time.Duration
	// These are the time limits of a cut (B5):
	//
	//   - CutWait limits the time from the router's first request until the shard pauses its writes. Default 2 s.
	//   - CutPause limits that pause. Default 250 ms.
	//   - PinLifetime limits how long a shard's snapshot is kept while unused. Default 2 min.
	CutWait, CutPause, PinLifetime time.Duration
	// A client's snapshot ends after SnapshotLifetime, by default 1 h, or after SnapshotIdle without a read or a renewal.
	// That is 35 s by default: the 30 s that clients may rely on, and 5 s for the intervals between renewals (B33).
	SnapshotIdle, SnapshotLifetime time.Duration
	// Stalled reports whether the engine holds writes back. A nil function counts as false.
	Stalled func() bool
	// HasRouters reports whether any router is connected. A nil function counts as true.
	HasRouters func() bool
	// CacheFull reports whether open iterators occupy too much of the engine's cache. A scan of several shards then
	// opens no further iterator. A nil function counts as false.
	CacheFull func() bool
	// Suspect is not nil if the engine or the log may have lost synced data, and gives the reason. Every replica then
	// gets a new ID (R39).
	Suspect error

	Log     *slog.Logger
	Metrics prometheus.Registerer
}

// SyncPolicy says when applied state is made durable (R14).
type SyncPolicy int

const (
	// SyncInterval syncs every SyncEvery.
	SyncInterval SyncPolicy = iota
	// SyncAlways syncs a write before it is acknowledged or returned by a read. It also syncs every SyncEvery.
	SyncAlways
	// SyncNever has no periodic sync. The store syncs when it must, for example to compact its logs.
	SyncNever
)

func (c Config) withDefaults() Config {
	c.Workers = cmp.Or(c.Workers, 1)
	c.Readers = cmp.Or(c.Readers, max(iowait.DiskReads, runtime.GOMAXPROCS(0)))
	c.TickEvery = cmp.Or(c.TickEvery, 50*time.Millisecond)
	c.MaxClockSkew = cmp.Or(c.MaxClockSkew, DefaultMaxClockSkew)
	c.RetainBytes = cmp.Or(c.RetainBytes, 256<<20)
	c.ReservedLogBytes = cmp.Or(c.ReservedLogBytes, c.RetainBytes/2)
	c.CollectionCacheBytes = cmp.Or(c.CollectionCacheBytes, 64<<20)
	c.RecencyBytes = cmp.Or(c.RecencyBytes, 4<<20)
	c.TurnBytes = cmp.Or(c.TurnBytes, 256<<10)
	c.Raft.RunBytes = cmp.Or(c.Raft.RunBytes, c.TurnBytes/2)
	c.CopyBytesPerSecond = cmp.Or(c.CopyBytesPerSecond, snapshot.DefaultBytesPerSecond)
	c.CopyStepBytes = cmp.Or(c.CopyStepBytes, 1<<20)
	c.CountStepBytes = cmp.Or(c.CountStepBytes, 2<<20)
	c.CopyHold = cmp.Or(c.CopyHold, 10*time.Second)
	c.QuiesceAfter = cmp.Or(c.QuiesceAfter, quiesceAfter)
	c.Raft.ElectionTicks = cmp.Or(c.Raft.ElectionTicks, shard.DefaultElectionTicks)
	c.Raft.Newest = cmp.Or(c.Raft.Newest, level.Newest)
	if c.PeerLevel == nil {
		c.PeerLevel = func(ident.StoreID) level.Level { return 0 }
	}
	c.SyncEvery = cmp.Or(c.SyncEvery, defaultSyncEvery)
	c.MaxSyncLag = cmp.Or(c.MaxSyncLag, 2*time.Second)
	c.MaxInFlightBytes = cmp.Or(c.MaxInFlightBytes, 256<<20)
	c.MaxShardBytes = cmp.Or(c.MaxShardBytes, 64<<20)
	c.ReplyBytes = cmp.Or(c.ReplyBytes, 256<<20)
	c.FeedRetain = cmp.Or(c.FeedRetain, DefaultFeedRetain)
	c.FeedHold = cmp.Or(c.FeedHold, 6*time.Hour)
	c.FeedShardBytes = cmp.Or(c.FeedShardBytes, 64<<20)
	c.LockWait = cmp.Or(c.LockWait, 500*time.Millisecond)
	c.AbandonedAfter = cmp.Or(c.AbandonedAfter, 3*time.Second)
	c.AnnounceEvery = cmp.Or(c.AnnounceEvery, time.Second)
	c.MaxDrain = cmp.Or(c.MaxDrain, time.Second)
	c.CutWait = cmp.Or(c.CutWait, 2*time.Second)
	c.CutPause = cmp.Or(c.CutPause, 250*time.Millisecond)
	c.PinLifetime = cmp.Or(c.PinLifetime, 2*time.Minute)
	c.SnapshotIdle = cmp.Or(c.SnapshotIdle, 35*time.Second)
	c.SnapshotLifetime = cmp.Or(c.SnapshotLifetime, time.Hour)
	if c.Stalled == nil {
		c.Stalled = func() bool { return false }
	}
	if c.HasRouters == nil {
		c.HasRouters = func() bool { return true }
	}
	if c.CacheFull == nil {
		c.CacheFull = func() bool { return false }
	}
	if c.RetryRequests == nil {
		c.RetryRequests = func() {}
	}
	if c.Announce == nil {
		c.Announce = func(*kvpb.Response) {}
	}
	if c.Suspended == nil {
		c.Suspended = func() time.Duration { return 0 }
	}
	if c.Raft.Clock == nil {
		now, suspended := c.Now, c.Suspended
		began := time.Now().Add(-suspended())
		c.Raft.Clock = func() uint64 { return uint64(time.Now().UnixMilli()) }
		if now != nil {
			c.Raft.Clock = func() uint64 { return uint64(now().UnixMilli()) }
		}
		c.Raft.Elapsed = func() uint64 { return uint64((time.Since(began) - suspended()).Milliseconds()) }
	}
	if c.Raft.Elapsed == nil {
		c.Raft.Elapsed = c.Raft.Clock
	}
	c.configureLeases()
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return c
}

func (c Config) validate() error {
	switch {
	case c.Cluster == 0 || c.Store == 0 || c.Boot == 0:
		return errors.New("store: it has no identity yet")
	case c.Local == nil || c.Engine == nil || c.Network == nil || c.Segments == nil || c.Permit == nil || c.BeforeCreate == nil || c.Fault == nil:
		return errors.New("store: Local, Engine, Network, Segments, Permit, BeforeCreate and Fault are required")
	case c.Workers < 1 || c.Readers < 1:
		return fmt.Errorf("store: %d workers and %d readers; at least one of each", c.Workers, c.Readers)
	case c.MaxClockSkew < time.Millisecond:
		return fmt.Errorf("store: clocks may not differ by %v; at least 1 ms", c.MaxClockSkew)
	case c.RetainBytes < 1<<10:
		return fmt.Errorf("store: a log of %d bytes; at least 1 KiB", c.RetainBytes)
	}
	return nil
}
