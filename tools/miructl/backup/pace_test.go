package backup

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

const (
	strainedCall  = 101 * time.Millisecond
	strainedProbe = 20 * time.Millisecond
	strainedPages = 100
)

// strained is a cluster whose probes are slow while it has more calls than it bears.
type strained struct {
	*sink
	bears int64
	// clientsFrom is when its clients begin.
	clientsFrom time.Time
	hidden      bool

	calls atomic.Int64
	noted bool
}

func (s *strained) work(d time.Duration) {
	s.calls.Add(1)
	time.Sleep(d) // in virtual time
	s.calls.Add(-1)
}

func (s *strained) Put(_ context.Context, records []*kvpb.Record, _ bool) ([]client.Outcome, error) {
	s.work(strainedCall)
	return slices.Repeat([]client.Outcome{{Write: client.Write{Applied: true}}}, len(records)), nil
}

func (s *strained) Scan(context.Context, client.Range) iter.Seq2[client.Record, error] {
	return func(yield func(client.Record, error) bool) {
		value := make([]byte, rateBurstBytes)
		for i := 0; i < strainedPages && yield(client.Record{Key: fmt.Appendf(nil, "%04d", i), Value: value}, nil); i++ {
			s.work(strainedCall)
		}
	}
}

func (s *strained) Traffic(context.Context) (bulk.Traffic, error) {
	switch {
	case s.hidden:
		return bulk.Traffic{}, bulk.ErrClientsHidden
	case time.Now().Before(s.clientsFrom):
		return bulk.Traffic{}, nil
	}
	return bulk.Traffic{Reads: 100, Writes: 100}, nil
}

func (s *strained) Probe(context.Context) error {
	if s.calls.Load() > s.bears {
		time.Sleep(strainedProbe) // in virtual time
	}
	return nil
}

func (s *strained) NoteSlowed()        { s.noted = true }
func (s *strained) Close()             {}
func (s *strained) open() bulk.Clients { return s }

// fullBatches is a backup of so many records, each of which fills a batch.
type fullBatches int

func (fullBatches) verify(context.Context, *bulk.Progress, func(*kvpb.Record)) error { return nil }

func (n fullBatches) records(context.Context) iter.Seq2[*kvpb.Record, error] {
	return func(yield func(*kvpb.Record, error) bool) {
		r := &kvpb.Record{Key: []byte("k"), Value: make([]byte, batchBytes)}
		for range n {
			if !yield(r, nil) {
				return
			}
		}
	}
}

func TestARestoreIsAsWideAsStoresAndClientsAllow(t *testing.T) {
	const batches, never = 4000, 24 * time.Hour
	for name, c := range map[string]struct {
		stores      int
		bears       int64
		clientsIn   time.Duration
		hidden      bool
		least, most float64
	}{
		"no clients":             {stores: 3, clientsIn: never, least: 8.5, most: 9},
		"twice the stores":       {stores: 6, clientsIn: never, least: 17, most: 18},
		"very many stores":       {stores: 500, clientsIn: never, least: 60, most: 64},
		"no right to look":       {stores: 3, hidden: true, least: 8.5, most: 9},
		"content clients":        {stores: 3, bears: 9, least: 8, most: 9},
		"suffering clients":      {stores: 3, bears: 3, least: 1.5, most: 3},
		"later clients":          {stores: 3, bears: 3, clientsIn: time.Second, least: 1.5, most: 3},
		"clients always waiting": {stores: 3, least: 0.24, most: 0.4},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			began := time.Now()
			to := &strained{bears: c.bears, clientsFrom: began.Add(c.clientsIn), hidden: c.hidden}
			got, err := Restore(t.Context(), to, fullBatches(batches), RestoreOptions{Merge: true, Stores: c.stores, Clients: to.open}, new(bulk.Progress))
			width := float64(batches*strainedCall) / float64(time.Since(began))
			if err != nil || got.Written != batches || width < c.least || width > c.most || to.noted != (c.most <= 3) {
				t.Errorf("%s: %+v at a width of %.2f, noted %v: %v", name, got, width, to.noted, err)
			}
		})
	}
}

func TestABackupRestsOnlyWhileClientsSuffer(t *testing.T) {
	for bears, want := range [][2]float64{{0.24, 0.4}, {1, 1}} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			began, from := time.Now(), &strained{bears: int64(bears)}
			_, err := Create(t.Context(), from, Directory(t.TempDir()), Options{Clients: from.open}, new(bulk.Progress))
			if width := float64(strainedPages*strainedCall) / float64(time.Since(began)); err != nil || width < want[0] || width > want[1] {
				t.Errorf("the backup read for %.2f of the time, want %v: %v", width, want, err)
			}
		})
	}
}
