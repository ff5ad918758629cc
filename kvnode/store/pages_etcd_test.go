package store

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/etcd"
)

func TestACountOfAnEtcdAmongTombstonesAdvancesWithEachPageAndMissesNoKey(t *testing.T) {
	x, prefix := newTxnRig(t), etcd.Prefix(keyspace.EtcdPrefix("test"))
	entry := etcd.Entry{At: etcd.Position{Revision: 2}, Create: 2, Version: 1}
	const live = 8
	for gap := range live {
		x.must(putCall(string(prefix.Entry(fmt.Append(nil, gap))), string(entry.Encode())))
		for i := range gap {
			x.must(putCall(string(prefix.Entry(fmt.Appendf(nil, "%d/%d-", gap, i))), "v"))
		}
	}
	ask, counted, pages := &kvpb.ScanPageRequest{Etcd: &kvpb.EtcdScan{Revision: 3, OnlyCounts: true}}, 0, 0
	ask.Start, ask.End = prefix.Entries(etcd.Span{End: []byte{0}})
	for more := true; more; pages++ {
		r := &Request{store: x.Store, Call: pageCall("", "")}
		page, err := r.readPage(viewWithTombstones{x.handle().view, &x.nowMs}, ask, readTime{})
		r.releaseReservation()
		if err != nil || len(page.Records) > 0 || pages > 100 {
			t.Fatalf("page %d is %v, %v", pages, page, err)
		}
		ask.Start, counted, more = page.Etcd.Next, counted+int(page.Etcd.Counted), page.More
	}
	if counted != live || pages < live {
		t.Errorf("%d pages count %d keys", pages, counted)
	}
}
