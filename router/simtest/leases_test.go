package simtest

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/write"
)

const (
	// lease is a key that is set before the first call, and that only its expiry changes.
	lease     kind = 'e'
	leaseHeld      = "held"
	// There are enough leases for a script that reads them all to get a freeze after one conflict (X59).
	leaseCount = 400
	leaseStep  = 3 * time.Millisecond
	sweepers   = 2
)

// leases expire one after the other while the clients make their calls.
type leases struct {
	prefix string
	first  time.Time
	// expiries has the time of each key.
	expiries map[string]time.Time
}

func (l *leases) key(n int) string { return fmt.Sprintf("%slease:%03d:e", l.prefix, n) }

func (w *world) grantLeases() {
	l := &leases{first: time.Now().Add(200 * time.Millisecond).Truncate(time.Millisecond), expiries: map[string]time.Time{}}
	if w.seed%3 == 2 {
		l.prefix = inNamespace
	}
	grant := &call{results: func(replies []reply) ([]reply, string) { return nil, replies[len(replies)-1].failure }}
	for n := range leaseCount {
		at := l.first.Add(time.Duration(n) * leaseStep)
		l.expiries[l.key(n)] = at
		grant.commands = append(grant.commands, []string{"SET", l.key(n), leaseHeld, "PXAT", strconv.FormatInt(at.UnixMilli(), 10)})
	}
	w.calm.Store(true)
	c := newClient(w, 0)
	c.send(grant)
	c.disconnect()
	w.calm.Store(false)
	w.leases = l
	time.Sleep(time.Until(l.first)) // on the fake clock
}

// runOnLeases makes single calls until the last lease has expired.
func (c *client) runOnLeases() (calls []*call) {
	l := c.world.leases
	draw, longestPause := l.observe, 30*time.Millisecond
	if c.number < sweepers {
		draw, longestPause = l.sweep, 200*time.Millisecond
	}
	for time.Since(l.first) < leaseCount*leaseStep {
		calls = append(calls, draw(c.random, fmt.Sprintf("%c%d%s", 'A'+c.number, len(calls), tokenEnd)))
		c.send(calls[len(calls)-1])
		time.Sleep(time.Duration(c.random.IntN(int(longestPause)))) // on the fake clock
	}
	return calls
}

// sweep reads all leases, and then writes a key.
func (l *leases) sweep(r *rand.Rand, token string) *call {
	var accesses []access
	for n := range leaseCount {
		accesses = append(accesses, access{key: l.key(n)})
	}
	written := access{key: l.result(r), token: token}
	c := eval("sweep", 1, append(accesses, written))
	c.token = token
	return c
}

func (l *leases) result(r *rand.Rand) string { return fmt.Sprint(l.prefix, "result:", r.IntN(2), ":r") }

// observe reads a lease whose time has just come, the key that a sweep writes, or both.
func (l *leases) observe(r *rand.Rand, token string) (c *call) {
	due := access{key: l.key(min(int(time.Since(l.first)/leaseStep), leaseCount-1))}
	both := []access{due, {key: l.result(r)}}
	switch r.IntN(6) {
	case 0:
		c = mget(both)
	case 1:
		c = multi(nil, append(both, access{key: l.prefix + "seen:r", token: token}))
	case 2:
		c = eval("observe", 1, both)
	default:
		c = single(both[r.IntN(2)])
	}
	c.token = token
	return c
}

// addLeaseRead puts a call before or after the expiry of a lease. That is a transaction of its own, which never comes
// early. Only a script that began in time may see the lease after its time.
func (h *history) addLeaseRead(order precedence, c *call, a access) error {
	at := h.leases.expiries[a.key]
	if h.expiryOf[a.key] == nil {
		h.expiryOf[a.key] = &call{token: "the expiry of", name: a.key}
	}
	switch held := a.result == leaseHeld; {
	case held && !c.calledAt.Before(at):
		return fmt.Errorf("%s was read %v after its time by %v", a.key, c.calledAt.Sub(at), c)
	case held:
		order.add(c, h.expiryOf[a.key], "read the key before")
	case c.returnedAt.Before(at):
		return fmt.Errorf("%s was gone %v before its time for %v", a.key, at.Sub(c.returnedAt), c)
	default:
		order.add(h.expiryOf[a.key], c, "was seen by")
	}
	return nil
}

func (w *world) countFreeze(r *kvpb.Request, response *kvpb.Response) {
	switch d := response.GetError(); {
	case d != nil && d.Message == write.FrozenError(d.FreezeId, ident.ShardID(d.Shard)).Message:
		w.count("waited for a freeze")
	case r.FreezeId == 0:
	case response.GetTxnPrepare().GetThenBranch() != nil:
		w.count("prepared under a freeze")
	case response.GetTxnDecide().GetCommitted(), response.GetTxn().GetSucceeded(), response.GetLargeTxn().GetTxn().GetSucceeded():
		w.count("committed under a freeze")
	}
}

func TestScriptsOverExpiringKeysEndAndAreStrictlySerializable(t *testing.T) {
	total := counts{}
	for seed := *from; seed-*from < *seeds && !t.Failed(); seed++ {
		f := scenarios[seed%uint64(len(scenarios))]
		t.Run(fmt.Sprint(seed, "-", f.name), func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				w := newWorld(t, seed, f)
				w.grantLeases()
				for _, c := range checkSeed(t, w, total).calls {
					if f == scenarios[0] && c.outcome != succeeded {
						t.Errorf("without a fault: %s: %s", c.name, c.failure)
					}
				}
			})
		})
	}
	t.Log(total)
	for _, event := range []string{"committed under a freeze", "prepared under a freeze", "waited for a freeze"} {
		if !t.Failed() && *seeds >= uint64(len(scenarios)) && total[event] == 0 {
			t.Errorf("no seed had the event %q", event)
		}
	}
}
