package coord

import (
	"bytes"
	"iter"
	"maps"

	"github.com/miruvor/miruvor/router/client"
)

// View is a process's local copy of watched state, such as an election's leader. It also says whether that copy may
// be out of date.
type View[T any] struct {
	Value T
	// Stale is nil while the process is in touch with the cluster. Otherwise it is the cause of the outage, and the
	// field Value may be out of date. Stale is set within about 5 s of an outage, and is nil again once the view has
	// caught up.
	Stale error
}

func valuesOf[T any](views iter.Seq2[View[T], error]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for view, err := range views {
			if !yield(view.Value, err) {
				return
			}
		}
	}
}

// mirror is a local copy of the watched keys and their values, built from a watch's events. The zero value is ready
// to use.
type mirror struct {
	values  map[string][]byte // nil until the watch has delivered all initial records
	loading map[string][]byte // collects the new values between EventReset and EventReady
	stale   error
}

// apply updates the local copy of the watched keys with an event. It returns true if a key or a value has changed. It
// also returns true at the beginning and the end of an outage. Renewing a key's TTL does not count as a change.
func (m *mirror) apply(event client.Event) bool {
	switch event.Kind {
	case client.EventReset:
		m.loading = map[string][]byte{}
	case client.EventReady:
		changed := m.values == nil || !sameValues(m.values, m.loading)
		m.values, m.loading = m.loading, nil
		return changed
	case client.EventInterrupted, client.EventCaughtUp:
		m.stale = event.Cause
		return m.values != nil
	case client.EventPut, client.EventDelete, client.EventExpire:
		if m.loading == nil {
			return applyChange(m.values, event)
		}
		applyChange(m.loading, event)
	case client.EventProgress:
	}
	return false
}

func applyChange(values map[string][]byte, event client.Event) (changed bool) {
	key := string(event.Key)
	old, present := values[key]
	switch {
	case event.Kind != client.EventPut, event.Type != client.TypeString:
		delete(values, key)
		return present
	// Skip an event without its value. A watch omits a value only if the key has changed again, so a newer event will
	// follow.
	case event.ValueOmitted:
		return false
	}
	values[key] = event.Value
	return !present || !bytes.Equal(old, event.Value)
}

func sameValues(a, b map[string][]byte) bool { return maps.EqualFunc(a, b, bytes.Equal) }
