package snapshot

import (
	"context"
	"log/slog"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// Config configures a Sender. Open is required.
type Config struct {
	// Open opens a stream for sending a snapshot to another store, and sends the snapshot's header on it.
	Open func(ctx context.Context, to ident.StoreID, header *peerpb.SnapshotHeader) (Stream, error)
	// Senders limits how many snapshots are sent at once. Further snapshots are refused, and Raft retries them.
	// Those for learners do not count against the others. Default 2.
	Senders int
	// BytesPerSecond bounds the total rate of all snapshots. Default 64 MiB.
	BytesPerSecond int64
	// Throttle, if set, slows snapshots further while the store has clients.
	Throttle *Throttle
	// IdleTimeout bounds the wait to send one chunk, and the wait for the receiver to install the snapshot. Default
	// 30 s.
	IdleTimeout time.Duration
	Log         *slog.Logger
}

func (c Config) withDefaults() Config {
	if c.Senders == 0 {
		c.Senders = 2
	}
	if c.BytesPerSecond == 0 {
		c.BytesPerSecond = DefaultBytesPerSecond
	}
	if c.IdleTimeout == 0 {
		c.IdleTimeout = 30 * time.Second
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return c
}

// Limits for sending snapshots (sender.go).
const (
	// DefaultBytesPerSecond is the default rate of all outgoing snapshots of a store.
	DefaultBytesPerSecond = 64 << 20
	// maxBurst sets the burst size of the rate limiter. After a pause, at most Config.BytesPerSecond * maxBurst bytes
	// are sent without waiting.
	maxBurst = 50 * time.Millisecond
)

// Limits for splitting a snapshot into chunks (source.go).
const (
	// ChunkBytes is the target size of a snapshot chunk. The last key and value in a chunk can add a little over 4
	// MiB. Even such a chunk is well below the message size limit.
	//
	// A request may wait for a whole chunk, and one of small records takes under a millisecond at this size. It also
	// fits one frame of the stream (64 KiB), and so one system call.
	ChunkBytes = 48 << 10
)

// Limits of the Throttle (throttle.go).
const (
	// shareDivisor gives snapshots a quarter of a store's cores.
	shareDivisor = 4
	// maxChunkCharge bounds the time that counts for one chunk. A longer one has mostly waited, as for a sync. So the
	// Throttle alone never holds a store below 6 MB/s for each core.
	maxChunkCharge = 2 * time.Millisecond
	// maxOversleep is how much of a late wake-up the next chunks may make up for. It covers the default timer slack.
	maxOversleep = 5 * time.Millisecond
	// liftFor is how long the refusal of an urgent snapshot lifts the limit. Each retry renews it.
	liftFor = 30 * time.Second
)
