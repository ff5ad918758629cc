package kv

import (
	"sync"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// modeObserver remembers the cluster's mode, as shards last reported it: read-write, read-only or standby. Every
// change of the mode goes through a router. That router includes the mode in its later reports to the placement
// driver, so the driver learns of the change even if it was down at the time.
type modeObserver struct {
	mu     sync.Mutex
	newest *pdpb.ObservedMode
}

// ObservedMode returns the newest cluster mode that shards have reported to this router. It is nil if the router has
// seen none, or if the mode was never changed. The caller must not modify the result.
func (s *Service) ObservedMode() *pdpb.ObservedMode {
	o := &s.mode
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.newest
}

// observe records whether the cluster is read-write, read-only or a standby, given the shards' answers to one SetMode
// call. The cluster counts as read-only or standby as soon as one shard says so. It counts as read-write only if all
// shards say so, so that a half-finished switch does not look complete.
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
