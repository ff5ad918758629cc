package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/adminview"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

const (
	probePrefix  = "probe/"
	probeEvery   = 300 * time.Millisecond
	probeTimeout = 4 * time.Second
	// transactionProbe is the name of the probe that runs a transaction over all shards. It is the only probe that
	// locks keys.
	transactionProbe = "transactions"
)

// probes are the requests that the test repeats to see whether all shards are available. Only their success matters:
// no workload checks the keys that they write.
var probes = map[string]func(context.Context, *client.Client, [][]byte) error{
	"reads": func(ctx context.Context, kv *client.Client, keys [][]byte) (err error) {
		for _, answer := range kv.BatchGet(ctx, keys) {
			err = cmp.Or(err, answer.Err)
		}
		return err
	},
	"writes": func(ctx context.Context, kv *client.Client, keys [][]byte) error {
		_, err := kv.BatchWrite(ctx, puts(keys)...)
		return err
	},
	transactionProbe: func(ctx context.Context, kv *client.Client, keys [][]byte) error {
		_, err := kv.Txn(ctx, client.Txn{Then: puts(keys)})
		return err
	},
}

func puts(keys [][]byte) (ops []client.Op) {
	for _, key := range keys {
		ops = append(ops, client.PutOp(key, nil))
	}
	return ops
}

// promise checks that the cluster serves requests whenever `cluster health` says "healthy". Throughout the test it
// sends probes to all shards, and polls the health. A verdict.Outage detects when probes keep failing although the
// cluster is reported as healthy.
type promise struct {
	kv      *client.Client
	pd      *pdclient.Client
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex
	routes  []*pdpb.Route
	outages map[string]*verdict.Outage // keyed by the probe's name
	broken  error
	// transactionsPaused is set while the availability check must send no transactions (see pauseTransactions).
	transactionsPaused bool
}

func startPromise(ctx context.Context, c *cluster) (_ *promise, err error) {
	p := &promise{kv: c.kv, outages: map[string]*verdict.Outage{}}
	if p.routes, err = c.routes(ctx); err != nil {
		return nil, err
	}
	p.pd = c.placement()
	for name := range probes {
		p.outages[name] = &verdict.Outage{Limit: c.config.HealthWithin}
	}
	ctx, p.cancel = context.WithCancel(ctx)
	for name := range probes {
		p.running.Go(func() { repeat(ctx, probeEvery, func() { p.probe(ctx, name) }) })
	}
	p.running.Go(func() { repeat(ctx, probeEvery, func() { p.pollHealth(ctx, c) }) })
	return p, nil
}

// repeat calls a function again and again, with a pause after each call, until ctx ends.
func repeat(ctx context.Context, pause time.Duration, do func()) {
	for ctx.Err() == nil {
		do()
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

func (p *promise) stop() {
	p.cancel()
	p.running.Wait()
	_ = p.pd.Close()
}

// pauseTransactions stops the transactions with which the test checks availability, until the returned function is
// called. Use it before waiting for all transactions in the cluster to finish. Otherwise new ones would keep
// arriving, and the wait might never end.
func (p *promise) pauseTransactions() (resume func()) {
	set := func(paused bool) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.transactionsPaused = paused
	}
	set(true)
	return func() { set(false) }
}

// isPaused reports whether to skip the named probe. Only the transaction probe can be paused.
//
// A failing probe keeps running until it succeeds. If it paused earlier, its recorded outage would last for the whole
// pause.
func (p *promise) isPaused(name string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return name == transactionProbe && p.transactionsPaused && !p.outages[name].Ongoing()
}

func (p *promise) probe(ctx context.Context, name string) {
	if p.isPaused(name) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var keys [][]byte
	for _, route := range p.knownRoutes() {
		keys = append(keys, []byte(keyIn(route, probePrefix+name+"/")))
	}
	began := time.Now()
	result := probes[name](ctx, p.kv, keys)

	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.outages[name].Attempt(began, time.Now(), result); err != nil && p.broken == nil {
		p.broken = Found{fmt.Sprintf("%s: %v", name, err)}
	}
}

// keyIn returns a key of a shard.
func keyIn(route *pdpb.Route, prefix string) string {
	for n := 0; ; n++ {
		if key := fmt.Sprint(prefix, n); owns(route, key) {
			return key
		}
	}
}

func (p *promise) knownRoutes() []*pdpb.Route {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.routes
}

func (p *promise) pollHealth(ctx context.Context, c *cluster) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	asked := time.Now()
	status, err := p.pd.ClusterStatus(ctx)
	if err != nil || !isHealthy(status) {
		return
	}
	routes := p.knownRoutes()
	if int(status.ShardsTotal) != len(routes) {
		if afterSplits, err := c.routes(ctx); err == nil {
			routes = afterSplits
		}
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.routes = routes
	for _, o := range p.outages {
		o.Healthy(asked, time.Now())
	}
}

func isHealthy(s *pdpb.ClusterStatusResponse) bool {
	return adminview.HealthOf(s).Health == adminview.Healthy
}

// violation returns an error of type Found if `cluster health` has wrongly said "healthy" while requests were
// failing.
func (p *promise) violation() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.broken
}

// servedSince returns a function that the caller polls to wait until the cluster serves requests. The poll returns
// nil once a read, a write and a transaction have all succeeded after the given time. It returns a fatal error if one
// of the three has kept failing for Config.HealthWithin.
func (p *promise) servedSince(moment time.Time) func(context.Context) error {
	return func(context.Context) (waiting error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		for name, o := range p.outages {
			served, err := o.ServedSince(moment)
			if err != nil {
				return launch.Fatal(fmt.Errorf("%s: %w", name, err))
			}
			if !served {
				waiting = errors.New(name + " do not succeed")
			}
		}
		return waiting
	}
}

func (p *promise) longestOutage() (longest time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, o := range p.outages {
		longest = max(longest, o.Longest)
	}
	return longest
}
