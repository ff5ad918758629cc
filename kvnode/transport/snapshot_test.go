package transport_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// send sends a snapshot of so many chunks from one store to another.
func send(t *testing.T, one, two *node, chunks int) (*peerpb.SnapshotReceived, error) {
	t.Helper()
	s, err := one.OpenSnapshot(t.Context(), two.id, &peerpb.SnapshotHeader{Shard: 7})
	if err != nil {
		return nil, err
	}
	defer s.Close()
	for range chunks {
		if s.Send(&peerpb.SnapshotChunk{Pairs: make([]byte, 256<<10)}) != nil {
			break // Finish says why
		}
	}
	return s.Finish()
}

func TestSnapshotIsSentAlongsideMessages(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1), start(t, 2)
		one.knows(two)
		receipt, err := send(t, one, two, 40)
		if err != nil || !receipt.Installed {
			t.Fatalf("%v, %v", receipt, err)
		}
		if got := two.host.snapshots; len(got) != 1 || got[0] != (received{1, 7, 40}) {
			t.Fatalf("store 2 got %v", got)
		}
	})
}

// Snapshots pass the same identity check as messages.
func TestSnapshotFromAStaleBootIsRefused(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one := start(t, 1, boot(7, 77))
		two := start(t, 2, func(c *transport.Config) {
			c.Known = map[ident.StoreID]*metapb.BootMark{1: {Boot: 8, Nonce: 88}}
		})
		one.knows(two)
		if _, err := send(t, one, two, 1); err == nil || len(two.host.snapshots) > 0 {
			t.Fatalf("error %v, store 2 got %v", err, two.host.snapshots)
		}
	})
}

func TestASnapshotEndsWithItsSender(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1), start(t, 2)
		one.knows(two)
		ctx, cancel := context.WithCancel(t.Context())
		s, err := one.OpenSnapshot(ctx, 2, &peerpb.SnapshotHeader{Shard: 7})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		cancel()
		if _, err := s.Finish(); err == nil {
			t.Fatal("a snapshot that was given up was received")
		}
		two.stop() // does not wait for it
	})
}

// The sender stops as soon as the receiver fails, because other snapshots are waiting.
func TestSnapshotRefusedMidStreamStopsTheSender(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1), start(t, 2)
		two.host.refuses = 100
		one.knows(two)
		s, err := one.OpenSnapshot(t.Context(), two.id, &peerpb.SnapshotHeader{Shard: 7})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		sent := 0
		for began := time.Now(); time.Since(began) < 5*time.Second; sent++ {
			if s.Send(&peerpb.SnapshotChunk{Pairs: make([]byte, 64<<10)}) != nil {
				break
			}
			time.Sleep(5 * time.Millisecond) // of virtual time
		}
		if sent > 2*two.host.refuses {
			t.Errorf("%d chunks were sent to a store that refused the rest after %d", sent, two.host.refuses)
		}
		if _, err := s.Finish(); err == nil || !strings.Contains(err.Error(), errNoRoom.Error()) {
			t.Errorf("the sender is told: %v", err)
		}
	})
}
