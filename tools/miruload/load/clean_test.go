package load_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/tools/miruload/load"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// remoteStore is a store that, like a real one, applies a write even if its caller has stopped waiting.
type remoteStore struct {
	*store
	putTakes  time.Duration
	downUntil time.Time // deletions fail until then
	inFlight  sync.WaitGroup
}

func (s *remoteStore) Put(ctx context.Context, key, value []byte) error {
	done := make(chan error, 1)
	s.inFlight.Go(func() {
		<-time.After(s.putTakes)
		done <- s.store.Put(context.WithoutCancel(ctx), key, value)
	})
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return errUnknown
	}
}

// Keys returns pages of seven keys.
func (s *remoteStore) Keys(_ context.Context, prefix, cursor string) (keys []string, next string, _ error) {
	keys = slices.DeleteFunc(s.keys(), func(key string) bool { return key <= cursor || !strings.HasPrefix(key, prefix) })
	if len(keys) <= 7 {
		return keys, "", nil
	}
	return keys[:7], keys[6], nil
}

func (s *remoteStore) Delete(_ context.Context, keys []string) (int, error) {
	if time.Now().Before(s.downUntil) {
		return 0, errUnknown
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range keys {
		delete(s.rows, key)
	}
	return len(keys), nil
}

const runPrefix = "app/miruload-5f0c91ab/"

func loadOn(t *testing.T, s *remoteStore) *load.Load {
	t.Helper()
	c := config(s.store, "insert=1")
	c.Connections, c.Prefix = []target.KV{s}, runPrefix
	l, err := load.New(c)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func TestThePrefixDoesNotPushAKeyOverTheLimit(t *testing.T) {
	for size, want := range map[int]int{4: 4 + len(runPrefix), 4078: 4096, 4079: 4096, 4096: 4096} {
		c := config(newStore(0), "get")
		c.Prefix, c.KeyBytes = runPrefix, size
		l, err := load.New(c)
		if err != nil {
			t.Fatal(err)
		}
		if key := string(l.Key(1)); len(key) != want || !strings.HasPrefix(key, runPrefix) || key == string(l.Key(2)) {
			t.Errorf("size %d gives %.50q of %d bytes, want %d", size, key, len(key), want)
		}
	}
}

func TestWritesInFlightAtAnInterruptLeaveNoKeys(t *testing.T) {
	phases := map[string]func(context.Context, *load.Load) error{
		"fill": func(ctx context.Context, l *load.Load) error { return l.Fill(ctx) },
		"run": func(ctx context.Context, l *load.Load) error {
			_, err := l.Run(ctx)
			return err
		},
	}
	for name, phase := range phases {
		// A quick write is waited for. A slow one is abandoned, and takes effect after the first deletions.
		for putTakes, within := range map[time.Duration]time.Duration{time.Second: 2 * time.Second, 9 * time.Second: 15 * time.Second} {
			waittest.InVirtualTime(t, func(t *testing.T) {
				s := &remoteStore{store: newStore(0), putTakes: putTakes}
				l, begin := loadOn(t, s), time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
				defer cancel()
				if phase(ctx, l) == nil {
					t.Fatalf("the %s was not interrupted", name)
				}
				done, err := load.Clean(t.Context(), s, runPrefix, l.Settled(), func(int) {})
				took := time.Since(begin)
				s.inFlight.Wait()
				if err != nil || done.Deleted == 0 || len(s.keys()) > 0 || took > within {
					t.Errorf("%s with puts of %v: %+v after %v (%v), and %d keys are left", name, putTakes, done, took, err, len(s.keys()))
				}
			})
		}
	}
}

func TestCleanOutlastsAnOutageAndLeavesOtherKeys(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := &remoteStore{store: newStore(0)}
		others := []string{"0000000000000000", "app/0000000000000000", runPrefix + "notes", "app/miruload-5f0c91ac/0000000000000000"}
		for _, key := range others {
			s.rows[key] = nil
		}
		if err := loadOn(t, s).Fill(t.Context()); err != nil {
			t.Fatal(err)
		}
		clean := func(prefix string) (load.Cleaned, error) {
			return load.Clean(t.Context(), s, prefix, time.Time{}, func(int) {})
		}
		if _, err := clean("app/"); err == nil {
			t.Error("the prefix of an application was accepted")
		}
		s.downUntil = time.Now().Add(100 * time.Second)
		if _, err := clean(runPrefix); err == nil {
			t.Error("a long outage was not reported")
		}
		if done, err := clean(runPrefix); err != nil || done != (load.Cleaned{Deleted: 100, Foreign: 1}) || !slices.Equal(s.keys(), others) {
			t.Errorf("%+v (%v), and these keys are left: %q", done, err, s.keys())
		}
	})
}

func TestKeysWithoutAPrefixKeepTheirSize(t *testing.T) {
	l, err := load.New(config(newStore(0), "get"))
	if err != nil || string(l.Key(0)) != "0000000000000000" {
		t.Errorf("the studies' keys have changed (%v)", err)
	}
}
