package events

import (
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// record is the stored form of an event. Unknown fields are ignored, so a later release may add some.
type record struct {
	identity
	Event *pdpb.Event `json:"event"`
}

// Load gives an empty log the events that earlier leaders have saved, by their IDs. It drops a damaged one, because no
// event is worth a placement driver that cannot lead.
func (l *Log) Load(stored map[uint64][]byte, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.loadedAt = now
	for _, id := range slices.Sorted(maps.Keys(stored)) {
		l.lastID = id
		e := &entry{savedAt: now}
		if err := json.Unmarshal(stored[id], &e.record); err != nil || e.Event == nil || e.Event.Id != id {
			l.dropped = append(l.dropped, id)
			continue
		}
		e.inherited = e.lasts()
		l.entries = append(l.entries, e)
	}
}

// Save passes the changes that are due to the function, and does not call it if there are none. After an error, a
// later call passes them again. Only one goroutine may call Save, which holds no lock while the function runs.
func (l *Log) Save(now time.Time, write func(puts map[uint64][]byte, deletes []uint64) error) error {
	puts, deletes := l.takeUnsaved(now)
	if len(puts) == 0 {
		return nil
	}
	err := write(puts, deletes)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		l.dropped = l.dropped[len(deletes):]
		return nil
	}
	for _, e := range l.entries {
		if puts[e.Event.Id] != nil {
			e.unsaved = true
		}
	}
	return err
}

func (l *Log) takeUnsaved(now time.Time) (puts map[uint64][]byte, deletes []uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	puts = map[uint64][]byte{}
	for _, e := range l.entries {
		// An election cannot repeat within a term, and its write must not wait for a leader that may not last.
		repeats := e.Event.Count > 1 && e.Event.Type != pdpb.EventElection
		if !e.unsaved || len(puts) == maxPuts || (repeats && now.Sub(e.savedAt) < repeatSaveInterval) {
			continue
		}
		encoded, err := json.Marshal(e.record)
		invariant.NoError(err, "encode an event")
		puts[e.Event.Id] = encoded
		e.unsaved, e.savedAt = false, now
	}
	return puts, slices.Clone(l.dropped[:min(len(l.dropped), maxDeletes)])
}
