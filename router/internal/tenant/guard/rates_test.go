package guard_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func mayCall(c *guard.Caller, bytes int, isRenewal bool) bool {
	return c.ChargeCall(func() (string, int, int, bool) { return "test", 1, bytes, isRenewal }) == nil
}

func TestRenewalsHaveABoundOfTheirOwn(t *testing.T) {
	for name, test := range map[string]struct{ bytes, work, least, most int }{
		"small":               {bytes: 100, work: 4 << 10, least: 5000, most: 6000},
		"that return a value": {bytes: 1 << 20, least: 2, most: 3},
		"that rewrite much":   {bytes: 100, work: 256 << 10, least: 8, most: 9},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			p := policy("secret", nil)
			p.Quota = &pdpb.Quota{RequestsPerSecond: 10, BytesPerSecond: 1000}
			p.Users = append(p.Users, &pdpb.User{Name: "bob", Passwords: p.Users[0].Passwords})
			g, ann := enforcing(p)
			bob := g.NewCaller(protocol.GRPC, &net.TCPAddr{})
			bob.Present(nil, dial.Header("bob", "secret", ""))
			if !mayCall(ann, 1<<20, false) || mayCall(bob, 1, false) {
				t.Fatal("the cluster's quota has no debt")
			}
			renewals := 0
			for ; renewals < 100_000 && mayCall(ann, 50, true); renewals++ {
				ann.ChargeRenewal(test.bytes, test.work)
			}
			if renewals < test.least || renewals > test.most {
				t.Errorf("%d renewals %s pass at once, want %d to %d", renewals, name, test.least, test.most)
			}
			if !mayCall(bob, 50, true) {
				t.Error("a neighbour's renewals hold back one")
			}
			time.Sleep(2 * time.Minute) // in virtual time
			if ann.ChargeRenewal(1<<30, 0); !mayCall(ann, 50, true) {
				t.Error("a renewal beyond its bound cannot use the quota")
			}
		})
	}
}

// list reads a reply of 4 MiB in steps, as a call with a timeout of 10 s.
func list(g *guard.Guard) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	c := connect(g)
	if !mayCall(c, 50, false) {
		time.Sleep(time.Millisecond) // in virtual time
		return false
	}
	c.PaceFetches()
	for range 4 {
		if c.PaceFetch(ctx, 1<<20) != nil {
			return false
		}
		c.ChargeFetched(1<<20, false)
	}
	return c.PaceReply(ctx, 4<<20, true) == nil
}

func TestLargeRepliesAndCallsShareAQuotaOfBytes(t *testing.T) {
	const seconds, rate = 600, 1 << 20
	for name, test := range map[string]struct {
		callBytes    int
		lists, calls float64 // the least parts of the quota
	}{
		"few calls":        {callBytes: 100, lists: 0.95},
		"a flood of calls": {callBytes: 100 << 10, lists: 0.4, calls: 0.4},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			g, c := enforcing(policy("secret", &pdpb.Quota{BytesPerSecond: rate}))
			end := time.Now().Add(seconds * time.Second)
			var listed atomic.Int64
			var running sync.WaitGroup
			for range 4 {
				running.Go(func() {
					for time.Now().Before(end) {
						if list(g) {
							listed.Add(4 << 20)
						}
					}
				})
			}
			called, refused := 0, 0
			for ; time.Now().Before(end); time.Sleep(50 * time.Millisecond) { // in virtual time
				if mayCall(c, test.callBytes, false) {
					called += test.callBytes
				} else {
					refused++
				}
			}
			running.Wait()
			lists, calls := float64(listed.Load())/seconds/rate, float64(called)/seconds/rate
			if lists < test.lists || calls < test.calls || lists+calls > 1.05 || (test.calls == 0 && refused > 0) {
				t.Errorf("%s: lists get %.2f of the quota, and calls %.2f after %d refusals", name, lists, calls, refused)
			}
		})
	}
}

func TestTheReplyOfAWriteIsNeverRefused(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		g, c := enforcing(policy("secret", &pdpb.Quota{BytesPerSecond: 100 << 10}))
		if !list(g) || list(g) || !mayCall(c, 1, false) {
			t.Fatal("want one list, whose backlog refuses only the next")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		c.PaceFetches()
		c.ChargeFetched(10, true)
		if d := c.PaceFetch(ctx, 1<<20); d != nil || mayCall(connect(g), 1, false) {
			t.Errorf("got %v, want the reply and a debt", d)
		}
	})
}
