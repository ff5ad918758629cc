package eviction

import (
	"context"
	"errors"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/parts"
)

var errMoved = errors.New("a shard of the namespace has split")

// cluster sends the requests of an Evictor through the router's dispatcher.
type cluster struct{ calls *calls.Runner }

// shardsOf returns the shards that may hold keys with a prefix.
func (c cluster) shardsOf(prefix []byte) (pins []parts.Pin, err error) {
	table, notReady := c.calls.Dispatcher.Routes()
	if notReady != nil {
		return nil, kvpb.Error(notReady)
	}
	for _, route := range table.Overlapping(parts.HashesOf(prefix)) {
		pins = append(pins, parts.PinOf(route))
	}
	return pins, nil
}

// send sends an EvictRequest to a shard's leader, and waits for the response. The router's default timeout applies.
func (c cluster) send(ctx context.Context, pin parts.Pin, request *kvpb.EvictRequest) (*kvpb.EvictResponse, error) {
	ctx = guard.Trusted(ctx)
	responses := make(chan *kvpb.Response, 1)
	c.calls.Dispatcher.StartPinned(ctx, dispatch.Pinned{
		Pin: pin, Request: &kvpb.Request{Call: &kvpb.Request_Evict{Evict: request}}, Deadline: c.calls.StepDeadline(ctx),
		Respond: func(r *kvpb.Response) { responses <- r }, Moved: func(*parts.Doubt) { responses <- nil },
	})
	switch r := <-responses; {
	case r == nil:
		return nil, errMoved
	case r.GetError() != nil:
		return nil, kvpb.Error(r.GetError())
	case !r.GetEvict().GetCounted():
		return nil, guard.ErrNoCounters
	default:
		return r.GetEvict(), nil
	}
}
