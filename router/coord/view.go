package coord

import (
	"bytes"
	"iter"
	"maps"

	"github.com/miruvor/miruvor/router/client"
)

// View is what a process knows of some keys.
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

// mirror holds the values of the watched keys. The zero value has seen no event.
type mirror struct {
	values  map[string][]byte // nil until the watch has delivered all initial records
	loading map[string][]byte // collects the new values between EventReset and EventReady
	stale   error
}

// apply applies an event, and reports whether m.values or m.stale has changed. The renewal of a key changes neither.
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
	case event.Kind != client.EventPut:
		delete(values, key)
		return present
	case event.ValueOmitted: // skip the event, because a later event of this key follows
		return false
	}
	values[key] = event.Value
	return !present || !bytes.Equal(old, event.Value)
}

func sameValues(a, b map[string][]byte) bool { return maps.EqualFunc(a, b, bytes.Equal) }
