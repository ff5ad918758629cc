package bulk

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

const (
	// minClientRate is the requests per second from which a cluster counts as having clients. Monitoring stays below it.
	minClientRate = 20
	trafficEvery  = 5 * time.Second
	// clientsTimeout bounds each question about the clients.
	clientsTimeout = time.Second

	probeEvery = 50 * time.Millisecond
	// A probe is slow if it takes over twice the median of firstProbes that precede the work, plus probeSlack. The
	// slack is about the time in which a store applies one batch, which no pace avoids.
	firstProbes = 7
	probeSlack  = 10 * time.Millisecond
	// noteAfter spares the user a note about work that ends soon anyway.
	noteAfter = 10 * time.Second
)

// ErrClientsHidden says that the user may not see the cluster's traffic, or read any key.
var ErrClientsHidden = errors.New("the clients cannot be observed")

// OpenClients connects to the cluster for the time of one long command.
type OpenClients func() Clients

// Clients shows how the cluster serves its other clients. One goroutine at a time uses it.
type Clients interface {
	// Traffic returns the recent requests of all clients, including this one.
	Traffic(context.Context) (Traffic, error)
	// Probe reads a random key, on a connection where it does not queue behind the work.
	Probe(context.Context) error
	// NoteSlowed tells the user that the work has slowed down.
	NoteSlowed()
	Close()
}

// Traffic is in requests per second.
type Traffic struct{ Reads, Writes float64 }

// YieldTo narrows the pacer while the cluster has clients and probes are slow, until stop is called. It must precede
// the work, when all traffic is the clients' and their latency is normal. To notice clients that come later, it asks
// othersIn for the part of the traffic that the work cannot have caused.
func (p *Pacer) YieldTo(ctx context.Context, open OpenClients, othersIn func(Traffic) float64) (stop func()) {
	if open == nil {
		return func() {}
	}
	clients := open()
	before, err := trafficOf(ctx, clients)
	if err != nil {
		before, err = trafficOf(ctx, clients) // The first router may be down.
	}
	if errors.Is(err, ErrClientsHidden) {
		return clients.Close
	}
	present := err == nil && before.Reads+before.Writes >= minClientRate
	if present {
		p.forClients = 1
	}
	limit := 2*normalLatency(ctx, clients) + probeSlack
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		defer clients.Close()
		if present || awaitClients(ctx, clients, othersIn) {
			p.followProbes(ctx, clients, limit)
		}
	})
	return func() {
		cancel()
		watching.Wait()
	}
}

func trafficOf(ctx context.Context, clients Clients) (Traffic, error) {
	ctx, cancel := context.WithTimeout(ctx, clientsTimeout)
	defer cancel()
	return clients.Traffic(ctx)
}

func normalLatency(ctx context.Context, clients Clients) time.Duration {
	var all []time.Duration
	for began := time.Now(); len(all) == 0 || (len(all) < firstProbes && time.Since(began) < clientsTimeout); {
		all = append(all, timeProbe(ctx, clients))
	}
	slices.Sort(all)
	return all[(len(all)-1)/2]
}

func timeProbe(ctx context.Context, clients Clients) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, clientsTimeout)
	defer cancel()
	began := time.Now()
	_ = clients.Probe(ctx) // A quick refusal, as by a quota, is no sign of load.
	return time.Since(began)
}

func awaitClients(ctx context.Context, clients Clients, othersIn func(Traffic) float64) (present bool) {
	for idle(ctx, trafficEvery) {
		if now, err := trafficOf(ctx, clients); err == nil && othersIn(now) >= minClientRate {
			return true
		}
	}
	return false
}

func (p *Pacer) followProbes(ctx context.Context, clients Clients, limit time.Duration) {
	began, note := time.Now(), sync.OnceFunc(clients.NoteSlowed)
	for idle(ctx, probeEvery) {
		slow := timeProbe(ctx, clients) > limit
		if p.probed(slow) && slow && ctx.Err() == nil && time.Since(began) >= noteAfter {
			note()
		}
	}
}

// idle waits for the given time, and reports whether ctx has lasted.
func idle(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
