package watch

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// store delivers each put to its watchers at once, as often as copies says.
type store struct {
	target.KV
	copies func(put int) int

	mu       sync.Mutex
	puts     int
	watchers []func(key, value []byte)
}

func (s *store) Put(_ context.Context, key, value []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.puts++
	for _, deliver := range s.watchers {
		for range s.copies(s.puts) {
			deliver(key, value)
		}
	}
	return nil
}

func (s *store) Watch(ctx context.Context, prefix []byte, _ bool, ready func(), put func([]byte)) error {
	s.mu.Lock()
	s.watchers = append(s.watchers, func(key, value []byte) {
		if bytes.HasPrefix(key, prefix) {
			put(value)
		}
	})
	s.mu.Unlock()
	ready()
	<-ctx.Done()
	return ctx.Err()
}

func TestWatchersFindPlantedLossesAndRepeats(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const watchers, puts = 2, 20
		for _, c := range []struct {
			put, copies int
			says        string
		}{{1, 1, ""}, {1, 0, "after put 0"}, {5, 2, "got put"}, {puts, 0, "have not arrived"}} {
			for _, sc := range []scenario{{"own", watchers, false, 1000 * puts}, {"shared", 3, true, 1000 * puts}} {
				kv := &store{copies: func(put int) int {
					if put == c.put {
						return c.copies
					}
					return 1
				}}
				w := newWriter(kv, sc)
				a := newAudience(sc, watchers, w)
				if err := a.start(t.Context(), []target.Watcher{kv}); err != nil {
					t.Fatal(err)
				}
				if n, err := w.write(t.Context(), time.Millisecond); n != puts || err != nil {
					t.Fatalf("%d puts, %v", n, err)
				}
				a.timeout = 20 * time.Millisecond // all events have been delivered
				err := a.await(t.Context(), puts)
				a.stop()
				if c.says == "" && (err != nil || a.takeDelays().TotalCount() != a.expected) {
					t.Errorf("%s, without a bug: %v", sc.name, err)
				}
				if c.says != "" && (!errors.As(err, new(runner.CheckError)) || !strings.Contains(err.Error(), c.says)) {
					t.Errorf("%s, %d copies of put %d: got %v, want %q", sc.name, c.copies, c.put, err, c.says)
				}
			}
		}
	})
}
