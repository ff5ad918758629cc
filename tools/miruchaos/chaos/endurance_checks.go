package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// maxLag is the longest replication lag at which the cluster counts as caught up. A new write must reach every
// replica within this time.
const maxLag = 10 * time.Second

// awaitRepair waits until every shard has all its replicas, and each replica has caught up. It writes a marker key to
// each shard and looks for that key in the replicas, because the placement driver's information may be old.
func (e *endurance) awaitRepair(ctx context.Context) error {
	var markers []string
	var written time.Time
	return e.expect(ctx, "the repair has not finished", func(ctx context.Context) error {
		routes, err := e.stableRoutes(ctx)
		if err != nil {
			return err
		}
		if time.Since(written) > maxLag {
			if markers, err = e.writeMarkers(ctx, routes); err != nil {
				return err
			}
			written = time.Now()
		}
		for _, route := range routes {
			for _, peer := range route.Peers {
				err := e.cluster.searchReplica(ctx, route, peer.Store, markerPrefix, markers)
				if errors.Is(err, errIncomplete) {
					return fmt.Errorf("shard %d lags on store %d", route.Shard, peer.Store)
				}
				if err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// stableRoutes returns the routes of all shards. It fails if a shard lacks a replica, or has an operation such as a
// move in progress.
func (e *endurance) stableRoutes(ctx context.Context) ([]*pdpb.Route, error) {
	operations, err := e.pd.Placement().ListOperators(ctx, 0)
	if err != nil {
		return nil, err
	}
	if len(operations.Running) > 0 {
		o := operations.Running[0]
		return nil, fmt.Errorf("shard %d goes from %s to %s and has copied %s; %s", o.Shard, o.From, o.To, humanize.Bytes(o.BytesDone), o.Waits)
	}
	status, err := e.pd.ClusterStatus(ctx)
	if err != nil {
		return nil, err
	}
	if status.ShardsFullyReplicated < status.ShardsTotal {
		return nil, fmt.Errorf("%d of %d shards are fully replicated: %q", status.ShardsFullyReplicated, status.ShardsTotal, status.Findings)
	}
	routes, err := e.cluster.routes(ctx)
	for _, route := range routes {
		// In this test, the replication factor equals the initial number of stores.
		if len(route.Peers) != e.cluster.config.Stores {
			return nil, fmt.Errorf("shard %d has %s", route.Shard, plural.Of(len(route.Peers), "replica"))
		}
	}
	return routes, err
}

const markerPrefix = "marker/"

// writeMarkers writes a new key to each shard.
func (e *endurance) writeMarkers(ctx context.Context, routes []*pdpb.Route) (keys []string, _ error) {
	for len(keys) < len(routes) {
		e.markers++
		key := fmt.Sprint(markerPrefix, e.markers)
		if !owns(routes[len(keys)], key) {
			continue
		}
		if _, err := e.cluster.kv.Put(ctx, []byte(key), nil); err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// checkData checks the workload's Redis queues, and every value in every replica. Call it only after the workload has
// stopped.
func (e *endurance) checkData(ctx context.Context) error {
	var routes []*pdpb.Route
	err := e.expect(ctx, "the replicas do not stay in place", func(ctx context.Context) error {
		err := e.pd.Placement().SteerScheduler(ctx, &pdpb.SteerSchedulerRequest{Name: "balance", Pause: true})
		if err == nil {
			routes, err = e.stableRoutes(ctx)
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := e.awaitRepair(ctx); err != nil {
		return err
	}
	failures := e.expect(ctx, "the check of the queues has failed", func(ctx context.Context) error {
		return e.queues.check(ctx, e.cluster.router.entry.Redis)
	})
	for _, route := range routes {
		for _, peer := range route.Peers {
			failures = errors.Join(failures, e.checkReplica(ctx, route, e.cluster.stores[peer.Store-1]))
		}
	}
	return failures
}

// checkReplica checks that one replica has exactly the keys and values that the workload wrote to its shard. It walks
// the scanned and the expected keys together in order, so it holds only one page of the scan in memory.
func (e *endurance) checkReplica(ctx context.Context, route *pdpb.Route, store *process) error {
	name := fmt.Sprintf("shard %d on %s", route.Shard, store.name)
	e.report.setStatus("reading " + name)
	var next uint64 // the index of the first key that is not checked yet
	var stray error
	missingBefore := func(key []byte) {
		for ; bytes.Compare(e.load.Key(next), key) < 0; next++ {
			if owns(route, string(e.load.Key(next))) {
				e.load.Judge(next, nil, false)
			}
		}
	}
	visit := func(record *kvpb.Record) {
		missingBefore(record.Key)
		if !bytes.Equal(record.Key, e.load.Key(next)) || !owns(route, string(record.Key)) {
			stray = Found{fmt.Sprintf("%s has the key %q, which does not belong there", name, record.Key)}
			return
		}
		e.load.Judge(next, record.Value, true)
		next++
	}
	scan := &kvpb.ScanPageRequest{Start: e.load.Key(0), End: e.load.Key(e.scale.keys), MaxBytes: 1 << 20}
	err := e.expect(ctx, name+" cannot be read", func(ctx context.Context) error { return scanReplica(ctx, store.addr, route, scan, visit) })
	if err == nil {
		missingBefore(scan.End)
	}
	return errors.Join(err, stray, e.newWrongValues(name))
}

// newWrongValues returns an error of type Found if the workload has read a wrong value since newWrongValues was last
// called. A value is wrong if it disagrees with the recorded writes.
func (e *endurance) newWrongValues(where string) error {
	v, known := e.load.Verdict(), e.wrong
	if v.Wrong == known {
		return nil
	}
	e.wrong = v.Wrong
	examples := v.Examples[min(int(known), len(v.Examples)):]
	found := Found{fmt.Sprintf("%s in %s: %s", plural.Of(v.Wrong-known, "wrong value"), where, strings.Join(examples, "; "))}
	e.report.printf("FAILED: %v", found)
	return found
}
