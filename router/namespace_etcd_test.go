package router_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

const recordOfEtcd = "{__ns:k8s__}ekpod"

func TestNoCallOrRouteChangesTheRecordsOfAnEtcd(t *testing.T) {
	for _, authentication := range []bool{true, false} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			s := openLibraries(t, authentication)
			s.restore(recordOfEtcd)
			before, loader := s.version(recordOfEtcd), s.As(t, plainkeys.LoadAgent)
			for _, call := range libraryCalls() {
				request := strings.ReplaceAll(call[1], "KEY", recordOfEtcd)
				got := firstResponse(s.as("admin"), t, s.Fixture, kvpb.KV_ServiceDesc.ServiceName, call[0], request)
				loaded := firstResponse(s.as("admin"), t, loader, kvpb.KV_ServiceDesc.ServiceName, call[0], request)
				if s.version(recordOfEtcd) != before {
					t.Fatalf("%s has changed the record: %s; %s", call[0], got, loaded)
				}
			}
			for route := range borderRoutes {
				if got := callRoute(t, s.Fixture, s.tokens["admin"], route, recordOfEtcd, ""); s.version(recordOfEtcd) != before {
					t.Fatalf("%s has changed the record: %s", route, got)
				}
			}
		})
	}
}

func TestARangeDeletionLeavesAnEtcdUnlessARestoreOrRemovalAsks(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := openLibraries(t, true)
		records := []string{"{__ns:k8s__}e", recordOfEtcd, "{__ns:k8s__}e\xff"}
		s.restore(records...)
		admin := s.Client(t, client.Options{Token: s.tokens["admin"]})
		// Only an etcd's records are protected, so a client may write these.
		others := []string{"{__ns:k8s__}0:plain", "{__ns:k8s__}d\xff", "{__ns:k8s__}f", "{__ns:shop__}ekpod", "{__ns:gone__}ekpod"}
		for _, key := range others {
			if _, err := admin.Put(t.Context(), []byte(key), nil); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := admin.DeletePrefix(t.Context(), []byte("{__ns:k8s__}ek"), nil); err == nil || !strings.Contains(err.Error(), "through etcd's API") {
			t.Errorf("the deletion of records alone has ended with %v", err)
		}
		if deleted, err := admin.DeleteBetween(t.Context(), []byte(recordOfEtcd), []byte("{__ns:k8s__}g"), nil); deleted != 1 || err != nil {
			t.Errorf("a deletion that begins among the records has deleted %d keys: %v", deleted, err)
		}
		deleted, err := admin.DeleteFrom(t.Context(), []byte{0}, nil)
		left := scannedKeys(t, admin, client.Range{Prefix: []byte("{__ns:k8s__}")})
		if err != nil || int(deleted) != len(others)-1 || !slices.Equal(left, records) {
			t.Errorf("it has deleted %d keys, and left %q: %v", deleted, left, err)
		}
		firstResponse(s.as("admin"), t, s.tool, kvpb.KV_ServiceDesc.ServiceName, "DeleteRange", `prefix: "{__ns:k8s__}"`)
		waittest.Until(t, "a restore has deleted the records", func() bool { return s.version(recordOfEtcd) == 0 })
	})
}
