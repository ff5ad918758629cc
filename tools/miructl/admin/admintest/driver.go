package admintest

import (
	"context"
	"net"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// These are the name and the default value of the fake placement driver's only setting.
const setting, defaultValue = "hot.floor", "1000"

// Driver is a fake placement driver. It stores one setting and an access policy, which the router does not enforce.
type Driver struct {
	pdpb.UnimplementedPDServer
	pdpb.UnimplementedDiscoveryServer
	pdpb.UnimplementedPlacementServer
	pdpb.UnimplementedAccessServer

	addr, router string

	mu       sync.Mutex
	policy   *pdpb.AccessPolicy
	value    string
	level    level.Level
	onChange func(what string) error
}

func startDriver(t *testing.T, router string, policy *pdpb.AccessPolicy) *Driver {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d := &Driver{
		addr: l.Addr().String(), router: router, value: defaultValue, level: level.Oldest, onChange: func(string) error { return nil },
		policy: &pdpb.AccessPolicy{Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED},
	}
	proto.Merge(d.policy, policy)
	server := grpc.NewServer()
	pdpb.RegisterPDServer(server, d)
	pdpb.RegisterDiscoveryServer(server, d)
	pdpb.RegisterPlacementServer(server, d)
	pdpb.RegisterAccessServer(server, d)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	return d
}

// OnChange sets a callback that the driver calls with "setting" or "policy" before each change. If the callback
// returns an error, the change is refused.
func (d *Driver) OnChange(fn func(what string) error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.onChange = fn
}

// SetLevel changes the feature level that the driver reports.
func (d *Driver) SetLevel(to level.Level) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.level = to
}

// Policy returns a copy of the access policy.
func (d *Driver) Policy() *pdpb.AccessPolicy {
	d.mu.Lock()
	defer d.mu.Unlock()
	return proto.CloneOf(d.policy)
}

// Value returns the current value of this fake placement driver's only setting.
func (d *Driver) Value() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.value
}

// Discover returns the addresses of the fake driver and of the router.
func (d *Driver) Discover(context.Context, *pdpb.DiscoverRequest) (*pdpb.DiscoverResponse, error) {
	router := &pdpb.RouterReport{GrpcAddr: d.router, NewestLevel: uint32(level.Newest)}
	return &pdpb.DiscoverResponse{Cluster: 1, Pds: []string{d.addr}, Routers: []*pdpb.RouterReport{router}}, nil
}

// ClusterStatus describes a cluster whose Raft logs are in memory.
func (d *Driver) ClusterStatus(context.Context, *pdpb.ClusterStatusRequest) (*pdpb.ClusterStatusResponse, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &pdpb.ClusterStatusResponse{
		Cluster: 1, Settings: &pdpb.ClusterSettings{}, ShardsTotal: 2,
		Level: &pdpb.LevelStatus{Level: uint32(d.level), NewestLevel: uint32(level.Newest)},
	}, nil
}

// ListStores lists no store.
func (d *Driver) ListStores(context.Context, *pdpb.ListStoresRequest) (*pdpb.ListStoresResponse, error) {
	return &pdpb.ListStoresResponse{}, nil
}

// ListShards lists no shard.
func (d *Driver) ListShards(context.Context, *pdpb.ListShardsRequest) (*pdpb.ListShardsResponse, error) {
	return &pdpb.ListShardsResponse{}, nil
}

// WhoAmI names no user.
func (d *Driver) WhoAmI(context.Context, *pdpb.WhoAmIRequest) (*pdpb.WhoAmIResponse, error) {
	return &pdpb.WhoAmIResponse{}, nil
}

// GetConfig returns the only setting that this fake placement driver has.
func (d *Driver) GetConfig(context.Context, *pdpb.GetConfigRequest) (*pdpb.GetConfigResponse, error) {
	return &pdpb.GetConfigResponse{Settings: []*pdpb.Setting{{Name: setting, Value: d.Value(), DefaultValue: defaultValue}}}, nil
}

// SetConfig changes the only setting that this fake placement driver has.
func (d *Driver) SetConfig(_ context.Context, r *pdpb.SetConfigRequest) (*pdpb.SetConfigResponse, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.onChange("setting"); err != nil {
		return nil, err
	}
	d.value = r.Value
	return &pdpb.SetConfigResponse{}, nil
}

// GetAccess returns the policy.
func (d *Driver) GetAccess(context.Context, *pdpb.GetAccessRequest) (*pdpb.GetAccessResponse, error) {
	return &pdpb.GetAccessResponse{Policy: d.Policy(), KnowsEtcd: true}, nil
}

// ExportAccess returns the policy.
func (d *Driver) ExportAccess(context.Context, *pdpb.ExportAccessRequest) (*pdpb.ExportAccessResponse, error) {
	return &pdpb.ExportAccessResponse{Policy: d.Policy()}, nil
}

// SetAccess replaces the policy.
func (d *Driver) SetAccess(_ context.Context, r *pdpb.SetAccessRequest) (*pdpb.SetAccessResponse, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.onChange("policy"); err != nil {
		return nil, err
	}
	d.policy = r.Policy
	d.policy.Revision++
	return &pdpb.SetAccessResponse{}, nil
}

// ListNamespaces lists the namespaces of the policy.
func (d *Driver) ListNamespaces(context.Context, *pdpb.ListNamespacesRequest) (*pdpb.ListNamespacesResponse, error) {
	listed := &pdpb.ListNamespacesResponse{}
	for _, n := range d.Policy().Namespaces {
		listed.Namespaces = append(listed.Namespaces, &pdpb.NamespaceStatus{Namespace: n})
	}
	return listed, nil
}
