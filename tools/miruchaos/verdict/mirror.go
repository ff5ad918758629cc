package verdict

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/miruvor/miruvor/router/client"
)

// Mirror is the state that a watcher builds from its events. It is safe for concurrent use.
//
// Each key's versions must rise. Versions are not consecutive, so a missing change shows in two
// other ways: a counter skips a number, or the mirror never equals the end state.
type Mirror struct {
	counterPrefix string

	mu        sync.Mutex
	keys      map[string]entry // nil until the watch begins to send the initial state
	ready     bool
	counts    Counts
	violation error
}

// entry is a key's last change.
type entry struct {
	value   []byte
	version uint64
	removed bool
}

// Counts says what a mirror has seen.
type Counts struct {
	Changes int // the changes received after the initial state was complete
	// HistoryGone counts how often the watch began again with a full state, after it had received a complete one.
	HistoryGone int
}

// NewMirror returns an empty Mirror. The keys with the given prefix are counters, and must only ever be incremented
// by one.
func NewMirror(counterPrefix string) *Mirror { return &Mirror{counterPrefix: counterPrefix} }

// Apply checks and applies the next event. The watch must have asked for the initial state, and all values
// must be small.
func (m *Mirror) Apply(e client.Event) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.violation == nil {
		m.violation = m.apply(e)
	}
}

func (m *Mirror) apply(e client.Event) error {
	switch {
	case e.Kind == client.EventReset:
		if m.ready {
			m.counts.HistoryGone++
		}
		m.keys, m.ready = map[string]entry{}, false
	case m.keys == nil:
		return fmt.Errorf("the event %v came before the state began", e.Kind)
	case e.Kind == client.EventReady:
		m.ready = true
	case e.Kind != client.EventProgress:
		return m.change(e)
	}
	return nil
}

func (m *Mirror) change(e client.Event) error {
	key := string(e.Key)
	last, known := m.keys[key]
	switch {
	case e.Version <= last.version && !m.ready:
		return nil // the changes during the scan may be older than its records
	case e.Version <= last.version:
		return fmt.Errorf("%s: version %d follows version %d", key, e.Version, last.version)
	case e.ValueOmitted:
		return fmt.Errorf("%s: the small value of version %d is left out", key, e.Version)
	case m.ready && e.Kind != client.EventPut && (!known || last.removed):
		return fmt.Errorf("%s: version %d removes a record whose put is missing", key, e.Version)
	case strings.HasPrefix(key, m.counterPrefix) && (known || m.ready) && !follows(e.Value, last.value):
		return fmt.Errorf("%s: a gap in the changes: the counter goes from %q to %q at version %d", key, last.value, e.Value, e.Version)
	}
	m.keys[key] = entry{value: e.Value, version: e.Version, removed: e.Kind != client.EventPut}
	if m.ready {
		m.counts.Changes++
	}
	return nil
}

// follows reports whether next == last+1, as decimal numbers. A missing key counts as zero.
func follows(next, last []byte) bool {
	n, _ := strconv.Atoi(string(last))
	return string(next) == strconv.Itoa(n+1)
}

// Violation returns the first event that broke a guarantee, or nil.
func (m *Mirror) Violation() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.violation
}

// Counts returns the counts so far.
func (m *Mirror) Counts() Counts {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.counts
}

var errIncomplete = errors.New("its state is not complete")

// Ready returns an error until the mirror has received the watch's complete initial state.
func (m *Mirror) Ready() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.ready {
		return errIncomplete
	}
	return nil
}

// Equals returns nil if the mirror holds exactly the given records, and otherwise describes a difference. The caller
// should retry, because the mirror may only be lagging.
func (m *Mirror) Equals(records []client.Record) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.ready {
		return errIncomplete
	}
	rest := maps.Clone(m.keys)
	maps.DeleteFunc(rest, func(_ string, e entry) bool { return e.removed })
	for _, r := range records {
		have, ok := rest[string(r.Key)]
		if !ok {
			return fmt.Errorf("it lacks %s, which is %q at version %d", r.Key, r.Value, r.Version)
		}
		if have.version != r.Version || !bytes.Equal(have.value, r.Value) {
			return fmt.Errorf("it has %s as %q at version %d, which is %q at version %d", r.Key, have.value, have.version, r.Value, r.Version)
		}
		delete(rest, string(r.Key))
	}
	if len(rest) > 0 {
		return fmt.Errorf("it still has %q", slices.Sorted(maps.Keys(rest)))
	}
	return nil
}
