package big

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
)

// sample is a cluster's memory and disk use at one moment.
type sample struct {
	at     time.Duration // the time since the sampling started
	loaded uint64        // the number of keys loaded so far
	stores []int64       // the resident memory of each running store, in bytes
	router int64
	disk   int64 // the total size of all data directories, in bytes
}

// watcher periodically records a cluster's memory and disk use, and the number of keys loaded so far.
type watcher struct {
	cluster *cluster.Cluster
	began   time.Time
	loaded  atomic.Uint64

	mu   sync.Mutex
	seen []sample
}

const watchEvery = time.Second

func (w *watcher) run(ctx context.Context) {
	look := time.NewTicker(watchEvery)
	defer look.Stop()
	for {
		if m, err := w.look(); err == nil { // Skip the sample after an error, which is expected while a store is down.
			w.mu.Lock()
			w.seen = append(w.seen, m)
			w.mu.Unlock()
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return
		}
	}
}

func (w *watcher) look() (sample, error) {
	ready, err := w.cluster.Ready()
	if err != nil {
		return sample{}, err
	}
	m := sample{at: time.Since(w.began), loaded: w.loaded.Load()}
	samples, err := usage.Take(ready.Processes())
	if err != nil {
		return sample{}, err
	}
	for _, s := range samples {
		switch s.Kind {
		case "kvnode":
			m.stores = append(m.stores, s.RSSBytes)
		case "router":
			m.router += s.RSSBytes
		}
	}
	for _, s := range ready.Stores {
		m.disk += usage.BytesBelow(s.DataDir)
	}
	return m, nil
}

func (w *watcher) samples() []sample {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.seen[:len(w.seen):len(w.seen)]
}
