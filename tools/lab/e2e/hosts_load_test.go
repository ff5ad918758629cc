package e2e

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/client"
)

const (
	mixedPause    = 50 * time.Millisecond // between two calls of one caller
	mixedCounters = 8                     // counters that each transaction raises together
)

// mixedLoad runs on all routers of a fleet. Its clients retry for so long that no call may fail.
type mixedLoad struct {
	*fleet
	stopCallers, stopWatch context.CancelFunc
	callers, watcher       sync.WaitGroup
	writers                []*ledgerWriter
	reads                  *verifiedLoad

	commits, watched, longest atomic.Int64
}

// ledgerWriter writes the keys ledger/0, ledger/1 and so on of one namespace.
type ledgerWriter struct {
	kv           *client.Client
	acknowledged atomic.Int64
}

func ledgerKey(n int64) []byte { return fmt.Append(nil, "ledger/", n) }

func (f *fleet) beginMixedLoad() *mixedLoad {
	ctx, stop := context.WithCancel(f.t.Context())
	l := &mixedLoad{fleet: f, stopCallers: stop}
	for _, namespace := range []string{"", "tenant-0", "tenant-1", "tenant-2", "tenant-3"} {
		kv, err := client.Open(ctx, addrsOf(f.routers), client.Options{Namespace: namespace, PlainKeys: true, Timeout: time.Minute})
		if err != nil {
			f.t.Fatal(err)
		}
		f.t.Cleanup(func() { kv.Close() })
		l.writers = append(l.writers, &ledgerWriter{kv: kv})
	}
	l.beginWatch()
	f.t.Cleanup(l.callers.Wait)
	for _, w := range l.writers {
		l.repeat(ctx, &w.acknowledged, func(ctx context.Context) error {
			_, err := w.kv.Put(ctx, ledgerKey(w.acknowledged.Load()), []byte("x"))
			return err
		})
	}
	l.repeat(ctx, &l.commits, l.raiseCounters)
	l.reads = f.beginVerifiedLoad("--endpoints="+addrsOf(f.routers[1:]), "--rate=50", "--mix=read=1,update=1")
	return l
}

func (l *mixedLoad) beginWatch() {
	ctx, stop := context.WithCancel(l.t.Context())
	l.stopWatch = stop
	l.t.Cleanup(l.watcher.Wait)
	events, err := l.writers[0].kv.StartWatch(ctx, client.Watch{Prefix: []byte("ledger/")})
	if err != nil {
		l.t.Fatal(err)
	}
	l.watcher.Go(func() {
		for e, err := range events {
			if err != nil && ctx.Err() == nil {
				l.t.Error("the watch has ended: ", err)
			}
			if e.Kind == client.EventPut {
				l.watched.Add(1)
			}
		}
	})
}

// repeat starts a caller, which completes its last call when ctx ends.
func (l *mixedLoad) repeat(ctx context.Context, done *atomic.Int64, call func(context.Context) error) {
	l.callers.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(mixedPause) {
			began := time.Now()
			if err := call(context.WithoutCancel(ctx)); err != nil {
				l.t.Error("a write has failed: ", err)
				return
			}
			done.Add(1)
			l.longest.Store(max(l.longest.Load(), int64(time.Since(began))))
		}
	})
}

// raiseCounters checks in one transaction that all counters are equal, and raises them.
func (l *mixedLoad) raiseCounters(ctx context.Context) error {
	return l.writers[0].kv.Transact(ctx, func(tx *client.Tx) error {
		for i := range mixedCounters {
			key := fmt.Append(nil, "counter/", i)
			record, _, err := tx.Get(key)
			if err != nil {
				return err
			}
			if n, _ := strconv.ParseInt(string(record.Value), 10, 64); n != l.commits.Load() {
				return fmt.Errorf("safety violation: %s is %d after %d commits", key, n, l.commits.Load())
			}
			tx.Put(key, fmt.Append(nil, l.commits.Load()+1))
		}
		return nil
	})
}

// awaitProgress waits until every caller has completed many more calls, which together reach all shards.
func (l *mixedLoad) awaitProgress() {
	l.t.Helper()
	counts := []*atomic.Int64{&l.commits, &l.watched}
	for _, w := range l.writers {
		counts = append(counts, &w.acknowledged)
	}
	targets := make([]int64, len(counts))
	for i, count := range counts {
		targets[i] = count.Load() + 100
	}
	eventually(l.t, 3*time.Minute, "the load to go on", func() error {
		for i, count := range counts {
			if n := count.Load(); n < targets[i] {
				return fmt.Errorf("caller %d is at %d of %d", i, n, targets[i])
			}
		}
		return nil
	})
}

func (l *mixedLoad) takeLongest() time.Duration {
	return time.Duration(l.longest.Swap(0)).Round(time.Millisecond)
}

// finish ends the load, and checks that every acknowledged write is stored, and was reported once to the watch.
func (l *mixedLoad) finish() {
	l.reads.finish()
	l.stopCallers()
	l.callers.Wait()
	for _, w := range l.writers {
		stored, err := w.kv.Count(l.t.Context(), client.Range{Prefix: []byte("ledger/")})
		if err != nil || int64(stored) != w.acknowledged.Load() {
			l.t.Errorf("safety violation: %d of %d acknowledged keys are stored: %v", stored, w.acknowledged.Load(), err)
		}
	}
	eventually(l.t, time.Minute, "the watch to report each write once", func() error {
		if got, want := l.watched.Load(), l.writers[0].acknowledged.Load(); got != want {
			return fmt.Errorf("%d events for %d writes", got, want)
		}
		return nil
	})
	l.stopWatch()
	l.t.Logf("%d transactions, and %d writes in the root", l.commits.Load(), l.watched.Load())
}

// expectMessagesAndInvalidations checks that a subscriber and a caching client hear of another router's client.
func (f *fleet) expectMessagesAndInvalidations() {
	f.t.Helper()
	listener, speaker := redistest.Dial(f.t, f.routers[0].redis), redistest.Dial(f.t, f.routers[1].redis)
	defer listener.Close()
	defer speaker.Close()
	for _, command := range []string{"hello 3", "client tracking on", "get cached", "subscribe news"} {
		if reply := listener.Do(strings.Fields(command)...); strings.HasPrefix(reply, "-") {
			f.t.Fatalf("%s: %s", command, reply)
		}
	}
	speaker.Do("publish", "news", "hello")
	expectText(f.t, listener.Answer(), "hello")
	speaker.Do("set", "cached", "1")
	expectText(f.t, listener.Answer(), "invalidate")
}
