package scan

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/plural"
	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/report"
)

// pass is one scan of everything, and what the router had resident meanwhile.
type pass struct {
	name   string
	took   time.Duration
	keys   uint64
	before int64 // resident bytes when it began
	seen   []sample
}

// sample is one measurement of the router.
type sample struct {
	keys     uint64 // that had passed
	resident int64
}

const lookEvery = 100 * time.Millisecond

// scan goes through all keys one way.
func (r *run) scan(ctx context.Context, w walk) (*pass, error) {
	ready, err := r.cluster.Ready()
	if err != nil {
		return nil, err
	}
	var router []usage.Process
	for _, p := range ready.Processes() {
		if p.Kind == "router" {
			router = append(router, p)
		}
	}
	p := &pass{name: w.name}
	if p.before, err = resident(router); err != nil {
		return nil, err
	}
	var passed atomic.Uint64
	watched, stop := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { p.watch(watched, router, &passed) })
	defer watching.Wait()
	defer stop()
	begin := time.Now()
	err = w.do(ctx, r.cluster.Endpoints(w.target)[0], ascending(&passed))
	p.took, p.keys = time.Since(begin), passed.Load()
	stop()
	watching.Wait()
	switch {
	case err != nil:
		return nil, fmt.Errorf("after %s: %w", plural.Of(p.keys, "key"), err)
	case p.keys != r.there:
		return nil, fmt.Errorf("found %d of %s", p.keys, plural.Of(r.there, "key"))
	}
	r.say("scanned %s keys by %s in %v: the router grew by %s", report.Count(float64(p.keys)), p.name, p.took.Round(time.Second), report.Bytes(p.growth()))
	return p, nil
}

// ascending counts keys that come in order, each once.
func ascending(passed *atomic.Uint64) func(key []byte) error {
	var last []byte
	return func(key []byte) error {
		if last != nil && bytes.Compare(key, last) <= 0 {
			return fmt.Errorf("%q comes behind %q", key, last)
		}
		last = append(last[:0], key...)
		passed.Add(1)
		return nil
	}
}

// watch looks at the router until ctx ends.
func (p *pass) watch(ctx context.Context, router []usage.Process, passed *atomic.Uint64) {
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for {
		select {
		case <-look.C:
		case <-ctx.Done():
			return
		}
		if bytes, err := resident(router); err == nil {
			p.seen = append(p.seen, sample{passed.Load(), bytes})
		}
	}
}

func resident(processes []usage.Process) (sum int64, err error) {
	samples, err := usage.Take(processes)
	for _, s := range samples {
		sum += s.RSSBytes
	}
	return sum, err
}

// peak is the maximum resident memory while keys [first, end) were scanned.
func (p *pass) peak(first, end uint64) int64 {
	most := p.before
	for _, m := range p.seen {
		if m.keys >= first && m.keys < end {
			most = max(most, m.resident)
		}
	}
	return most
}

// growth is by how much the router grew at most.
func (p *pass) growth() int64 { return p.peak(0, p.keys+1) - p.before }
