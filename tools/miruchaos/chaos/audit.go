package chaos

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/net/hop"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/tools/internal/launch"
)

// This file finds lost writes that the linearizability check would miss. That check cannot see a loss if the key is
// overwritten later, or if only a follower lacks the write. So during storage faults, extra clients write keys that
// are never overwritten. The test then looks for each acknowledged key in every replica of its shard.

const (
	auditPrefix  = "once/"
	auditWriters = 4
)

// audited wraps a fault with a check for lost writes. While the fault lasts, extra clients write keys that are never
// overwritten. The acknowledged keys are recorded, so that the test can look for them in the replicas after each
// fault.
func audited(do fault) fault {
	return func(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
		if c.config.Bank { // the bank workload has its own check for lost writes
			return do(ctx, c, r)
		}
		writing, stop := context.WithCancel(ctx)
		var writers sync.WaitGroup
		var acknowledged [auditWriters][]string
		for i := range acknowledged {
			prefix := fmt.Sprintf("%s%016x/", auditPrefix, r.Uint64())
			writers.Go(func() { acknowledged[i] = c.writeOnce(writing, prefix) })
		}
		sleepRandom(r, 300, 300)
		said, err := do(ctx, c, r)
		stop()
		writers.Wait()
		c.writtenOnce = append(c.writtenOnce, slices.Concat(acknowledged[:]...)...)
		return said, err
	}
}

func (c *cluster) writeOnce(ctx context.Context, prefix string) (acknowledged []string) {
	for n := 0; ctx.Err() == nil; n++ {
		key := fmt.Sprint(prefix, n)
		if _, err := c.kv.Put(ctx, []byte(key), nil); err == nil {
			acknowledged = append(acknowledged, key)
		}
		time.Sleep(5 * time.Millisecond) // limits the number of keys in a long run
	}
	return acknowledged
}

// audit waits until each of the keys is in every replica of its shard.
func (c *cluster) audit(ctx context.Context, prefix string, keys []string) error {
	return c.expect(ctx, "the audit of the replicas failed", func(ctx context.Context) error {
		routes, err := c.routes(ctx)
		if err != nil {
			return err
		}
		for _, route := range routes {
			for _, peer := range route.Peers {
				if err := c.searchReplica(ctx, route, peer.Store, prefix, keys); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// routes returns the route of every shard, each with its replicas.
func (c *cluster) routes(ctx context.Context) ([]*pdpb.Route, error) {
	pd := c.placement()
	defer pd.Close()
	list, err := pd.ListShards(ctx)
	if err != nil {
		return nil, err
	}
	var routes []*pdpb.Route
	var covered uint64
	for _, s := range list.Shards {
		if len(s.GetRoute().GetPeers()) > 0 {
			routes = append(routes, s.Route)
			covered += hashes(s.Route)
		}
	}
	if covered != 1<<32 {
		return nil, fmt.Errorf("the placement driver knows the replicas of %s, which do not cover all hashes once", plural.Of(len(routes), "shard"))
	}
	return routes, nil
}

func owns(route *pdpb.Route, key string) bool {
	hash := uint32(partition.Of([]byte(key)))
	return route.Range.GetFirst() <= hash && hash <= route.Range.GetLast()
}

var errIncomplete = errors.New("a scan ended without an error and lacks acknowledged keys")

func (c *cluster) searchReplica(ctx context.Context, route *pdpb.Route, store uint64, prefix string, keys []string) error {
	p := c.storeWithID(store)
	if p == nil {
		return launch.Fatal(fmt.Errorf("a store lost its identity and registered again as store %d", store))
	}
	if err := findKeys(ctx, p.addr, route, prefix, keys, nil); err != nil {
		return fmt.Errorf("scan shard %d on store %d: %w", route.Shard, store, err)
	}
	return nil
}

// findKeys returns errIncomplete if a replica lacks one of the given keys that its shard owns. If checkValue is set,
// it gets every record with the prefix.
func findKeys(ctx context.Context, addr string, route *pdpb.Route, prefix string, keys []string, checkValue func(*kvpb.Record)) error {
	found := map[string]bool{}
	scan := &kvpb.ScanPageRequest{Start: []byte(prefix), End: kvpb.PrefixEnd([]byte(prefix)), KeysOnly: checkValue == nil}
	err := scanReplica(ctx, addr, route, scan, func(record *kvpb.Record) {
		found[string(record.Key)] = true
		if checkValue != nil {
			checkValue(record)
		}
	})
	missing := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return found[key] || !owns(route, key) })
	if err == nil && len(missing) > 0 {
		return fmt.Errorf("%w: %d, the first is %s", errIncomplete, len(missing), missing[0])
	}
	return err
}

// scanReplica reads one replica directly, without the router. It advances scan.Start, so that a call after a failure
// resumes where the scan stopped.
func scanReplica(ctx context.Context, addr string, route *pdpb.Route, scan *kvpb.ScanPageRequest, visit func(*kvpb.Record)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := kvpb.NewShardsClient(hop.Caller{Address: addr, Credentials: insecure.NewCredentials()}).Serve(ctx)
	if err != nil {
		return err
	}
	scan.Stale = &kvpb.Stale{MaxAgeMs: math.MaxUint32}
	request := &kvpb.Request{
		Target:    &kvpb.Target{Shard: route.Shard, Epoch: route.Epoch},
		TimeoutMs: uint32(callTimeout.Milliseconds()), Call: &kvpb.Request_ScanPage{ScanPage: scan},
	}
	for {
		request.Id++
		page, err := readPage(stream, request)
		if err != nil {
			return err
		}
		for _, record := range page.Records {
			visit(record)
		}
		if !page.More {
			return nil
		}
		scan.Start = append(slices.Clone(page.Last), 0)
	}
}

func readPage(stream kvpb.Shards_ServeClient, request *kvpb.Request) (*kvpb.ScanPageResponse, error) {
	if err := stream.Send(&kvpb.Requests{Requests: []*kvpb.Request{request}}); err != nil {
		return nil, err
	}
	for {
		answer, err := stream.Recv()
		if err != nil {
			return nil, err
		}
		// The other responses are a store's notices, such as that of the access policy.
		for _, response := range answer.Responses {
			if failure := response.GetError(); failure != nil {
				return nil, errors.New(failure.Message)
			}
			if response.Id == request.Id {
				return response.GetScanPage(), nil
			}
		}
	}
}
