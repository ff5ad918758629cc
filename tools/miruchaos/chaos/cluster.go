package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

// cluster is the processes under test.
type cluster struct {
	config  Config
	planner launch.Planner
	dir     string // the directory that holds all data and logs
	pd      *process
	stores  []*process // in the order of their first IDs, from 1
	// router is routers[0]. The default workload uses only one router.
	router  *process
	routers []*process

	kv *client.Client // kv is the client for the test's own requests, such as writes that are part of a fault.

	namespaces []keyspace.Namespace // the namespaces that the test has created
	etcd       *etcdRun             // nil in a cluster without faults
	// hasRestoredEtcd is set while a cluster without faults holds an etcd from a backup.
	hasRestoredEtcd bool

	// These lists hold keys whose writes were acknowledged, so every replica of a key's shard must have the key.
	//   - writtenOnce lists the keys that were written during faults (audit.go).
	//   - "ballast" lists keys with large values, written to fill SST files (tables.go).
	writtenOnce, ballast []string

	round   int          // the number of the fault that is being tested, counted from 1
	lock    verdict.Lock // checks every acquisition of the workload's distributed mutex, over the whole run
	watched watchCounts

	// lostDisks and lateStores count those faults, which take the stores in turn (majority.go).
	lostDisks, lateStores int

	localReads map[int]int // for each store's pid, how many reads it has served directly to its built-in router

	// promise checks that the cluster serves requests whenever it claims to be healthy. It is nil in a cluster that
	// gets no faults.
	promise                    *promise
	stopsAllowed, stopsRefused int // how often the placement driver said that a store may, or may not, be stopped
}

// These timeouts bound the start of a cluster, and its repair after a fault.
const (
	startTakes = time.Minute
	mendTakes  = time.Minute
)

func (c *cluster) stateful() []*process { return append([]*process{c.pd}, c.stores...) }

// storeWithID returns nil if no store has that ID now. A store that has lost its disk returns with a new ID.
func (c *cluster) storeWithID(id uint64) *process {
	for _, p := range c.stores {
		if p.storeID == id {
			return p
		}
	}
	return nil
}

// all lists all processes, in no particular order.
func (c *cluster) all() []*process { return slices.Concat([]*process{c.pd}, c.routers, c.stores) }

func (c *cluster) placement() *pdclient.Client {
	pd, _ := pdclient.Open([]string{c.pd.addr}, pdclient.Options{}) // Open checks only the number of addresses.
	return pd
}

// expect calls holds() repeatedly until it returns nil. After a timeout, or if a process of the cluster exits, expect
// returns an error of type Found. The error's message starts with the text in "broken".
func (c *cluster) expect(ctx context.Context, broken string, holds func(context.Context) error) error {
	err := launch.Await(ctx, mendTakes, func(ctx context.Context) error {
		if err := c.running(); err != nil {
			return err
		}
		return holds(ctx)
	})
	if err != nil && ctx.Err() == nil {
		return Found{fmt.Sprintf("%s: %v", broken, err)}
	}
	return err
}

// running returns a fatal error if a process has ended by itself.
func (c *cluster) running() error {
	for _, p := range c.all() {
		if p.supervised {
			continue
		}
		if how := p.ended(); how != "" {
			return launch.Fatal(errors.New(how))
		}
	}
	return nil
}

// put retries a write until it is acknowledged.
func (c *cluster) put(ctx context.Context, key string, value []byte) error {
	return launch.Await(ctx, mendTakes, func(ctx context.Context) error {
		_, err := c.kv.Put(ctx, []byte(key), value)
		return err
	})
}

// replicaOf draws a store that has a replica of a key's shard.
func (c *cluster) replicaOf(ctx context.Context, r *rand.Rand, key string) (route *pdpb.Route, store *process, err error) {
	err = launch.Await(ctx, mendTakes, func(ctx context.Context) error {
		routes, err := c.routes(ctx)
		if err != nil {
			return err
		}
		for _, route = range routes {
			if !owns(route, key) {
				continue
			}
			id := route.Peers[r.IntN(len(route.Peers))].Store
			if store = c.storeWithID(id); store == nil {
				return fmt.Errorf("shard %d has a replica on the unknown store %d", route.Shard, id)
			}
			return nil
		}
		return fmt.Errorf("no shard owns the key %s", key)
	})
	return route, store, err
}
