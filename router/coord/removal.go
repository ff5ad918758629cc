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
	// anyVersion is a placeholder for "the key is gone, but the version of its deletion is unknown". A process that
	// waits for a lock ignores deletions with an outdated version. The placeholder is the highest possible version,
	// so that it is never ignored.
	anyVersion = math.MaxUint64
	// A waiting process polls a key, such as a lock's, around the time when the key should expire. minReadPause is
	// the shortest pause between two of those reads.
	minReadPause = 20 * time.Millisecond
)

// awaited lets a process wait until a key is deleted or expires. An example is the key of a lock that another process
// holds.
//
// The process watches the key. But a watch reports an expiry only when the store removes the record, which takes
// seconds if many keys expire together. A read shows the expiry at once, so the process also reads the key at its
// expiry time.
type awaited struct {
	kv  *client.Client
	key []byte
	// value is optional. If it is set, the key also counts as removed once it holds any other value.
	value []byte
	// ttl is the TTL that the record is expected to have. It caps the pause between two reads that check whether the
	// record has expired.
	ttl time.Duration
}

// awaitRemoval waits until the record under a.key is deleted or expires.
func (a awaited) awaitRemoval(ctx context.Context) error {
	for _, err := range a.removals(ctx) {
		return err
	}
	return nil
}

// removals yields a version whenever a.key is deleted or expires. This is the version of that change, or anyVersion
// if it is unknown. The same removal may be reported twice.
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
				// The read has failed, so try again in a second. The error need not be reported here. If its cause is
				// permanent, the watch on the key fails too, and the select above yields that error.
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

// report returns a callback that turns the watch events of a.key into sightings, and sends them to the channel. A
// sighting says either that the key is gone, or when it will expire. The callback sends one when the watch is
// established, and another after each change.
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

// readPause returns how long to wait before checking again whether the record has expired. Normally that is the time
// until its expiry, but this machine's clock may be wrong:
//   - If the clock is ahead, the record seems overdue. A record that is 1 s overdue is checked again after 1 s, then
//     after 2 s, and so on.
//   - If the clock is behind, the expiry seems too far away. So the pause is capped at the TTL.
func (a awaited) readPause(expiry time.Time) time.Duration {
	return max(minReadPause, min(time.Until(expiry).Abs(), a.ttl))
}
