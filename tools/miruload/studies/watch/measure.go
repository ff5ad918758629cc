package watch

import (
	"context"
	"errors"
	"time"

	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// measurement is the result of one watch benchmark on one system. It holds the cost of puts without and with
// watchers, and the number and delay of the events.
type measurement struct {
	alone, watched phase
	events         int64
	delay          result.Latency
}

// A phase is the result of one part of the benchmark. It says how many puts were made, and how much CPU time and
// memory the servers used.
type phase struct {
	puts int
	runner.Cost
}

// The main measurement lasts for Runner.Window, and the shorter steps divide that time by these constants.
// aloneDivisor is for the measurement without watchers. warmupDivisor is for each warm-up.
const (
	aloneDivisor  = 2
	warmupDivisor = 5
)

func (s *study) measure(ctx context.Context, sys system, sc scenario) (m measurement, err error) {
	running, err := sys.start(ctx)
	if err != nil {
		return m, err
	}
	defer running.Stop()
	var connections []target.Watcher
	for range 1 + min(s.Connections, s.Watchers) {
		kv, err := target.Open(ctx, sys.target, target.Options{Endpoints: running.Endpoints(sys.target)[:1]})
		if err != nil {
			return m, err
		}
		defer kv.Close()
		connections = append(connections, kv.(target.Watcher))
	}
	w := newWriter(connections[0], sc)
	if _, err := w.write(ctx, s.Window/warmupDivisor); err != nil {
		return m, err
	}
	if m.alone, err = charge(running.Processes, func() (int, error) { return w.write(ctx, s.Window/aloneDivisor) }); err != nil {
		return m, err
	}

	a := newAudience(sc, s.Watchers, w)
	defer a.stop()
	if err := a.start(ctx, connections[1:]); err != nil {
		return m, err
	}
	deliver := func(window time.Duration) (int, error) {
		puts, err := w.write(ctx, window)
		if err != nil {
			return 0, errors.Join(err, a.failure())
		}
		return puts, a.await(ctx, puts)
	}
	if _, err := deliver(s.Window / warmupDivisor); err != nil {
		return m, err
	}
	a.takeDelays()
	if m.watched, err = charge(running.Processes, func() (int, error) { return deliver(s.Window) }); err != nil {
		return m, err
	}
	m.delay = result.LatencyOf(a.takeDelays())
	m.events = m.delay.Count
	return m, nil
}

// charge measures the servers' CPU time and memory while the callback runs. The result also holds the number of puts
// that the callback reports.
func charge(servers []usage.Process, work func() (puts int, err error)) (p phase, err error) {
	p.Cost, err = runner.Charge(servers, func() (err error) {
		p.puts, err = work()
		return err
	})
	return p, err
}
