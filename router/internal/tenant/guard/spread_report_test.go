package guard

import (
	"net"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func spreadReportOf(g *Guard) *pdpb.NamespaceUsage {
	u := &pdpb.NamespaceUsage{Id: 1}
	g.AddSpreadReport(u)
	return u
}

func TestARouterReportsForADayWhatASpreadingWouldRefuse(t *testing.T) {
	g, now := guardOfShop(&pdpb.Namespace{Id: 1}), time.Now()
	g.now = func() time.Time { return now }
	c := g.NewCaller("redis", &net.TCPAddr{})
	c.NoteSpreadExcess([]byte("{__ns:shop__}0:k"), "rename", "bytes", 8, 30)
	c.NoteSpreadExcess([]byte("{__ns:shop__}1:k"), "rename", "bytes", 8, 20)
	c.NoteSpreadExcess([]byte("in the root"), "exec", "bytes", 8, 20)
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
		g.NewCaller("grpc", &net.TCPAddr{}).NoteRequest(&kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}})
		if got := spreadReportOf(g).SpreadRangeUses; len(got) != want {
			t.Errorf("prefix %q: the router reports %v", prefix, got)
		}
	}
}
