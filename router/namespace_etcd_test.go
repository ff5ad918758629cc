package router_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

const recordOfEtcd = "{__ns:k8s__}ekpod"

// plant writes keys straight into their shard, because no client may.
func (s libraryScene) plant(keys ...string) {
	for _, key := range keys {
		put := &kvpb.Request{Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: []byte(key), Value: []byte("1")}}}
		if d := s.Cluster.Inspect(s.Cluster.ShardOf(key), put).GetError(); d != nil {
			s.t.Fatal(d)
		}
	}
}

func TestFlushAllLeavesAnEtcd(t *testing.T) {
	for _, commands := range [][][]string{{{"flushall"}}, {{"multi"}, {"flushall"}, {"exec"}}, {{"eval", "redis.call('flushall')", "0"}}} {
		s := openLibraries(t, true)
		plain := "{__ns:k8s__}0:plain"
		s.plant(recordOfEtcd, plain)
		conn := redistest.Dial(t, s.Router.RedisAddr())
		replies := conn.Do("auth", "apiserver", s.tokens["apiserver"])
		for _, c := range commands {
			replies += conn.Do(c...)
		}
		if record, key := s.version(recordOfEtcd), s.version(plain); record == 0 || key != 0 {
			t.Errorf("after %q, the record has version %d, and the plain key %d: %q", commands, record, key, replies)
		}
	}
}

// A backup without a list of namespaces does not tell miructl which of its keys are an etcd's.
func TestNoRestoreMergesRecordsIntoAnEtcd(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := openLibraries(t, true)
		s.restore("{__ns:new__}ekpod") // A new namespace follows its keys.
		_, err := s.tool.KV.Put(s.as("admin"), &kvpb.PutRequest{Key: []byte(recordOfEtcd)})
		if kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_PERMISSION_DENIED || s.version(recordOfEtcd) != 0 {
			t.Errorf("the put of a record has ended with %v", err)
		}
	})
}

func TestNoCallOrRouteChangesTheRecordsOfAnEtcd(t *testing.T) {
	for _, authentication := range []bool{true, false} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			s := openLibraries(t, authentication)
			s.plant(recordOfEtcd)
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
		s.plant(records...)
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
