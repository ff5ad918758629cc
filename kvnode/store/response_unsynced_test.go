package store

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
)

func newAlwaysRig(t *testing.T) *txnRig {
	x := newTxnRig(t, func(c *Config) { c.Sync = SyncAlways })
	x.NoteClusterLevel(level.Newest)
	x.pass(time.Second)
	return x
}

// apply runs every loop but the syncers.
func (x *txnRig) apply(call *kvpb.Request) *pendingCall {
	p := x.submit(call)
	x.runUntilIdle()
	return p
}

func TestAReadWaitsForTheSyncOfItsOwnKeysOnly(t *testing.T) {
	x := newAlwaysRig(t)
	for _, call := range []*kvpb.Request{putCall("synced", "v"), putCall("deleted", "v"), fillCall("synced hash", 3, "v"), fillCall("hash", 3, "v")} {
		x.must(call)
	}
	waiting := map[string]*pendingCall{}
	for name, call := range map[string]*kvpb.Request{"put": putCall("new", "v"), "delete": deleteCall("deleted"), "hash write": fillCall("hash", 4, "w")} {
		waiting[name] = x.apply(call)
	}
	for name, call := range map[string]*kvpb.Request{
		"get": getCall("new"), "stale get": staleGetCall("new"), "get of a deleted key": getCall("deleted"), "hash read": opCall("hash", collection.HLen),
		"fetch": fetchCall("synced", "new"), "scan": pageCall("n", "o"), "merged scan": mergedCall(&kvpb.ScanPageRequest{KeysOnly: true}),
	} {
		waiting[name] = x.apply(call)
	}
	for _, call := range []*kvpb.Request{getCall("synced"), getCall("absent"), opCall("synced hash", collection.HLen), fetchCall("synced", "absent")} {
		if p := x.apply(call); p.Response == nil || p.GetError() != nil {
			t.Errorf("%v does not depend on an unsynced write, and got %v", call, p.Response)
		}
	}
	for name, p := range waiting {
		if p.Response != nil {
			t.Errorf("safety violation: the %s was answered before the sync: %v", name, p.Response)
		}
	}

	x.driver.SyncResponses()
	for name, p := range waiting {
		if p.Response == nil || p.GetError() != nil {
			t.Errorf("after one sync, the %s got %v", name, p.Response)
		}
	}
	if p := x.apply(pageCall("n", "o")); p.Response == nil {
		t.Error("a scan waits although all is synced")
	}
}

// A power failure would take the shard's time back, and the key would return.
func TestAKeyIsShownAsExpiredOnlyOnceThatTimeIsSynced(t *testing.T) {
	x := newAlwaysRig(t)
	put := putCall("k", "v")
	put.GetPut().Expiry = &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 1000}}
	x.must(put)
	x.nowMs += 2000
	x.apply(putCall("other", "v"))
	get := x.apply(getCall("k"))
	if get.Response != nil {
		t.Fatalf("safety violation: before the sync, the get returned %v", get.Response)
	}
	if x.settle(); get.GetGet() == nil || get.GetGet().Found {
		t.Errorf("after the sync, the get returned %v", get.Response)
	}
}

func TestRefusalsDoNotWaitForASync(t *testing.T) {
	x := newAlwaysRig(t)
	x.apply(putCall("k", "v"))
	x.wantRefusal(x.apply(getCall("")), kvpb.Reason_REASON_INVALID_ARGUMENT, "key")
}
