package pairs

import (
	"fmt"
	"sync"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// wakeUpLag lets a leader that wakes up first give up its search for a successor, but not yet its leadership.
const wakeUpLag = 650 * time.Millisecond

// suspend suspends the machine of one store, or those of all, until the faults end. The victim may wake up first. It
// is asked to set TTLs as it does.
func suspend(t *trial, victim *host) error {
	othersAfter := pick(t, 0, wakeUpLag, wakeUpLag)
	for _, h := range pick(t, oneClock, allClocks, allClocks)(t, victim) {
		wake := h.Machine.(Simulated).Begin(Suspended)
		if h == victim {
			t.lasts(wake)
		} else {
			t.lasts(func() { time.AfterFunc(othersAfter, wake) })
		}
	}
	t.lasts(func() {
		for _, route := range t.load.knownRoutes() {
			for after := time.Duration(0); after < wakeUpTakes; after += wakeUpInterval {
				t.background.Go(func() { t.wakeUps.setTTL(t.load, victim.Addr(), route, after) })
			}
		}
	})
	return nil
}

// wakeUps checks the TTLs that are set as machines wake up. It is safe for concurrent use.
type wakeUps struct {
	mu        sync.Mutex
	shortfall time.Duration // of the TTL that ends earliest
}

// setTTL waits, and then writes to a store directly, because the router needs too long to connect again.
func (w *wakeUps) setTTL(l *load, addr string, route *pdpb.Route, after time.Duration) {
	select {
	case <-l.ctx.Done():
		return
	case <-time.After(after):
	}
	key := "wake-up/"
	for !holds(route, key) {
		key += "x"
	}
	due := time.Now().Add(longTTL)
	resp, err := l.callAt(addr, &kvpb.Request{
		Id: 1, Target: &kvpb.Target{Shard: route.Shard, Epoch: route.Epoch}, TimeoutMs: uint32(callTimeout.Milliseconds()),
		Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: []byte(key), Expiry: expiryAfter(longTTL)}},
	})
	if err != nil {
		return // a refusal ends no TTL
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.shortfall = max(w.shortfall, due.Sub(time.UnixMilli(int64(resp.GetPut().ExpiryMs))))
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
