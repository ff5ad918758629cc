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
	// Open begins a stream to a store, with the header as its first chunk.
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

// For sender.go.
const (
	// DefaultBytesPerSecond is the default rate of all outgoing snapshots of a store.
	DefaultBytesPerSecond = 64 << 20
	// maxBurst bounds the burst after a pause: at most this much time's worth of bytes is sent at once.
	maxBurst = 50 * time.Millisecond
)

// For source.go.
const (
	// ChunkBytes is the target size of a chunk. One key with its value is at most a little over 4 MiB, so chunks stay
	// well below the message size limit.
	ChunkBytes = 256 << 10
)
