package events

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// Observe takes the present health of the cluster. It begins an event for each new issue or notice, and ends the
// events of those that are gone.
func (l *Log) Observe(status *pdpb.ClusterStatusResponse, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	seen := map[*entry]int{}
	for _, issue := range status.Details {
		l.see(pdpb.EventIssue, issue, seen, now)
	}
	for _, notice := range status.Notices {
		l.see(pdpb.EventNotice, notice, seen, now)
	}
	for _, e := range l.entries {
		switch {
		case seen[e] > 1:
			e.Event.What += fmt.Sprintf(" (and %d more like it)", seen[e]-1)
		case seen[e] == 1, !e.lasts(), e.operations > 0:
		case !e.inherited:
			e.end(now)
		case now.Sub(l.loadedAt) >= inheritedGrace:
			e.end(l.loadedAt)
			e.Event.EndEstimated = true
		}
	}
}

// see records one entry of health, and counts it for its event. The first entry of an event describes it.
func (l *Log) see(eventType string, f *pdpb.Finding, seen map[*entry]int, now time.Time) {
	topic, subject := classify(f)
	e := l.entryFor(eventType, identityOf(eventType+" "+topic, subject), now)
	if e == nil {
		return
	}
	event := e.Event
	if event.Count == 0 || !e.lasts() {
		e.begin()
	}
	e.inherited = false
	if seen[e] == 0 {
		event.Kind, event.What, event.Store, event.Shard = f.Kind, shorten(f.What), f.Store, f.Shard
	}
	seen[e]++
	if f.Outage && !event.Outage {
		event.Outage, e.unsaved = true, true
	}
	if eventType == pdpb.EventIssue && f.Todo != "" && !event.ActionRequired {
		event.ActionRequired, e.unsaved = true, true
	}
}

// classify returns the topic and the subject of a health entry. An entry without a kind has only its text, whose
// figures change while it lasts. So the subject is the text without its figures, and the topic is its first words. A
// poor guess costs only a line too many or too few in the list.
func classify(f *pdpb.Finding) (topic, subject string) {
	switch f.Kind {
	case "":
	case pdpb.FindingRequestsTimeOut:
		return f.Kind, "" // The store, the shard and the router are those of the latest timeouts, and keep changing.
	case pdpb.FindingDrainStuck, pdpb.NoticeReplicasStay:
		return f.Kind, fmt.Sprint(f.Store) // The shard is only an example.
	default:
		return f.Kind, fmt.Sprintf("%d %d %d %s", f.Store, f.FromStore, f.Shard, f.Router)
	}
	var first, words []string
	previous := ""
	for word := range strings.FieldsSeq(f.What) {
		switch {
		case previous == "store" && isFigure(word):
			words = append(words, word)
			word = "" // an ID has no unit
		case isFigure(word), isFigure(previous): // A unit or a noun changes with its figure: "90 s", "2 min".
		default:
			words = append(words, word)
			if len(first) < topicWords && !strings.ContainsAny(word, "0123456789") {
				first = append(first, word)
			}
		}
		previous = word
	}
	return strings.Join(first, " "), strings.Join(words, " ")
}

// isFigure reports whether a word is a number, a duration or a time.
func isFigure(word string) bool {
	word = strings.Trim(word, "(),;:.%")
	if word == "" || word[0] < '0' || word[0] > '9' {
		return false
	}
	_, notNumber := strconv.ParseFloat(strings.ReplaceAll(word, ",", ""), 64)
	_, notDuration := time.ParseDuration(word)
	_, notTime := time.Parse(time.RFC3339, word)
	return notNumber == nil || notDuration == nil || notTime == nil
}
