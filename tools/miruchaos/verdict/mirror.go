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

// Mirror rebuilds a copy of the watched keys from a watch's events, in order to check those events. It is safe for
// concurrent use.
//
// Each key's versions must rise. Versions are not consecutive, so a missed event must be detected in other ways:
//   - Some keys are counters that grow by one. A missed event makes their value skip a number.
//   - At the end, the copy must match the keys in the cluster.
type Mirror struct {
	counterPrefix string

	mu sync.Mutex
	// The map "keys" is the copy of the watched keys. It is nil until the watch begins to send the existing keys.
	keys      map[string]entry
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

// Counts holds statistics about the events that a watch has delivered.
type Counts struct {
	Changes int // the changes received after the watch had sent all existing keys
	// HistoryGone counts how often an established watch had to start over and send all keys again. A watch is
	// established once it has sent all existing keys.
	HistoryGone int
}

// NewMirror returns an empty Mirror, which checks the events of one watch. The workload must use the keys under
// counterPrefix as counters, and increment them only by one. If such a value skips a number, the Mirror knows that an
// event was missed.
func NewMirror(counterPrefix string) *Mirror { return &Mirror{counterPrefix: counterPrefix} }

// Apply checks the next event of a watch, and updates the Mirror's copy of the keys. The watch must begin by sending
// all existing keys. All values must be small enough to be included in their events.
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
		// Ignore the event. While a watch is still sending the existing keys, it may deliver a change that is no
		// newer than the value already received.
		return nil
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

// follows reports whether a counter's new value is its previous value plus one. Both values are decimal text. An
// empty previous value counts as zero.
func follows(next, last []byte) bool {
	n, _ := strconv.Atoi(string(last))
	return string(next) == strconv.Itoa(n+1)
}

// Violation returns an error that describes the watch's first wrong event. It returns nil if all events were correct.
func (m *Mirror) Violation() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.violation
}

// Counts returns statistics about the events that the watch has delivered so far.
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

// Equals returns nil if the keys rebuilt from the watch's events are exactly the given records. Otherwise it
// describes a difference. The caller should retry, because the watch may only be lagging.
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
