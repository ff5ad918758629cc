package store

import (
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
)

const gatedPrefix, gatedKey = "{__ns:shop__}", "{__ns:shop__}0:k"

func closeCall(durable bool) *kvpb.Request {
	g := &kvpb.Gate{Prefix: []byte(gatedPrefix), Kind: kvpb.GateKind_GATE_KIND_CLOSED, Epoch: 1}
	return &kvpb.Request{Call: &kvpb.Request_SetGate{SetGate: &kvpb.SetGateRequest{Gate: g, Durable: durable}}}
}

func TestAClosedGateRefusesEveryReadExceptThoseOfPins(t *testing.T) {
	x := newLocalRig(t)
	x.must(putCall(gatedKey, "old"))
	x.wantLocal(getCall(gatedKey))
	x.must(closeCall(false))
	x.wantDeclined(getCall(gatedKey))
	for _, call := range []*kvpb.Request{
		getCall(gatedKey), staleGetCall(gatedKey), unconfirmedGetCall(gatedKey), fetchCall("k", gatedKey), waitCall(gatedKey, 1),
		opCall(gatedKey, collection.HGet, "f"), fetchNodesCall(gatedKey, 1, nil, 0), countersCall(gatedPrefix), pageCall(gatedPrefix, gatedKey+"z"),
		mergedCall(pageCall(gatedPrefix, gatedKey+"z").GetScanPage(), 2),
	} {
		if d := x.wantRefusal(x.send(call), kvpb.Reason_REASON_BUSY, "being spread"); d.Gate.GetEpoch() != 1 {
			t.Errorf("%v names the gate %v", call, d.Gate)
		}
	}
	x.must(getCall("k"))
	x.must(pageCall(gatedPrefix, ""))
	if page := x.must(pinPageCall(1, x.cut(1))).GetPinPage(); len(page.Records) != 2 {
		t.Errorf("the pin has %v", page)
	}
}

func TestADurableGateIsAnsweredOnlyAfterASync(t *testing.T) {
	x := newTxnRig(t, func(c *Config) { c.Sync = SyncNever })
	x.driver.SyncIfRequested()
	p := x.submit(closeCall(true))
	x.runUntilIdle()
	if p.Response != nil {
		t.Fatalf("got %v before a sync", p.Response)
	}
	x.settle()
	if !p.GetSetGate().GetAccepted() {
		t.Errorf("got %v after the sync", p.Response)
	}
}
