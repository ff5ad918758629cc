package transport_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// counter is a store that only counts what it is told.
type counter struct {
	heard  atomic.Int64
	frames atomic.Int64
	more   chan struct{}
}

func (c *counter) Deliver(_ ident.StoreID, envelopes []transport.Envelope) {
	c.frames.Add(1)
	c.heard.Add(int64(len(envelopes)))
	select {
	case c.more <- struct{}{}:
	default:
	}
}
func (c *counter) Remember(ident.StoreID, *metapb.BootMark) error { return nil }
func (c *counter) Answered(ident.StoreID, error)                  {}
func (c *counter) Suspect(ident.StoreID)                          {}
func (c *counter) Unreachable(ident.StoreID)                      {}
func (c *counter) Snapshot(context.Context, ident.StoreID, *peerpb.SnapshotHeader, func() (*peerpb.SnapshotChunk, error)) (*peerpb.SnapshotReceived, error) {
	return nil, errors.ErrUnsupported
}

// BenchmarkStream carries appends of 200 bytes over a loopback stream: in turns
// of so many messages, with at most so many of them under way.
func BenchmarkStream(b *testing.B) {
	for _, size := range []struct{ turn, window int }{{1, 1}, {1, 64}, {16, 16}, {16, 4096}, {64, 4096}} {
		turn, window := size.turn, int64(size.window)
		b.Run(fmt.Sprintf("turn=%d/window=%d", turn, window), func(b *testing.B) {
			heard := &counter{more: make(chan struct{}, 1)}
			one, two := start(b, 1), start(b, 2, func(c *transport.Config) { c.Host = heard })
			one.knows(two)
			one.welcomed(b, two)

			var envelopes []transport.Envelope
			for i := range turn {
				envelopes = append(envelopes, appending(1, 2, uint64(i+1), 200))
			}
			b.ReportAllocs()
			b.ResetTimer()
			for sent := 0; sent < b.N; sent += turn {
				for int64(sent)-heard.heard.Load() >= window {
					<-heard.more
				}
				if one.Send(2, envelopes) > 0 {
					b.Fatal("dropped")
				}
			}
			for heard.heard.Load() < int64(b.N) {
				<-heard.more
			}
			b.ReportMetric(float64(heard.heard.Load())/float64(heard.frames.Load()), "messages/frame")
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "messages/s")
		})
	}
}
