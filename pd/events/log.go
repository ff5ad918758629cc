package events

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"math"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// Log is the list of events. Its zero value is empty, and its methods may be called concurrently.
//
// Each event has a topic, such as "a store is missing", and a subject, such as store 3. Three rules keep a noisy
// cause from displacing the rest:
//
//   - An event continues, and counts the repetition, if its topic and subject return within mergeWindow.
//   - A topic has at most maxPerTopic such events at a time. Further subjects share one event.
//   - A full list drops the oldest event of the topic that has the most.
type Log struct {
	mu sync.Mutex
	// entries is ordered by ID, and so by the time of creation.
	entries []*entry
	lastID  uint64
	// running has the entry of each running operation, by the operation's number.
	running map[uint64]*entry
	// dropped lists the IDs that have left the list, and may still be in etcd.
	dropped []uint64
	// loadedAt is when this leader took the list over.
	loadedAt time.Time
}

type entry struct {
	record
	// operations is how many of the event's operations are running.
	operations int
	// inherited is set if an earlier leader left the event unfinished, and this one has not seen its cause yet.
	inherited bool
	// unsaved is set if etcd lacks a change that matters. A new description alone does not, since it changes each second.
	unsaved bool
	// savedAt is the time of the last attempt to write the event, or of its loading. It is zero if etcd cannot have it.
	savedAt time.Time
}

// identity holds the hashes of an event's topic and subject.
type identity struct {
	Topic   uint64 `json:"topic"`
	Subject uint64 `json:"subject"`
}

// furtherSubjects is the subject of the event that stands for all those beyond maxPerTopic.
const furtherSubjects = 0

func identityOf(topic, subject string) identity {
	hash := func(text string) uint64 {
		h := fnv.New64a()
		_, _ = h.Write([]byte(text)) // a hash never fails
		return h.Sum64()
	}
	return identity{hash(topic), hash(subject)}
}

// List returns the events that still last, newest first, and then the others by their end, latest first.
func (l *Log) List(now time.Time) []*pdpb.Event {
	l.mu.Lock()
	defer l.mu.Unlock()
	var all []*pdpb.Event
	for _, e := range l.entries {
		if !e.endedBefore(now.Add(-maxAge)) {
			all = append(all, proto.CloneOf(e.Event))
		}
	}
	slices.SortFunc(all, func(a, b *pdpb.Event) int {
		return cmp.Or(cmp.Compare(cmp.Or(b.EndedMs, math.MaxInt64), cmp.Or(a.EndedMs, math.MaxInt64)), cmp.Compare(b.Id, a.Id))
	})
	return all
}

// Elected records that the named placement driver has become the leader.
func (l *Log) Elected(name string, now time.Time) {
	l.note(pdpb.EventElection, "", name, fmt.Sprintf("placement driver %s became the leader", name), now)
}

// Changed records an administrator's change of the given kind, such as [pdpb.ChangeOfSetting].
func (l *Log) Changed(kind, what string, now time.Time) {
	l.note(pdpb.EventChange, kind, what, what, now)
}

// note records an occurrence that takes no time.
func (l *Log) note(eventType, kind, subject, what string, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entryFor(eventType, identityOf(eventType+kind, subject), now)
	if e == nil {
		return
	}
	e.Event.Kind, e.Event.What = kind, shorten(what)
	e.Event.Count++
	e.end(now)
}

// entryFor returns the event that an occurrence continues, or else a new one with a count of zero. It returns nil if
// the list is full of events that still last.
func (l *Log) entryFor(eventType string, id identity, now time.Time) *entry {
	var further *entry
	others := 0
	for _, e := range l.entries {
		switch {
		case e.Topic != id.Topic || e.endedBefore(now.Add(-mergeWindow)):
		case e.Subject == id.Subject:
			return e
		case e.Subject == furtherSubjects:
			further = e
		default:
			others++
		}
	}
	if others >= maxPerTopic {
		if further != nil {
			return further
		}
		id.Subject = furtherSubjects
	}
	if !l.makeRoom(now) {
		return nil
	}
	l.lastID++
	e := &entry{record: record{id, &pdpb.Event{Id: l.lastID, Type: eventType, BeganMs: now.UnixMilli()}}}
	l.entries = append(l.entries, e)
	return e
}

// makeRoom drops events until one more fits, and reports whether it does. Old events are dropped only here, so that
// their age alone causes no write.
func (l *Log) makeRoom(now time.Time) bool {
	l.drop(func(e *entry) bool { return e.endedBefore(now.Add(-maxAge)) })
	for len(l.entries) >= maxEvents {
		sizes := map[uint64]int{}
		for _, e := range l.entries {
			sizes[e.Topic]++
		}
		var victim *entry
		for _, e := range l.entries {
			if !e.lasts() && (victim == nil || sizes[e.Topic] > sizes[victim.Topic]) {
				victim = e
			}
		}
		if victim == nil {
			return false
		}
		l.drop(func(e *entry) bool { return e == victim })
	}
	return true
}

func (l *Log) drop(matches func(*entry) bool) {
	for _, e := range l.entries {
		if matches(e) && !e.savedAt.IsZero() {
			l.dropped = append(l.dropped, e.Event.Id)
		}
	}
	l.entries = slices.DeleteFunc(l.entries, matches)
}

func (e *entry) lasts() bool { return e.Event.EndedMs == 0 }

func (e *entry) endedBefore(t time.Time) bool { return !e.lasts() && e.Event.EndedMs < t.UnixMilli() }

// begin counts one more occurrence, and makes the event last.
func (e *entry) begin() {
	e.Event.Count++
	e.Event.EndedMs, e.Event.EndEstimated = 0, false
	e.unsaved = true
}

// end never puts the end before the beginning, which may stem from another leader's clock.
func (e *entry) end(at time.Time) {
	e.Event.EndedMs = max(at.UnixMilli(), e.Event.BeganMs)
	e.inherited, e.unsaved = false, true
}

func shorten(text string) string {
	if short := fmt.Sprintf("%.*s", maxTextRunes, text); short != text {
		return short + "…"
	}
	return text
}
