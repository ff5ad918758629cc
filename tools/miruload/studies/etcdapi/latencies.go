package etcdapi

import (
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// latencies collects the durations of calls that several goroutines make at a fixed rate.
type latencies struct {
	mu  sync.Mutex
	all []time.Duration
}

func (l *latencies) add(sent time.Time) {
	took := time.Since(sent)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, took)
}

// take returns the durations since the previous take, in ascending order.
func (l *latencies) take() []time.Duration {
	l.mu.Lock()
	all := l.all
	l.all = nil
	l.mu.Unlock()
	slices.Sort(all)
	return all
}

func percentile(title string, sorted []time.Duration, percent int) runner.Cell {
	if len(sorted) == 0 {
		return runner.Text(title, "-")
	}
	return runner.Text(title, report.Micros(sorted[(len(sorted)-1)*percent/100].Microseconds()))
}
