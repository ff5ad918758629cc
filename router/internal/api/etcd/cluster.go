package etcd

import (
	"context"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
)

// Cluster carries requests to the shard of an etcd. An error has a kvpb.ErrorDetail, unless the client has left.
type Cluster interface {
	Snapshots

	// Do sends a Fetch, a ScanPage or the GenericWrite of a command, with retries. All its keys have one hash.
	Do(ctx context.Context, r *kvpb.Request) (*kvpb.Response, error)
	// Wait returns when the record's version differs from "seen", or after some seconds without a change.
	Wait(ctx context.Context, key []byte, seen uint64) (*kvpb.WaitResponse, error)
	// Route describes the shard that owns a key. It is at least as new as the route of any request that has been
	// answered, and zero before the router has routes.
	Route(key []byte) Route
}

// Snapshots reads one state of a range of records.
type Snapshots interface {
	// ReadSnapshot keeps the present state while "read" runs, whose argument answers a ScanPage from it.
	ReadSnapshot(ctx context.Context, start, end []byte, read func(calls.Do) error) error
}

// Route is what the router knows of an etcd's shard.
type Route struct {
	Formation
	// Leaderless is set if requests have looked for a leader without success, and none has been found since.
	Leaderless bool
}

// Formation names one generation of a shard. Each recovery and each split begins another.
type Formation struct {
	Shard      ident.ShardID
	Generation uint32
}

// Dispatched is the [Cluster] of a router.
type Dispatched struct {
	Snapshots

	Calls *calls.Runner
}

// Do implements [Cluster].
func (d Dispatched) Do(ctx context.Context, r *kvpb.Request) (*kvpb.Response, error) {
	return d.Calls.Await(ctx, r)
}

// Wait implements [Cluster].
func (d Dispatched) Wait(ctx context.Context, key []byte, seen uint64) (*kvpb.WaitResponse, error) {
	responses := make(chan *kvpb.Response, 1)
	d.Calls.Dispatcher.StartWait(ctx, key, seen, func(r *kvpb.Response) { responses <- r })
	r, err := calls.Unwrap(<-responses)
	return r.GetWait(), err
}

// Route implements [Cluster].
func (d Dispatched) Route(key []byte) Route {
	table := d.Calls.Routes.Table()
	if table == nil {
		return Route{}
	}
	route := table.Find(key)
	return Route{Formation{route.Shard, route.Epoch.GetGeneration()}, route.Leaderless}
}
