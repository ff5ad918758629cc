package rpc

import (
	"sync"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// modeObserver keeps the newest cluster mode, such as standby, that shards have returned. Every change of mode goes
// through a router, and routers report the observed mode to the placement driver. So the driver learns of a change
// even if it was down at the time.
type modeObserver struct {
	mu     sync.Mutex
	newest *pdpb.ObservedMode
}

// ObservedMode returns the newest mode that shards have reported to this router. It is nil if the router has
// seen none, or the cluster's mode was never changed. The caller must not modify the result.
func (f *Server) ObservedMode() *pdpb.ObservedMode {
	o := &f.kv.mode
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.newest
}

// observe records the modes that the shards have returned for one call. The cluster counts as writable only if
// all shards have said so, so that an interrupted change of mode is not mistaken for a complete one.
func (o *modeObserver) observe(modes []*kvpb.Mode, fromAllShards bool) {
	writable, highest := fromAllShards, uint64(0)
	for _, m := range modes {
		switch m.GetKind() {
		case kvpb.ModeKind_MODE_KIND_READ_WRITE:
			highest = max(highest, m.GetEpoch())
		case kvpb.ModeKind_MODE_KIND_READ_ONLY:
			writable = false
			o.advance(pdpb.ModeReadOnly, m.Epoch)
		case kvpb.ModeKind_MODE_KIND_STANDBY:
			writable = false
			o.advance(pdpb.ModeStandby, m.Epoch)
		}
	}
	if writable {
		o.advance(pdpb.ModeReadWrite, highest)
	}
}

func (o *modeObserver) advance(name string, epoch uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if epoch > o.newest.GetEpoch() {
		o.newest = &pdpb.ObservedMode{Name: name, Epoch: epoch}
	}
}
