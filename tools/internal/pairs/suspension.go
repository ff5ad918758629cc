package pairs

import (
	"fmt"
	"sync"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// suspend suspends the machine of one store, or those of all, until the faults end. Keys with TTLs are written as
// they wake up.
func suspend(t *trial, victim *host) error {
	for _, h := range pick(t, oneClock, allClocks, allClocks)(t, victim) {
		t.lasts(h.Machine.(Simulated).Begin(Suspended))
	}
	t.lasts(func() {
		for _, route := range t.load.knownRoutes() {
			t.background.Go(func() { t.wakeUps.writeTTLs(t.load, route) })
		}
	})
	return nil
}

// wakeUps checks the TTLs that are set as machines wake up. It is safe for concurrent use.
type wakeUps struct {
	mu        sync.Mutex
	shortfall time.Duration // of the TTL that ends earliest
}

// writeTTLs goes to the stores directly, because the router needs too long to connect again.
func (w *wakeUps) writeTTLs(l *load, route *pdpb.Route) {
	key := "wake-up/"
	for !holds(route, key) {
		key += "x"
	}
	put := &kvpb.PutRequest{Key: []byte(key), Expiry: expiryAfter(longTTL)}
	for woke := time.Now(); time.Since(woke) < wakeUpTakes && l.ctx.Err() == nil; {
		due := time.Now().Add(longTTL)
		if resp, err := l.call(route, &kvpb.Request{Call: &kvpb.Request_Put{Put: put}}); err == nil {
			w.mu.Lock()
			w.shortfall = max(w.shortfall, due.Sub(time.UnixMilli(int64(resp.GetPut().ExpiryMs))))
			w.mu.Unlock()
		}
		select {
		case <-l.ctx.Done():
		case <-time.After(wakeUpInterval):
		}
	}
}

// check fails if a TTL ends early although all clocks were right.
func (w *wakeUps) check(c Case) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.shortfall > expiryTolerance && !c.StepsClocks() {
		return Violation(fmt.Sprintf("a TTL that was set after a suspension ends %v early", w.shortfall))
	}
	return nil
}
