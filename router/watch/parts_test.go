package watch

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/shard/partition"
)

// A watch looks for parts that are behind, then takes its queue, and then sleeps. The queue may
// overflow between the first two steps, when the notifications of its events are used up.
func TestAnOverflowWakesItsWatch(t *testing.T) {
	c := &cursor{}
	p := &part{mark: mark{hashes: partition.Whole}, cursor: c, live: true}
	w := &watch{hub: NewHub(Config{Metrics: prometheus.NewRegistry()}), wake: make(chan struct{}, 1), parts: []*part{p}}
	for version := uint64(1); p.live; version++ {
		w.offer(c, 0, position{1, version}, &event{})
		select {
		case <-w.wake:
		default:
			t.Fatalf("change %d did not wake the watch; its part is live: %v", version, p.live)
		}
	}
}
