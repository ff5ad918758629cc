package cli_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// fakeRouter lists a router without the service before itself.
type fakeRouter struct {
	loadpb.UnimplementedLoadServer
	pdpb.UnimplementedDiscoveryServer

	routers []*pdpb.RouterReport
	load    *loadpb.GetLoadResponse
}

func startRouter(t *testing.T, load *loadpb.GetLoadResponse) (run func(line string) said) {
	f, pd := &fakeRouter{load: load}, twoShards().start(t)
	l, err := nettest.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f.routers = []*pdpb.RouterReport{{GrpcAddr: pd.addr, NewestLevel: floor}, {GrpcAddr: l.Addr().String(), NewestLevel: floor}}
	server := grpc.NewServer()
	loadpb.RegisterLoadServer(server, f)
	pdpb.RegisterDiscoveryServer(server, f)
	go server.Serve(l)
	t.Cleanup(server.Stop)
	return func(line string) said { return (&fakePD{addr: l.Addr().String()}).run(strings.Fields(line)...) }
}

func (f *fakeRouter) Discover(context.Context, *pdpb.DiscoverRequest) (*pdpb.DiscoverResponse, error) {
	return &pdpb.DiscoverResponse{Routers: f.routers}, nil
}

func (f *fakeRouter) GetLoad(context.Context, *loadpb.GetLoadRequest) (*loadpb.GetLoadResponse, error) {
	return proto.CloneOf(f.load), nil
}

func (f *fakeRouter) ListClients(_ context.Context, r *loadpb.ListClientsRequest) (*loadpb.ListClientsResponse, error) {
	if k := r.Filter.Key; k != nil {
		return &loadpb.ListClientsResponse{Total: 1, Clients: []*loadpb.Client{{Name: fmt.Sprintf("%x/%t/%s", k.Prefix, k.IsPrefix, k.Etcd)}}}, nil
	}
	return &loadpb.ListClientsResponse{Total: 3, Clients: []*loadpb.Client{{Router: "r:1", Protocol: "redis", Addr: "c:2", Name: "job", SentBytes: 2048}}}, nil
}

func (f *fakeRouter) KillClients(_ context.Context, r *loadpb.KillClientsRequest) (*loadpb.KillClientsResponse, error) {
	switch r.Filter.User {
	case "ann":
		return &loadpb.KillClientsResponse{Killed: 2}, nil
	case "bob":
		return &loadpb.KillClientsResponse{Killed: 1, Coverage: oneMissing}, nil
	case "root":
		return nil, kvpb.Errorf(kvpb.Reason_REASON_PERMISSION_DENIED, "no permissions")
	}
	return &loadpb.KillClientsResponse{}, nil
}

var oneMissing = &loadpb.Coverage{Missing: []*loadpb.MissingRouter{{Addr: "old:7400", Why: "upgrade it"}}}

func TestTopShowsKeysAsTextAndNamesMissingRouters(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		traffic := &loadpb.Traffic{ReadsPerSecond: 400, WritesPerSecond: 0.02, BytesPerSecond: 2048, ExtraUnitsPerSecond: 600}
		clients := []*loadpb.Client{{Router: "r:1", Protocol: "redis", Addr: "c:2", Name: "job", User: "ann", Traffic: traffic}}
		key := &loadpb.Key{Prefix: []byte("a\x1b[2J\n\xff"), Length: 200}
		ofEtcd := &loadpb.Key{Prefix: []byte("/pods/"), Length: 6, Etcd: "k8s", IsPrefix: true}
		run := startRouter(t, &loadpb.GetLoadResponse{
			Coverage: oneMissing, Scope: &loadpb.Scope{Cluster: true, AllKeys: true},
			Keys:    []*loadpb.KeyLoad{{Key: key, Shard: 3, Traffic: traffic, Users: []*loadpb.KeyUser{{User: "ann"}}, Clients: clients}, {Key: ofEtcd, Shard: 4}},
			Clients: clients, Namespaces: []*loadpb.NamespaceLoad{{Name: "shop", Traffic: traffic}},
			Users:        []*loadpb.Usage{{User: "ann", Traffic: traffic, QuotaRequestsPerSecond: 800, Throttled: true}},
			SlowRequests: []*loadpb.SlowRequest{{Call: "get", Shard: 3, Outcome: "ok", TookUs: 1_500_000, StoreUs: 1_500_000}},
		})
		got := run("top")
		for _, want := range []string{
			`a\x1b[2J\n\xff... 3 1000 400 0.1 2.0 KiB ann c:2 (job)`, "ann 1000 400 0.1 2.0 KiB 50% of 800 requests/s, throttled",
			"get - - 3 ok 1500 ms 0 ms 0 ms 1500 ms", "leave out the names of other users.", "/pods/ (prefix, etcd k8s) 4",
			"shop 1000 400", "c:2 (job) redis ann 1000 400 0.1 2.0 KiB r:1",
		} {
			if !strings.Contains(strings.Join(strings.Fields(got.out), " "), want) {
				t.Errorf("no %q in\n%s", want, got.out)
			}
		}
		if got.code != 0 || !strings.Contains(got.err, "router old:7400 is not included: upgrade it") {
			t.Errorf("%+v", got)
		}

		var view struct {
			Keys    []struct{ Key string }
			Missing []struct{ Addr string } `json:"missing_routers"`
		}
		out := run("top -o json").out
		if err := json.Unmarshal([]byte(out), &view); err != nil || view.Keys[0].Key != `a\x1b[2J\n\xff` || len(view.Missing) != 1 || strings.Contains(out, "null") {
			t.Errorf("%v in\n%s", err, out)
		}
	})
}

func TestExitCodesOfClientCommands(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		run := startRouter(t, nil)
		for line, want := range map[string]said{
			"client ls":                            {0, "and 2 more", ""},
			`client ls --key a\xff`:                {0, "61ff/false/", ""},
			"client ls --prefix= --of-etcd k8s":    {0, " /true/k8s", ""},
			`client ls --key a\q`:                  {2, "", "as miructl top shows it"},
			"client ls --of-etcd k8s":              {2, "", "needs --key or --prefix"},
			"client kill --prefix=":                {2, "", "--prefix is empty"},
			"client ls --limit 0":                  {2, "", "positive"},
			"client kill --of-user ann":            {0, "closed 2 connections", ""},
			"client kill --of-user ann --dry-run":  {0, "2.0 KiB", ""},
			"client kill --of-user bob":            {4, "closed 1 connection", "old:7400"},
			"client kill --of-user eve":            {6, "closed 0", "no connection matches"},
			"client kill --of-user root":           {3, "", "no permissions"},
			"client kill":                          {2, "", "of-user"},
			"client kill --protocol http --from= ": {2, "", "--from is empty"},
		} {
			if got := run(line); got.code != want.code || !strings.Contains(got.out, want.out) || !strings.Contains(got.err, want.err) {
				t.Errorf("%s: %+v, want %+v", line, got, want)
			}
		}
	})
}
