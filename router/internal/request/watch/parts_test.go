package watch

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/partition"
)

// A watch looks for parts that are behind, then takes its queue, and then sleeps. The queue may
// overflow between the first two steps, when the notifications of its events are used up.
func TestAnOverflowWakesItsWatch(t *testing.T) {
	c := &cursor{}
	parts := []part{{mark: mark{hashes: partition.Whole}, cursor: c, live: true}}
	p := &parts[0]
	w := &watch{hub: NewHub(Config{Metrics: prometheus.NewRegistry()}), wake: make(chan struct{}, 1), parts: parts}
	for version := uint64(1); p.live; version++ {
		w.offer(c, 0, position{history{generation: 1}, version}, &event{})
		select {
		case <-w.wake:
		default:
			t.Fatalf("change %d did not wake the watch; its part is live: %v", version, p.live)
		}
	}
}

// F10. A cursor stores its position only after it has offered a page to all watches.
func TestATokenCoversAChangeThatItsCursorIsStillDistributing(t *testing.T) {
	h := NewHub(Config{Guard: guard.Open(), Metrics: prometheus.NewRegistry()})
	var cursors []*cursor
	for _, hashes := range partition.Even(2) {
		cursors = append(cursors, newCursor(h, hashes))
		cursors[len(cursors)-1].position.Store(&position{history{generation: 1}, 10})
	}
	w := idleMember(&shared{hub: h}, cursors).watch
	expect := func(when string, want ...uint64) {
		t.Helper()
		w.tokenDue = true
		marks, d := parseToken(*w.take(time.Now()).token, &w.issuer, &w.selection)
		if d != nil || marks[0].version != want[0] || marks[1].version != want[1] {
			t.Errorf("%s: %v, %v, want the versions %v", when, marks, d, want)
		}
	}
	expect("at first", 10, 10)
	w.offer(cursors[1], partition.Whole.Last, position{history{generation: 1}, 11}, &event{})
	expect("with the change", 10, 11)
	cursors[1].position.Store(&position{history{generation: 1}, 12})
	expect("after its page", 10, 12)

	w.fallBehind(&w.parts[0], position{history{generation: 1}, 9})
	expect("with a part that is behind", 9, 12)
	w.skipTo(&w.parts[0], position{history{generation: 1}, 15})
	w.goLive(&w.parts[0], cursors[0].position.Load())
	expect("with a part that is live beyond its cursor", 15, 12)
}

// F28. A shard that has gone back would reuse the versions up to the watch's, and a live watch skips those.
func TestAWatchThatChangesItsCursorAsksAStoreUnlessTheShardHasOnlySplit(t *testing.T) {
	h := NewHub(Config{Guard: guard.Open(), Metrics: prometheus.NewRegistry()})
	from := position{history{1, 7}, 10}
	for at, want := range map[position]bool{
		from: true, {history{2, 8}, 10}: true,
		{history{1, 7}, 9}: false, {history{1, 8}, 10}: false, {history{2, 8}, 9}: false,
	} {
		w := &watch{hub: h, parts: []part{{mark: mark{partition.Whole, from}, cursor: newCursor(h, partition.Whole), verified: true}}}
		w.unbind(w.parts)
		w.parts[0].cursor = newCursor(h, partition.Whole)
		if _, _, live := w.goLive(&w.parts[0], &at); live != want {
			t.Errorf("with a cursor at %+v, the watch is live: %v", at, live)
		}
	}
}
