package store

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// readEtcdPage reads the entries of an etcd that a read with a bound needs. They never expire, so the time does not matter.
func (r *Request) readEtcdPage(from engine.FixedView, ask *kvpb.ScanPageRequest) (*kvpb.ScanPageResponse, error) {
	b := r.newPageBuilder(ask)
	page, err := fsm.EtcdPages{View: from, Limit: b.limit, MaxBytes: b.room, IsLate: b.isLate}.Read(ask)
	for _, record := range page.GetRecords() {
		r.countRow(record.Value)
	}
	if err == nil && !r.reserveReply(page.SizeVT()+len(page.Records)*recordOverhead) {
		return nil, errReplyBudgetFull
	}
	return page, err
}
