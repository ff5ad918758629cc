package load

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// Load sends a workload to the system under test. Call Fill if the keys do not exist yet, and then Run. Calls of Run
// must not overlap.
type Load struct {
	config       Config
	mix          workload.Mix
	distribution workload.Distribution
	shared       *shared
	// callers is the number of sending goroutines started so far, over all calls of Run. Each new goroutine includes
	// this number in its random seed, so that no two send the same operations.
	callers uint64
}

// New validates the configuration and returns a load generator. It sends no requests yet.
func New(c Config) (*Load, error) {
	c = c.WithDefaults()
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if len(c.Connections) == 0 {
		return nil, errors.New("no connection to put the load on")
	}
	l := &Load{config: c, shared: &shared{
		config:     c,
		population: workload.NewPopulation(c.Keys),
		recorder:   newRecorder(c.Callers),
		run:        rand.Uint64(),
	}}
	var err error
	if l.mix, err = workload.ParseMix(c.Mix); err != nil {
		return nil, err
	}
	if l.distribution, err = workload.NewDistribution(c.Distribution, c.Keys); err != nil {
		return nil, err
	}
	names, err := c.keys()
	if err != nil {
		return nil, err
	}
	if c.OrderedKeys {
		names = names.Ordered()
	}
	l.shared.keys = layout{prefix: c.Prefix, names: names, size: c.KeyBytes, ranges: l.mix.Share[workload.Range] > 0}
	if _, ok := c.Connections[0].(target.Ranger); l.shared.keys.ranges && !ok {
		return nil, fmt.Errorf("target %s runs no transactions over ranges: choose miruvor or etcd, or another mix", c.Target)
	}
	if c.Verify {
		l.shared.ledger = newLedger(l.shared.run, c.ValueBytes)
	}
	return l, nil
}

// Key returns the key with the given index.
func (l *Load) Key(index uint64) []byte { return l.shared.keys.key(index) }

// Judge verifies a value that was read outside this Load, for example from a copy of the cluster's data. "index"
// identifies the key, and the value is checked against what the Load has written. Call Judge after the last Run, and
// get the result from Verdict. Config.Verify must be set.
func (l *Load) Judge(index uint64, value []byte, found bool) {
	ledger := l.shared.ledger
	ledger.endRead(index, ledger.beginRead(index), value, found)
}

// Verdict reports whether any reads returned stale or wrong values. It covers the Load's own reads, and any reads
// that the caller has submitted through Judge. Config.Verify must be set.
func (l *Load) Verdict() *result.Verify { return l.shared.ledger.verdict() }

// Run generates the load and returns the measurements. If ctx ends after the warm-up, Run returns the results so far
// together with the error.
func (l *Load) Run(ctx context.Context) (*result.Run, error) {
	start := time.Now()
	w := window{begin: start.Add(l.config.Warmup)}
	w.end = w.begin.Add(l.config.Duration)
	l.shared.schedule = closed{w}
	if l.config.Rate > 0 {
		l.shared.schedule = newOpen(w, start, l.config.Rate)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	calls, abandon := withGrace(ctx)
	defer abandon()
	var callers sync.WaitGroup
	for n := range l.config.Callers {
		c := &caller{
			number: n,
			kv:     l.config.Connections[n%len(l.config.Connections)],
			ops:    workload.NewGenerator(l.mix, l.distribution, l.shared.population, l.config.Seed, l.callers),
			shared: l.shared,
		}
		l.callers++
		callers.Go(func() { c.work(ctx, calls) })
	}
	m := &measurement{load: l, window: w}
	err := m.watch(ctx)
	if err != nil {
		cancel()
	}
	callers.Wait() // this wait is bounded, because each operation has a timeout
	if err != nil && !m.interrupted {
		return nil, err
	}
	m.pass(l.shared.recorder.drain(), time.Time{})
	return m.result(start), err
}
