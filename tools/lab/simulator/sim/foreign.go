package sim

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	foreignCluster = ident.ClusterID(2)
	// foreignEvery says that one in this many seeds includes a placement driver of another cluster among its faults.
	foreignEvery = 7
)

// foreignDriver simulates a mix-up of addresses, in which stores reach the placement driver of another cluster. The
// simulation uses the product's own code. Package pd/cluster decides whether the driver accepts a store, and
// pd/client decides whether a refused store must stop.
type foreignDriver struct {
	view *cluster.View
	// share is the probability that a store's new heartbeat stream reaches the wrong cluster's driver. At 1, the
	// stores never reach their own drivers.
	share float64
	// nameless makes the driver refuse a store without saying which cluster it belongs to.
	nameless bool
}

// planForeign makes the stores meet a placement driver of another cluster, in some runs. That driver starts and stops
// within the run's period of random faults.
func (p *pd) planForeign() {
	w := p.world
	if w.seed%foreignEvery != 0 {
		return
	}
	start := w.between(0, w.shape.faultDuration/2)
	w.after(start, p.startForeign)
	w.after(start+w.between(100*millisecond, w.shape.faultDuration/2), func() {
		w.tracef("the foreign placement driver stops")
		p.foreign = nil
	})
}

// startForeign starts a placement driver of another cluster. The driver either has no records, or has stores with the
// same IDs as the stores of this cluster.
func (p *pd) startForeign() {
	w := p.world
	settings := &pdpb.ClusterSettings{ReplicationFactor: uint32(w.shape.replicas)}
	f := &foreignDriver{view: cluster.New(foreignCluster, settings, 1, w.wallTime()), share: pick(w, 0.5, 1), nameless: w.odds(0.5)}
	empty := w.odds(0.5)
	if !empty {
		for _, r := range p.registry {
			f.view.ApplyStore(proto.CloneOf(r.Store), r.version)
		}
		f.view.SetBootstrapped()
	}
	p.foreign = f
	w.tracef("a foreign placement driver starts: empty %v, nameless %v, share %v", empty, f.nameless, f.share)
	for _, n := range w.nodes {
		if n.stream != nil {
			n.stream.disconnect()
		}
	}
}

// reachesForeign decides at random whether a store's new heartbeat stream reaches the placement driver of another
// cluster. If so, it checks that this driver refuses the store, and that the store keeps running.
func (p *pd) reachesForeign(n *node) bool {
	w, f := p.world, p.foreign
	if f == nil || !w.odds(f.share) {
		return false
	}
	w.mark('X', uint64(n.id))
	_, err := f.view.Connect(n.identity())
	if err == nil {
		w.fail("a placement driver of another cluster accepts store %v", n.id)
		return true
	}
	refusal := status.Error(codes.FailedPrecondition, err.Error())
	if !f.nameless {
		refusal = (&pdclient.ForeignError{Driver: foreignCluster, Caller: clusterID}).Refusal()
	}
	caller := pdclient.Caller{Cluster: ident.ClusterID(n.local.Identity.Cluster), Member: n.id.String()}
	if err := caller.CheckRefusal(refusal, p.discoverForeign); pdclient.Refused(err) {
		w.fail("store %v stops for a placement driver of another cluster: %v", n.id, err)
	}
	return true
}

// discoverForeign answers a store's Discover call as the placement driver of another cluster would, or simulates a
// failed call. A store calls Discover after a driver has refused it, to learn which cluster that driver belongs to.
func (p *pd) discoverForeign() (*pdpb.DiscoverResponse, error) {
	switch p.world.rng.IntN(4) {
	case 0:
		return nil, status.Error(codes.Unavailable, "the connection broke")
	case 1:
		return &pdpb.DiscoverResponse{}, nil // the driver has just lost its leadership
	}
	return &pdpb.DiscoverResponse{Cluster: uint64(foreignCluster)}, nil
}
