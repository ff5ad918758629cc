package guard

import (
	"net"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/shard/write/layout"
)

func spreadReportOf(g *Guard) *pdpb.NamespaceUsage {
	u := &pdpb.NamespaceUsage{Id: 1}
	g.AddSpreadReport(u)
	return u
}

func TestARouterReportsForADayWhatASpreadingWouldRefuse(t *testing.T) {
	g, now := guardOfShop(&pdpb.Namespace{Id: 1}), time.Now()
	g.now = func() time.Time { return now }
	c := g.NewCaller(protocol.Redis, &net.TCPAddr{})
	limit := layout.Limit{Unit: "bytes", Allowed: 8}
	c.NoteSpreadExcess("rename", &layout.Excess{Key: []byte("{__ns:shop__}0:k"), Limit: limit, Size: 30})
	c.NoteSpreadExcess("rename", &layout.Excess{Key: []byte("{__ns:shop__}1:k"), Limit: limit, Size: 20})
	c.NoteSpreadExcess("exec", &layout.Excess{Key: []byte("in the root"), Limit: limit, Size: 20})
	now = now.Add(time.Second)
	want := &pdpb.LimitExcess{Command: "rename", Limit: "bytes", Allowed: 8, Largest: 30, Count: 2, LastMsAgo: 1000}
	if got := spreadReportOf(g).SpreadExcesses; len(got) != 1 || !proto.Equal(got[0], want) {
		t.Errorf("the router reports %v", got)
	}
	now = now.Add(spreadRiskMemory)
	if got := spreadReportOf(g).SpreadExcesses; len(got) != 0 {
		t.Errorf("a day later the router reports %v", got)
	}
}

func TestOnlyARangeThatWillSpanAllShardsIsReported(t *testing.T) {
	for prefix, want := range map[string]int{
		"{__ns:shop__}": 1, "{__ns:shop__}0:": 1, "{__ns:shop__}0:{cart": 1, "{__ns:shop__}0:{cart}": 0, "{__ns:shop__}0:a{cart}b": 0, "root": 0, "": 0,
	} {
		g := guardOfShop(&pdpb.Namespace{Id: 1})
		txn := &kvpb.TxnRequest{Compare: []*kvpb.Compare{{Range: &kvpb.RangeCondition{Prefix: []byte(prefix)}}}}
		g.NewCaller(protocol.GRPC, &net.TCPAddr{}).NoteRequest(&kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}, 16)
		if got := spreadReportOf(g).SpreadRangeUses; len(got) != want {
			t.Errorf("prefix %q: the router reports %v", prefix, got)
		}
	}
}
