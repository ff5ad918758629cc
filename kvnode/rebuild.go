package kvnode

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/kvnode/pdcopy"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	// copyTimeout is how long the store delays the placement driver's instructions while it syncs its copy of the
	// driver's records. The store's reports are delayed meanwhile too.
	copyTimeout = 250 * time.Millisecond
	// offerInterval is how often a store offers its copy of the placement driver's records while no driver leads. The
	// interval is longer than that of heartbeats, so a store whose driver responds makes no offers.
	offerInterval = 2 * time.Second
)

// driverRecords keeps the store's copy of the placement driver's records, and offers that copy for rebuilding the
// drivers (R51).
type driverRecords struct {
	*pdcopy.Copy
	// seenTerm is the highest term of a placement driver that this boot has seen. The field answered says that a
	// driver has responded since the offer method last checked.
	seenTerm atomic.Uint64
	answered atomic.Bool
}

func (n *Node) keepDriverRecords(ctx context.Context) *driverRecords {
	d := &driverRecords{Copy: n.records}
	n.store.EvictionFence.SetRevision(pdcopy.AccessRevision(d.Latest()))
	n.loops.Go(func() { d.Run(ctx, func() { signal(n.reportNow) }) })
	n.loops.Go(func() { d.offer(ctx, n) })
	return d
}

// admit saves the records in a heartbeat response, and returns the instructions that the store may follow. If the
// records are not saved in time, it returns only the leader transfers, which depend on no record and relieve a slow
// disk. The driver repeats the other instructions.
func (d *driverRecords) admit(o *pdpb.Orders) (instructions []*pdpb.Order, saved bool) {
	d.seenTerm.Store(o.Term)
	d.answered.Store(true)
	var timeout time.Duration
	if len(o.Orders) > 0 {
		timeout = copyTimeout
	}
	if d.Apply(o.Copy, timeout) {
		return o.Orders, true
	}
	return slices.DeleteFunc(o.Orders, func(instr *pdpb.Order) bool { return instr.GetTransfer() == nil }), false
}

// offer periodically offers the store's copy of the records to the placement drivers, for as long as no driver leads
// the store's cluster.
func (d *driverRecords) offer(ctx context.Context, n *Node) {
	for tick := time.Tick(offerInterval); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
		if d.answered.Swap(false) {
			continue
		}
		whole := d.Latest()
		offer := &pdpb.OfferRecordsRequest{Identity: n.registration(), Copy: pdcopy.Header(whole), SeenTerm: d.seenTerm.Load(), Replicas: n.store.Report()}
		n.pd.OfferRecords(ctx, offer, whole)
	}
}
