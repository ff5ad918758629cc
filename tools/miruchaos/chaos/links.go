package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miruchaos/firewall"
)

// cutStore keeps some or all other stores from reaching one store, while all stores still reach the placement driver.
// Cluster health must report exactly the broken links. The driver must not allow a store to stop if a shard's
// majority would then depend on a broken link.
func cutStore(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
	victim, others := oneOf(r, c.stores)
	sources := some(r, slices.Clone(others))
	action := drawAction(r)
	said := fmt.Sprintf("cut the links from %s to %s (%s)", names(sources), victim.name, action)
	var broken []issue
	var pids []int
	for _, p := range sources {
		broken = append(broken, issue{kind: pdpb.FindingStoreLink, store: victim.storeID, fromStore: p.storeID})
		pids = append(pids, p.child.Pid())
	}
	defer victim.firewall.Unblock()
	if err := victim.firewall.Block(action, pids...); err != nil {
		return said, err
	}
	if err := c.expectIssues(ctx, &said, broken...); err != nil {
		return said, err
	}
	for _, p := range others {
		if len(c.stores) != replicas {
			break // Skip the check below, which is valid only if every store has a replica of every shard.
		}
		if len(sources) == 1 && p == sources[0] {
			continue // stopping p is safe, because the link between the other two stores works
		}
		if err := c.expectStopRefused(ctx, p); err != nil {
			return said, err
		}
	}
	store, _ := oneOf(r, c.stores)
	err := c.stopIfAllowed(ctx, &said, store, askDuringFault)
	return said, err
}

// cutRouter keeps the router from reaching one store. Cluster health must report the broken link, and the router must
// still serve every shard through the other stores.
func cutRouter(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
	victim, _ := oneOf(r, c.stores)
	action := drawAction(r)
	said := fmt.Sprintf("cut the link from the router to %s (%s)", victim.name, action)
	defer victim.firewall.Unblock()
	if err := victim.firewall.Block(action, c.router.child.Pid()); err != nil {
		return said, err
	}
	if err := c.expectIssues(ctx, &said, issue{kind: pdpb.FindingRouterLink, store: victim.storeID}); err != nil {
		return said, err
	}
	err := c.expect(ctx, "the router does not serve every shard", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		return c.writeToEveryShard(ctx)
	})
	if err == nil {
		store, _ := oneOf(r, c.stores)
		err = c.stopIfAllowed(ctx, &said, store, askDuringFault)
	}
	return said, err
}

// isolate cuts a store off from all other stores and from the separate routers, for long enough that its shards elect
// other leaders and take writes. Clients can still reach a router that runs inside the isolated store.
func isolate(_ context.Context, c *cluster, r *rand.Rand) (string, error) {
	victim, others := oneOf(r, c.stores)
	action := drawAction(r)
	var pids []int
	for _, p := range slices.Concat(others, c.routers) {
		pids = append(pids, p.child.Pid())
	}
	err := victim.firewall.Block(action, pids...)
	for _, p := range others {
		err = errors.Join(err, p.firewall.Block(action, victim.child.Pid()))
	}
	length := sleepRandom(r, int(callTimeout.Milliseconds())+1000, 1000)
	for _, p := range c.stores {
		p.firewall.Unblock()
	}
	return fmt.Sprintf("isolated %s for %v (%s)", victim.name, length, action), err
}

// hang pauses a store or the router with SIGSTOP until cluster health names that process. The process's connections
// stay open.
func hang(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
	victim, _ := oneOf(r, append([]*process{c.router}, c.stores...))
	said := "stopped " + victim.name
	if err := victim.signal(syscall.SIGSTOP); err != nil {
		return said, err
	}
	expected := issue{kind: pdpb.FindingStoreMissing, store: victim.storeID}
	if victim == c.router {
		expected = issue{kind: pdpb.FindingRouterLost}
	}
	err := c.expectIssues(ctx, &said, expected)
	if err == nil && victim != c.router && len(c.stores) == replicas {
		other := without(c.stores, victim)[0]
		err = c.expectStopRefused(ctx, other)
	}
	return said, errors.Join(err, victim.signal(syscall.SIGCONT))
}

func drawAction(r *rand.Rand) firewall.Action {
	if r.IntN(2) == 0 {
		return firewall.Drop
	}
	return firewall.Reset
}

func (c *cluster) writeToEveryShard(ctx context.Context) error {
	routes, err := c.routes(ctx)
	if err != nil {
		return err
	}
	for _, route := range routes {
		if _, err := c.kv.Put(ctx, []byte(keyIn(route, probePrefix)), nil); err != nil {
			return err
		}
	}
	return nil
}
