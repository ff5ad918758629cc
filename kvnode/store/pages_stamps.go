package store

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
)

// pageStamp collects what a page has passed in one shard, so that a router can tell whether two reads of a range have
// seen one state (B50). It is nil unless the request asks for stamps.
type pageStamp struct {
	stamp kvpb.PageStamp
	locks *fsm.Txns
}

// newPageStamp must precede the check of locks. A transaction that releases its locks in between then has a higher
// version than the one reported.
func newPageStamp(h *replicaHandle, ask *kvpb.ScanPageRequest) *pageStamp {
	if !ask.GetWithStamps() {
		return nil
	}
	return &pageStamp{stamp: kvpb.PageStamp{Version: h.version.Load()}, locks: h.locks}
}

// note takes expired records too, which may have been present since the router's earlier read.
func (p *pageStamp) note(record *keys.Record, at readTime) {
	if p == nil {
		return
	}
	p.stamp.Stamp = max(p.stamp.Stamp, record.Version)
	if !record.Expired(at.shard) {
		p.stamp.Records++
	}
}

// restart forgets the records of a read that is repeated.
func (p *pageStamp) restart() {
	if p != nil {
		p.stamp.Records = 0
	}
}

// addTo must follow the read, because the applier notes a removal just before the key disappears.
func (p *pageStamp) addTo(page *kvpb.ScanPageResponse, shard ident.ShardID, ask *kvpb.ScanPageRequest) {
	if p == nil {
		return
	}
	p.stamp.Shard = uint64(shard)
	p.stamp.Stamp = max(p.stamp.Stamp, p.locks.LastRemovalIn(ask.Start, ask.End))
	page.Stamps = append(page.Stamps, &p.stamp)
}
