package watch

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// wrongEvents returns the error for a watcher that has missed an event, or has got an event twice or out of order.
func wrongEvents(format string, args ...any) error {
	return runner.CheckError{Err: fmt.Errorf("safety violation: %s", fmt.Sprintf(format, args...))}
}

const (
	// The constant "opening" limits how many watches are being set up at once. Each further watch starts when an
	// earlier one is established.
	opening = 200
	// stripes is the number of histograms for the delays of watch events. The watchers are spread over several
	// histograms to reduce lock contention.
	stripes = 16
	// lookEvery is the polling interval while the benchmark waits for the watchers to receive all events.
	lookEvery = 5 * time.Millisecond
)

// audience holds the watchers of one measurement. Each watcher is a goroutine.
type audience struct {
	scenario scenario
	watchers int
	origin   time.Time
	written  []uint32      // The number of puts that each key had before the watches began.
	timeout  time.Duration // A watch must begin, and an event must arrive, within this time.

	expected int64
	received atomic.Int64
	delays   [stripes]struct {
		sync.Mutex
		micros *hdr.Histogram
	}

	ctx     context.Context // a context that ends as soon as any watcher fails
	fail    context.CancelCauseFunc
	running sync.WaitGroup
}

func newAudience(sc scenario, watchers int, w *writer) *audience {
	a := &audience{scenario: sc, watchers: watchers, origin: w.origin, written: slices.Clone(w.written), timeout: 30 * time.Second}
	a.ctx, a.fail = context.WithCancelCause(context.Background())
	for i := range a.delays {
		a.delays[i].micros = newHistogram()
	}
	return a
}

func newHistogram() *hdr.Histogram { return hdr.New(1, (10 * time.Minute).Microseconds(), 3) }

// start starts all watchers, and returns when their watches are established.
func (a *audience) start(ctx context.Context, connections []target.Watcher) error {
	ready := make(chan struct{}, a.watchers)
	for n := range a.watchers + opening {
		if n < a.watchers {
			a.running.Go(func() { a.watch(connections[n%len(connections)], n, ready) })
		}
		if n < opening {
			continue
		}
		select {
		case <-ready:
		case <-time.After(a.timeout):
			return fmt.Errorf("only %d of %d watches have begun", n-opening, a.watchers)
		case <-a.ctx.Done():
			return a.failure()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// watch runs the watcher with the given number. The watcher expects each put of its keys exactly once and in order.
func (a *audience) watch(kv target.Watcher, n int, ready chan<- struct{}) {
	key, first, keys := keyOf(n), n, 1
	if a.scenario.shared {
		key, first, keys = []byte(keyPrefix), 0, a.scenario.keys
	}
	seen := slices.Clone(a.written[first : first+keys])
	delays := &a.delays[n%stripes]
	err := kv.Watch(a.ctx, key, a.scenario.shared, func() { ready <- struct{}{} }, func(value []byte) {
		now := time.Since(a.origin)
		s, ok := stampOf(value)
		at := s.key - first
		if !ok || at < 0 || at >= keys {
			a.fail(wrongEvents("watcher %d got a value that is not of its keys: %x", n, value))
			return
		}
		if s.number != seen[at]+1 {
			a.fail(wrongEvents("watcher %d got put %d of %s after put %d", n, s.number, keyOf(s.key), seen[at]))
			return
		}
		seen[at]++
		delays.Lock()
		// RecordValue fails only for a delay above the histogram's limit of ten minutes. The benchmark would time out
		// long before that.
		_ = delays.micros.RecordValue((now - s.due).Microseconds())
		delays.Unlock()
		a.received.Add(1)
	})
	a.fail(fmt.Errorf("watcher %d: %w", n, err))
}

// await waits until the watchers have received the events of all puts so far. The argument is the number of puts
// since the previous call.
func (a *audience) await(ctx context.Context, puts int) error {
	if a.scenario.shared {
		puts *= a.watchers
	}
	a.expected += int64(puts)
	look, late := time.NewTicker(lookEvery), time.After(a.timeout)
	defer look.Stop()
	for a.received.Load() < a.expected {
		select {
		case <-look.C:
		case <-late:
			return wrongEvents("%d of %d events have not arrived after %v", a.expected-a.received.Load(), a.expected, a.timeout)
		case <-a.ctx.Done():
			return a.failure()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return a.failure()
}

// takeDelays returns a histogram of the events' delays since the previous call, in microseconds.
func (a *audience) takeDelays() *hdr.Histogram {
	all := newHistogram()
	for i := range a.delays {
		stripe := &a.delays[i]
		stripe.Lock()
		all.Merge(stripe.micros)
		stripe.micros.Reset()
		stripe.Unlock()
	}
	return all
}

// failure returns the first error of any watcher, or nil.
func (a *audience) failure() error { return context.Cause(a.ctx) }

func (a *audience) stop() {
	a.fail(nil)
	a.running.Wait()
}
