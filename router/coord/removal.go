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
	// anyVersion stands in for the version of a key's deletion when the real version is unknown. It is the highest
	// possible version, so a waiter never dismisses the deletion as outdated.
	anyVersion = math.MaxUint64
	// minReadPause is the shortest pause between two reads that check whether a key has expired.
	minReadPause = 20 * time.Millisecond
)

// The type "awaited" waits until a key is deleted or expires, for example until a lock becomes free.
//
// It watches the key, and also reads the key at its expiry time. A read shows the expiry at once. The watch reports
// it only when the store removes the record, which can be seconds later.
type awaited struct {
	kv  *client.Client
	key []byte
	// value is optional. If it is set, the key also counts as removed once it holds any other value.
	value []byte
	// ttl is the key's expected TTL, and so the furthest that its expiry can lie ahead. The waiter never pauses
	// longer than this before it reads the key again.
	ttl time.Duration
}

func (a awaited) awaitRemoval(ctx context.Context) error {
	for _, err := range a.removals(ctx) {
		return err
	}
	return nil
}

// removals waits for a.key to be deleted or to expire, and yields the version of each such removal. If the version is
// unknown, it yields anyVersion. The same removal may be reported twice.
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
				// If reading the key has failed, try again in a second. This cannot hide a permanent error, because
				// such an error also ends the watch, and the select above then yields it.
				due = time.After(time.Second)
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

// sighting is one observation of a key, made while waiting for the key to disappear. It comes from a watch event or a
// read. It says either that the key is gone, or when the key will expire.
type sighting struct {
	removal uint64    // the version at which the record was deleted or expired; zero if it still exists
	expiry  time.Time // when the record expires, if it exists
}

// report returns a callback that turns the watch events of a.key into sightings, and sends them to the channel. The
// callback sends one when the watch is established, and another after each change.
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

// readPause returns how long to wait before checking again whether the key has expired. Normally that is the time
// until the expiry. But this machine's clock may be wrong:
//   - If the expiry seems to have passed, the pause is the time since the expiry. Each pause is then twice the
//     previous one.
//   - If the expiry seems more than one TTL away, the pause is one TTL.
func (a awaited) readPause(expiry time.Time) time.Duration {
	return max(minReadPause, min(time.Until(expiry).Abs(), a.ttl))
}
