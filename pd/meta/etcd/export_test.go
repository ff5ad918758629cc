package etcd

import (
	"context"
	"log/slog"
	"time"
)

// WithShortGrace shortens the waits for silent members.
func (c Config) WithShortGrace() Config {
	c.grace = 200 * time.Millisecond
	return c
}

// AwaitVersion waits as a join does before it adds its member. It asks the member that has this configuration.
func (c Config) AwaitVersion(ctx context.Context) error {
	c.Log = slog.New(slog.DiscardHandler)
	return c.awaitVersion(ctx, c.PeerAddr, 1)
}
