package store

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
)

// Many writes of a session are sent at once, and each returns what was there before.
// None of them was sent before, so none can have been forgotten.
func TestConcurrentSessionWritesMayReturnLargeResults(t *testing.T) {
	slowtest.Skip(t)
	waittest.InVirtualTime(t, func(t *testing.T) {
		const writes = 6000
		c := newClusterWith(t, 1, func(c *cluster) {
			c.budgetBytes, c.config = 256<<20, func(s *Config) { s.TickEvery = steadyTick }
		})
		former := strings.Repeat("v", 10<<10)
		put := func(key int, value string) *kvpb.Request {
			r := putCall(fmt.Sprint("key", key), value)
			r.Target = &kvpb.Target{Shard: 1, Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
			return r
		}
		for i := range writes {
			c.ask(1, put(i, former))
		}
		s := c.stores[c.leader()]
		now := s.config.Raft.Clock()
		responses := make(chan *kvpb.Response, writes)
		requests := make([]*Request, writes)
		for i := range requests {
			r := put(i, "next")
			r.GetPut().ReturnPrevious = true
			r.Session = &kvpb.Session{Client: 1, Sequence: uint64(i) + 1, AnsweredBelow: 1, FirstSentMs: now}
			requests[i] = &Request{Call: r, Respond: func(_ *Request, a *kvpb.Response) { responses <- a }}
		}
		s.Submit(requests...)
		failed := 0
		for range writes {
			if a := <-responses; string(a.GetPut().GetPrevious().GetValue()) != former {
				if failed++; failed == 1 {
					t.Errorf("%.300v", a)
				}
			}
		}
		if failed > 0 {
			t.Errorf("%d of %d writes failed", failed, writes)
		}
	})
}

// A client that says it has the response to the write that it sends would stay in
// its shard's table for ever.
func TestSessionWriteCannotAcknowledgeItself(t *testing.T) {
	for below, want := range map[uint64]kvpb.Reason{0: 0, 5: 0, 6: kvpb.Reason_REASON_INVALID_ARGUMENT} {
		r := &Request{Call: putCall("k", "v")}
		r.Call.Session = &kvpb.Session{Client: 1, Sequence: 5, AnsweredBelow: below, FirstSentMs: 1}
		if d := r.prepare(); d.GetReason() != want {
			t.Errorf("write 5, answered below %d: %v", below, d)
		}
	}
}

// After evictions from a full session table, a first attempt from a slow clock looks evicted
// too. The response carries the time for the next attempt.
func TestClientWithASlowClockGetsTheShardTime(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const clients = 9000
		c := newClusterWith(t, 1, func(c *cluster) { c.config = func(s *Config) { s.TickEvery = steadyTick } })
		c.ask(1, putCall("k", "v"))
		s := c.stores[c.leader()]
		clock := s.config.Raft.Clock
		lagging := clock() - 5000
		responses := make(chan *kvpb.Response, 1)
		put := func(client, firstSent uint64) *kvpb.Response {
			r := putCall("k", "v")
			r.Target = &kvpb.Target{Shard: 1, Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
			r.Session = &kvpb.Session{Client: client, Sequence: 1, AnsweredBelow: 1, FirstSentMs: firstSent}
			s.Submit(&Request{Call: r, Respond: func(_ *Request, a *kvpb.Response) { responses <- a }})
			return <-responses
		}
		for i := range uint64(clients) {
			time.Sleep(10 * time.Microsecond) // of virtual time, so that the evicted writes are older than the new ones
			if d := put(i+1, clock()).GetError(); d != nil {
				t.Fatal(d)
			}
		}
		d := put(clients+1, lagging).GetError()
		if d.GetReason() != kvpb.Reason_REASON_SESSION_EXPIRED || d.NowMs <= lagging {
			t.Fatalf("a write by a clock that lags: %v; it said %d", d, lagging)
		}
		if d := put(clients+1, d.NowMs).GetError(); d != nil {
			t.Errorf("the same by the time that it was told: %v", d)
		}
	})
}
