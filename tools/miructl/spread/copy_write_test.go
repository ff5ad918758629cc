package spread

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

const (
	pieceTime = 20 * time.Millisecond
	readTime  = time.Millisecond
)

// busyStore serves one call at a time, in their order, and has clients. All its collections are large.
type busyStore struct {
	shards
	pieces int
	turn   chan struct{}
}

func (s *busyStore) serve(d time.Duration) {
	s.turn <- struct{}{}
	time.Sleep(d) // in virtual time
	<-s.turn
}

func (s *busyStore) dump(context.Context, []byte) iter.Seq2[client.Piece, error] {
	return func(yield func(client.Piece, error) bool) {
		for i := range s.pieces {
			if !yield(client.Piece{Last: i == s.pieces-1}, nil) {
				return
			}
		}
	}
}

func (s *busyStore) Load(context.Context, []byte, client.Piece, ...client.WriteOption) (client.Write, error) {
	s.serve(pieceTime)
	return client.Write{Applied: true}, nil
}

func (*busyStore) Traffic(context.Context) (bulk.Traffic, error) {
	return bulk.Traffic{Reads: 100}, nil
}
func (*busyStore) NoteSlowed() {}
func (*busyStore) Close()      {}

func (s *busyStore) Probe(context.Context) error {
	s.serve(readTime)
	return nil
}

// copyBeside runs one round, and returns its time and the sorted latencies of a neighbour's reads.
func (s *busyStore) copyBeside(t *testing.T, collections int, further bool) (took time.Duration, latencies []time.Duration) {
	s.turn = make(chan struct{}, 1)
	pace := bulk.NewPacer(writesInFlight)
	defer pace.YieldTo(t.Context(), func() bulk.Clients { return s }, nil)()
	w, ended := newWriter(t.Context(), s, pace, new(slowKeys), new(meter)), make(chan error, 1)
	if further {
		w.endChanges()
	}
	go func() {
		for i := range collections {
			w.add(client.Record{Key: fmt.Appendf(nil, "{__ns:shop__}0:queue%d", i), Type: client.TypeList})
		}
		ended <- w.finish(nil)
	}()
	for len(ended) == 0 {
		time.Sleep(7 * time.Millisecond) // in virtual time
		began := time.Now()
		s.serve(readTime)
		latencies = append(latencies, time.Since(began))
	}
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	slices.Sort(latencies)
	return time.Since(w.began), latencies
}

func TestANeighbourWaitsForOnePieceBesideLargeCollections(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		_, latencies := (&busyStore{pieces: 10}).copyBeside(t, 16, true)
		if median, p99 := latencies[len(latencies)/2], latencies[len(latencies)*99/100]; median > 2*readTime || p99 > pieceTime+2*readTime {
			t.Errorf("a read takes %v, and at worst %v", median, p99)
		}
	})
}

func TestChangedCollectionsAreCopiedAtFullSpeed(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		if took, _ := (&busyStore{pieces: 10}).copyBeside(t, 16, false); took > 180*pieceTime {
			t.Errorf("160 pieces take %v", took)
		}
	})
}

func TestYieldingProlongsARoundOnlyUntilItIsOverdue(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const pieces = 5000
		if took, _ := (&busyStore{pieces: pieces}).copyBeside(t, 1, true); took > pieces*(pieceTime+2*readTime)+overdueRound {
			t.Errorf("the round takes %v", took)
		}
	})
}
