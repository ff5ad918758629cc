package kvnode

import (
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// reporter tells the placement driver what changed and hands on its orders.
type reporter struct {
	node *Node
	// told is what the placement driver was told of each replica.
	told map[uint64]*pdpb.ReplicaReport
	// stores is the version of the store list that this node has.
	stores uint64
}

// report runs until ctx ends. It waits for the admission of this life first:
// an identity that the placement driver has not seen would be refused.
func (n *Node) report(ctx context.Context) {
	select {
	case <-n.admitted:
	case <-ctx.Done():
		return
	}
	n.loops.Go(func() {
		for n.store.Changed(ctx) {
			signal(n.reportNow)
		}
	})
	r := &reporter{node: n}
	err := n.pd.Heartbeat(ctx, client.Heartbeat{
		Identity: n.registration(), Interval: time.Second, Wake: n.reportNow,
		Report: r.report, Obey: r.obey,
	})
	if err != nil && ctx.Err() == nil {
		n.fail(err)
	}
}

// reportFailure tells the placement driver why the store stops, so that cluster
// health can name the cause. It gives up after half a second.
func (n *Node) reportFailure(err error) {
	n.config.Log.Error("stopping", "cause", err)
	n.monitor.failure.Store(&err)
	timeout := time.After(500 * time.Millisecond)
	for range 2 { // the first answer may belong to an earlier report
		signal(n.reportNow)
		select {
		case <-n.answered:
		case <-timeout:
			return
		}
	}
}

// signal sends on c unless that would block.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// report says what changed since the last one, or everything.
func (r *reporter) report(full bool) *pdpb.StoreReport {
	if full {
		r.told, r.stores = map[uint64]*pdpb.ReplicaReport{}, 0
	}
	report := &pdpb.StoreReport{Stats: r.node.stats(), StoresVersion: r.stores}
	replicas := r.node.store.Report()
	if replicas == nil {
		return report // the store is stopping, and says nothing of them
	}
	gone := maps.Clone(r.told)
	for _, replica := range replicas {
		delete(gone, replica.Shard)
		if !proto.Equal(r.told[replica.Shard], replica) {
			r.told[replica.Shard] = replica
			report.Replicas = append(report.Replicas, replica)
		}
	}
	report.Discarded = slices.Sorted(maps.Keys(gone))
	for _, id := range report.Discarded {
		delete(r.told, id)
	}
	return report
}

func (r *reporter) obey(o *pdpb.Orders) {
	signal(r.node.answered)
	if !r.node.store.AcceptsTerm(o.Term) {
		r.node.config.Log.Warn("a placement driver that does not lead any more gives orders; they are not obeyed", "term", o.Term)
		return
	}
	r.node.store.NoteClusterLevel(level.Of(o.Level))
	if len(o.Stores) > 0 && o.StoresVersion != r.stores {
		r.stores = o.StoresVersion
		r.node.saveAddresses(o.StoresVersion, o.Stores)
		r.node.meet(o.Stores)
	}
	for _, order := range o.Orders {
		r.node.store.Order(order)
	}
}

// stats are the node's own figures.
func (n *Node) stats() *pdpb.StoreStats {
	s := n.monitor.stats()
	s.LogBytes, s.LogLimitBytes, s.LogState = n.store.LogBytes(), uint64(n.config.RetainBytes), n.store.LogState()
	s.WriteMicros, s.MaxReplicas = n.store.WriteMicros(), uint32(n.config.MaxReplicas)
	return s
}
