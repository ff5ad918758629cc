package resp

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/keycount"
)

// Counts holds what INFO shows of a namespace, and only the stores know.
type Counts struct {
	Size             keycount.Size
	Evicted, Expired uint64
}

// infoSize asks the stores if the client has named sections, as in INFO keyspace.
func (c *conn) infoSize(named bool) keycount.Size {
	config := &c.server.config
	if !named || config.Size == nil || !config.Store.Ready() {
		return c.lastCounts().Size
	}
	ctx, cancel := context.WithTimeout(context.Background(), namedCountWait)
	defer cancel()
	return config.Size(ctx, c.namespace.Namespace)
}

// removedKeys asks the stores if the client has named sections, as in INFO stats.
func (c *conn) removedKeys(named bool) (evicted, expired uint64) {
	config := &c.server.config
	if !named || config.Removals == nil || !config.Store.Ready() {
		last := c.lastCounts()
		return last.Evicted, last.Expired
	}
	ctx, cancel := context.WithTimeout(context.Background(), namedCountWait)
	defer cancel()
	return config.Removals(ctx, c.namespace.Namespace)
}

func (c *conn) lastCounts() Counts {
	s, n := c.server, c.namespace.Namespace
	if s.config.LastCounts == nil || !s.config.Store.Ready() {
		return Counts{}
	}
	done, began := c.meter.recounts.startIfDue(c.meter.wrote, func() { s.recount(n) })
	c.meter.wrote = false
	if wait := plainCountWait - time.Since(began); wait > 0 {
		select {
		case <-done:
		case <-time.After(wait):
		}
	}
	return s.config.LastCounts(n.ID)
}

func (s *Server) recount(n guard.Namespace) {
	ctx, cancel := context.WithTimeout(context.Background(), namedCountWait)
	defer cancel()
	var both sync.WaitGroup
	if s.config.Removals != nil && !n.IsRoot() {
		both.Go(func() { s.config.Removals(ctx, n) })
	}
	if s.config.Size != nil {
		s.config.Size(ctx, n)
	}
	both.Wait()
}

// recounts decides when a plain INFO renews the [Counts] of a namespace. Libraries send INFO whenever they connect,
// so thousands may arrive at once, and must share a count. But a program that has just written expects to see that.
type recounts struct {
	written atomic.Bool // a client of this router may have changed data since the last count began

	mu    sync.Mutex
	began time.Time // of the last count
	done  chan struct{}
	// paidUntil limits the rate of counts. Each one moves it on by recountInterval.
	paidUntil time.Time
}

func (r *recounts) noteWrite() {
	if !r.written.Load() {
		r.written.Store(true)
	}
}

// startIfDue returns the newest count, which may have ended. A caller that has written always gets one of its own.
func (r *recounts) startIfDue(callerWrote bool, count func()) (done <-chan struct{}, began time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	owed := max(0, r.paidUntil.Sub(now))
	switch {
	case callerWrote, now.Sub(r.began) >= maxCountAge:
	case r.written.Load() && owed <= (recountBurst-1)*recountInterval:
		r.paidUntil = now.Add(owed + recountInterval)
	default:
		return r.done, r.began
	}
	r.written.Store(false)
	ended := make(chan struct{})
	r.done, r.began = ended, now
	go func() {
		defer close(ended)
		count()
	}()
	return r.done, r.began
}
