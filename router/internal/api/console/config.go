package console

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/api/etcd"
	"github.com/miruvor/miruvor/router/internal/api/rest"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Driver is the console's interface to the placement driver; see pd/client.
type Driver interface {
	Trouble() error
	ClusterStatus(ctx context.Context) (*pdpb.ClusterStatusResponse, error)
	ListStores(ctx context.Context) (*pdpb.ListStoresResponse, error)
	ListShards(ctx context.Context, shards ...ident.ShardID) (*pdpb.ListShardsResponse, error)
	ListOperators(ctx context.Context, history uint32) (*pdpb.ListOperatorsResponse, error)
	ListEvents(ctx context.Context) (*pdpb.ListEventsResponse, error)
	ListNamespaces(ctx context.Context) (*pdpb.ListNamespacesResponse, error)
	Why(ctx context.Context, req *pdpb.WhyRequest) (*pdpb.WhyResponse, error)
	ChangeShard(ctx context.Context, req *pdpb.ChangeShardRequest) (*pdpb.ChangeShardResponse, error)
	SplitShard(ctx context.Context, req *pdpb.SplitShardRequest) (*pdpb.SplitShardResponse, error)
	SteerStore(ctx context.Context, req *pdpb.SteerStoreRequest) (*pdpb.SteerStoreResponse, error)
}

// Etcds reads the keys of etcds; see [etcd.Server].
type Etcds interface {
	BrowseRange(ctx context.Context, start, end []byte, limit int) ([]etcd.Browsed, *kvpb.ErrorDetail)
	BrowseKey(ctx context.Context, key []byte) ([]etcd.Browsed, *kvpb.ErrorDetail)
}

// Config configures a Console. Only Options may be left unset.
type Config struct {
	Options
	Driver Driver
	Load   loadpb.LoadServer
	Etcds  Etcds
	Guard  *guard.Guard
	// Requests is the source of the router's request counts and latencies. The console reads it once a second.
	Requests prometheus.Gatherer
	Metrics  prometheus.Registerer
	Now      func() time.Time
}

// Options holds the console's settings. The zero value allows no changes to the cluster.
type Options struct {
	// Actions lets administrators change the cluster through the web console.
	Actions bool
	// Hosts lists host names and IP addresses of this router. A browser on another machine may use the console
	// without a login only if two conditions hold. The host in its URL must be in this list, and the cluster must
	// admit clients without credentials.
	Hosts rest.Hosts
}
