package load_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/target"
)

// store is a target in memory. Every operation takes a while; a script may
// answer in its place.
type store struct {
	takes time.Duration
	// The store answers no request during this interval.
	stalls, goesOn time.Time
	// put and get may be nil. They are called with the lock held; put returns
	// whether the value is to be kept, get what is to be answered.
	put func(key string, value []byte) (keep bool, err error)
	get func(key string, value []byte) ([]byte, error)

	mu      sync.Mutex
	rows    map[string][]byte
	history map[string][][]byte
	puts    int
	gets    int
	busy    int // operations under way
	busiest int
}

func newStore(takes time.Duration) *store {
	return &store{takes: takes, rows: map[string][]byte{}, history: map[string][][]byte{}}
}

var (
	errRefused = errors.New("refused: busy")
	errUnknown = errors.New("unknown: the connection broke")
)

func (s *store) Get(ctx context.Context, key []byte) ([]byte, bool, error) {
	if err := s.wait(ctx); err != nil {
		return nil, false, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gets++
	value, found := s.rows[string(key)]
	if s.get == nil {
		return value, found, nil
	}
	value, err := s.get(string(key), value)
	return value, value != nil, err
}

func (s *store) Put(ctx context.Context, key, value []byte) error {
	if err := s.wait(ctx); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.puts++
	keep, err := true, error(nil)
	if s.put != nil {
		keep, err = s.put(string(key), value)
	}
	if keep {
		s.rows[string(key)] = value
		s.history[string(key)] = append(s.history[string(key)], bytes.Clone(value))
	}
	return err
}

func (s *store) Scan(ctx context.Context, start []byte, limit int) (records int, err error) {
	if err := s.wait(ctx); err != nil {
		return 0, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for key := range s.rows {
		if key >= string(start) && records < limit {
			records++
		}
	}
	return records, nil
}

func (s *store) Explain(err error) target.Failure {
	return target.Failure{Refused: errors.Is(err, errRefused), Reason: err.Error()}
}

func (s *store) Close() error { return nil }

func (s *store) wait(ctx context.Context) error {
	s.enter(1)
	defer s.enter(-1)
	takes := s.takes
	if at := time.Now().Add(takes); !at.Before(s.stalls) && at.Before(s.goesOn) {
		takes = time.Until(s.goesOn)
	}
	select {
	case <-time.After(takes):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *store) enter(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.busy += n
	s.busiest = max(s.busiest, s.busy)
}

// before is the value that a key had n writes ago.
func (s *store) before(key string, n int) []byte {
	h := s.history[key]
	return h[max(0, len(h)-1-n)]
}

func (s *store) keys() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var keys []string
	for key := range s.rows {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys
}

func near(t *testing.T, what string, got, want, tolerance float64) {
	t.Helper()
	if got < want*(1-tolerance) || got > want*(1+tolerance) {
		t.Errorf("%s: %g, want %g within %g %%", what, got, want, 100*tolerance)
	}
}
