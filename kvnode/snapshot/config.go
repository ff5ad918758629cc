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
	// Default 2.
	Senders int
	// BytesPerSecond bounds the total rate of all snapshots. Default 64 MiB.
	BytesPerSecond int64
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
	ChunkBytes = 256 << 10
)
