package cli_test

import (
	"bytes"
	"cmp"
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/cli"
)

// fakePD answers from what a test put into it.
type fakePD struct {
	pdpb.UnimplementedPDServer
	pdpb.UnimplementedDiscoveryServer
	pdpb.UnimplementedAccessServer

	addr   string
	status *pdpb.ClusterStatusResponse
	stores []*pdpb.StoreStatus
	shards []*pdpb.ShardStatus
	fails  error

	// server, if set, is a fake that embeds this one, and answers in its place.
	server    pdpb.PDServer
	placement fakePlacement
	// routers are known from the start.
	routers []*pdpb.RouterReport
	// router is known from the third question on, if it is set.
	router string
	asked  atomic.Int32
	// routerIsLate keeps the router out of the list until the status has been read.
	routerIsLate atomic.Bool
	// recovery answers RecoverShard, and words is what was asked of it.
	recovery *pdpb.RecoverShardResponse
	words    []*pdpb.RecoverShardRequest
}

func (f *fakePD) Discover(context.Context, *pdpb.DiscoverRequest) (*pdpb.DiscoverResponse, error) {
	known := &pdpb.DiscoverResponse{Cluster: 0xabc, Pds: []string{f.addr}, Routers: f.routers}
	if f.router != "" && f.asked.Add(1) > 2 && !f.routerIsLate.Load() {
		known.Routers = []*pdpb.RouterReport{{GrpcAddr: f.router, NewestLevel: uint32(level.Newest)}}
	}
	return known, nil
}

func (f *fakePD) ClusterStatus(context.Context, *pdpb.ClusterStatusRequest) (*pdpb.ClusterStatusResponse, error) {
	f.routerIsLate.Store(false)
	return f.status, f.fails
}

func (f *fakePD) ListStores(context.Context, *pdpb.ListStoresRequest) (*pdpb.ListStoresResponse, error) {
	return &pdpb.ListStoresResponse{Stores: f.stores}, f.fails
}

func (f *fakePD) ListShards(_ context.Context, r *pdpb.ListShardsRequest) (*pdpb.ListShardsResponse, error) {
	answer := &pdpb.ListShardsResponse{}
	for _, s := range f.shards {
		if len(r.Shards) == 0 || s.Shard.Id == r.Shards[0] {
			answer.Shards = append(answer.Shards, s)
		}
	}
	return answer, f.fails
}

func (f *fakePD) ListNamespaces(context.Context, *pdpb.ListNamespacesRequest) (*pdpb.ListNamespacesResponse, error) {
	return &pdpb.ListNamespacesResponse{}, f.fails
}

func (f *fakePD) RecoverShard(_ context.Context, r *pdpb.RecoverShardRequest) (*pdpb.RecoverShardResponse, error) {
	f.words = append(f.words, r)
	answer := proto.CloneOf(f.recovery)
	answer.Committed = r.Commit
	return answer, f.fails
}

// start serves the fake for the length of the test.
func (f *fakePD) start(t *testing.T) *fakePD {
	t.Helper()
	l, err := nettest.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f.addr = l.Addr().String()
	server := grpc.NewServer()
	pdpb.RegisterPDServer(server, cmp.Or[pdpb.PDServer](f.server, f))
	pdpb.RegisterDiscoveryServer(server, f)
	pdpb.RegisterAccessServer(server, f)
	pdpb.RegisterPlacementServer(server, &f.placement)
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	t.Cleanup(func() {
		server.Stop()
		<-served
	})
	return f
}

// twoShards is a cluster of three stores whose store 3 is down.
func twoShards() *fakePD {
	s1, s2, s3 := peer(1), peer(2), peer(3)
	return &fakePD{
		status: &pdpb.ClusterStatusResponse{
			Cluster:        0xabc,
			Settings:       &pdpb.ClusterSettings{Shards: 2, ReplicationFactor: 3, InitialStores: 3},
			ReplicasWanted: 3,
			Phase:          "running", PdLeader: "127.0.0.1:7510", Pds: []string{"127.0.0.1:7510"},
			Routers:  []*pdpb.RouterReport{{GrpcAddr: "127.0.0.1:7400", MetricsAddr: "127.0.0.1:7403", NewestLevel: uint32(level.Newest)}},
			Level:    &pdpb.LevelStatus{Level: uint32(level.Newest), NewestLevel: uint32(level.Newest)},
			StoresUp: 2, StoresTotal: 3, ShardsTotal: 2, ShardsWithLeader: 2,
			Findings: []string{"store 3 is down for 6 m"},
		},
		stores: []*pdpb.StoreStatus{
			{
				Store:    &metapb.Store{Id: 1, Addr: "127.0.0.1:7610", State: metapb.StoreState_STORE_STATE_UP, Boot: 4},
				Stats:    &pdpb.StoreStats{CapacityBytes: 10 << 30, AvailableBytes: 3 << 29, LogBytes: 2048},
				Replicas: 2, Leaders: 1, LastReportMsAgo: 12, Weight: new(1.0 / 3),
			},
			{
				Store:    &metapb.Store{Id: 3, Addr: "127.0.0.1:7630", State: metapb.StoreState_STORE_STATE_DOWN, Boot: 1, Weight: new(2.0)},
				Replicas: 2, LastReportMsAgo: 6 * 60_000,
			},
		},
		shards: []*pdpb.ShardStatus{
			shard(1, 0, 0x7fffffff, s1, s1, s2, s3),
			shard(2, 0x80000000, 0xffffffff, 0, s1, s2, s3),
		},
	}
}

func peer(store ident.StoreID) ident.PeerID { return ident.NewPeerID(store, 1, 1) }

func shard(id uint64, first, last uint32, leader ident.PeerID, peers ...ident.PeerID) *pdpb.ShardStatus {
	const term = 1<<32 | 7
	s := &pdpb.ShardStatus{
		Shard: &metapb.Shard{Id: id, Range: &metapb.HashRange{First: first, Last: last}, Version: 1, Generation: 1},
		Route: &pdpb.Route{Shard: id, Leader: uint64(leader), Term: term},
	}
	for _, p := range peers {
		s.Shard.Stores = append(s.Shard.Stores, uint64(p.Store()))
		s.Route.Peers = append(s.Route.Peers, &metapb.Peer{Id: uint64(p), Store: uint64(p.Store()), Role: metapb.PeerRole_PEER_ROLE_VOTER})
		s.Replicas = append(s.Replicas, &pdpb.ReplicaStatus{
			Store: uint64(p.Store()), Connected: p.Store() != 3,
			Report: &pdpb.ReplicaReport{
				Shard: id, Peer: uint64(p), State: pdpb.ReplicaState_REPLICA_STATE_RUNNING,
				Term: term, Applied: 41, Commit: 42, Keys: 5, Bytes: 2048, LogBytes: 100,
			},
		})
	}
	return s
}

// said is what a command answered.
type said struct {
	code     int
	out, err string
}

// run runs one command line against the fake.
func (f *fakePD) run(args ...string) said {
	return run(append(args, "--endpoints", f.addr)...)
}

func run(args ...string) said {
	var out, errOut bytes.Buffer
	code := cli.RunOver(context.Background(), nettest.Dial, args, strings.NewReader(""), &out, &errOut)
	return said{code, out.String(), errOut.String()}
}
