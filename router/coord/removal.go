package coord

import (
	"bytes"
	"context"
	"iter"
	"math"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

const (
	// anyVersion is used as the version of a key's removal if the real version is unknown, because no watch event has
	// reported it.
	anyVersion = math.MaxUint64
	// minReadPause is the minimum time between two reads of a record that is about to expire.
	minReadPause = 20 * time.Millisecond
)

// awaited is a record whose removal a process waits for.
//
// The process watches the key. The event of an expiry comes only when the store removes the record, which takes
// seconds if many keys expire together. A read shows the expiry at once, so the process also reads the key at the
// record's expiry time.
type awaited struct {
	kv  *client.Client
	key []byte
	// value, if not nil, identifies the awaited record. If the key has another value, the record counts as removed.
	value []byte
	// ttl is the longest time between two reads of a record that has an expiry and is not renewed.
	ttl time.Duration
}

// awaitRemoval returns once the record is gone.
func (a awaited) awaitRemoval(ctx context.Context) error {
	for _, err := range a.removals(ctx) {
		return err
	}
	return nil
}

// removals yields the version of each removal of the record, or anyVersion if that version is unknown. It may report
// a removal twice.
func (a awaited) removals(ctx context.Context) iter.Seq2[uint64, error] {
	return func(yield func(uint64, error) bool) {
		sightings := make(chan sighting)
		watch := follow(ctx, a.kv, client.Watch{Key: a.key, KeysOnly: a.value == nil}, a.report(sightings))
		defer watch.stop()
		var due <-chan time.Time
		for {
			var seen sighting
			var err error
			select {
			case seen = <-sightings:
			case <-due:
				seen, err = a.read(ctx)
			case <-watch.ended:
				yield(0, watch.err)
				return
			}
			switch {
			case err != nil:
				due = time.After(time.Second) // Read again later. If the failure is permanent, the watch reports it.
			case !seen.expiry.IsZero():
				due = time.After(a.readPause(seen.expiry))
			default:
				due = nil
			}
			if seen.removal != 0 && !yield(seen.removal, nil) {
				return
			}
		}
	}
}

// sighting is the state of the awaited record, as a watch event or a read has shown it.
type sighting struct {
	removal uint64    // the version of the removal; zero if the record exists
	expiry  time.Time // when the record expires, if it exists
}

// report returns a handler of watch events. The handler sends the record's state to the channel, at first and after
// each change.
func (a awaited) report(sightings chan<- sighting) func(context.Context, client.Event) {
	var ready bool
	var last sighting
	return func(ctx context.Context, event client.Event) {
		switch event.Kind {
		case client.EventReset:
			ready, last = false, sighting{removal: anyVersion}
		case client.EventReady:
			ready = true
		case client.EventPut:
			last = a.sightingOf(event.Record)
		case client.EventDelete, client.EventExpire:
			last = sighting{removal: event.Version}
		default:
			return
		}
		if !ready {
			return
		}
		select {
		case sightings <- last:
		case <-ctx.Done():
		}
	}
}

func (a awaited) read(ctx context.Context) (sighting, error) {
	record, found, err := a.kv.Get(ctx, a.key, client.WithTypes())
	switch {
	case err != nil:
		return sighting{}, err
	case !found:
		return sighting{removal: anyVersion}, nil
	}
	return a.sightingOf(record), nil
}

func (a awaited) sightingOf(r client.Record) sighting {
	if a.value != nil && !r.ValueOmitted && !bytes.Equal(r.Value, a.value) {
		return sighting{removal: r.Version}
	}
	return sighting{expiry: r.Expiry}
}

// readPause returns how long to wait before reading the record again: until its expiry by this machine's clock. That
// clock may be wrong. If the clock is ahead, the pause is as long as the record seems overdue, and so doubles with
// each read. If the clock is behind, the TTL bounds the pause.
func (a awaited) readPause(expiry time.Time) time.Duration {
	return max(minReadPause, min(time.Until(expiry).Abs(), a.ttl))
}
