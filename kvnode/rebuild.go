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
	// copyTimeout is the longest time that the store waits for its copy of the placement driver's metadata to be
	// synced. During the wait, the store neither follows the driver's new instructions nor sends heartbeats.
	copyTimeout = 250 * time.Millisecond
	// offerInterval is how often a store checks whether any of its heartbeats was answered. If none was, the store
	// offers its copy of the placement driver's metadata, from which the drivers can be rebuilt. The interval is
	// longer than the heartbeat interval, so there are no offers while a driver responds.
	offerInterval = 2 * time.Second
)

// driverRecords keeps the store's copy of the placement driver's records, and offers that copy for rebuilding the
// drivers (R51).
type driverRecords struct {
	*pdcopy.Copy
	// Each heartbeat response sets both fields. seenTerm is the leadership term of the placement driver that
	// responded. A periodic check clears "answered". If it is still false at the next check, no driver is responding.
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

// admit returns those instructions of a heartbeat response that the store may follow. First it saves any update of
// the placement driver's records, because the instructions may depend on that update.
//
// If saving takes longer than copyTimeout, admit returns only the leader transfers. These do not depend on the
// records, and they relieve a slow disk. The driver repeats the other instructions later.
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

// offer helps to rebuild placement drivers that have lost their metadata. While no driver answers the heartbeats, it
// periodically offers the store's copy of that metadata to the drivers. It runs until ctx ends.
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
