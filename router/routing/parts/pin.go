package parts

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
)

// Pin names a shard and the version of its range.
type Pin struct {
	Shard   ident.ShardID
	Version uint64
}

// PinOf returns the shard of a route with its present range.
func PinOf(r *routes.Route) Pin { return Pin{Shard: r.Shard, Version: r.Epoch.Version} }

// Route returns the route of the pinned shard, or nil if other routes have replaced it.
func (p Pin) Route(table *routes.Table) *routes.Route {
	route := table.Shard(p.Shard)
	if route == nil || route.Epoch.Version != p.Version {
		return nil
	}
	return route
}

// Doubt records an attempt at a write that may have taken effect before its shard was replaced, as by a split. If it
// did, the new shards have inherited its outcome. Only their responses can tell (R36).
type Doubt struct {
	// Err is why the outcome is unknown. It replaces any later refusal.
	Err *kvpb.ErrorDetail
	// Session is that of the attempt. Later attempts must repeat it unchanged.
	Session *kvpb.Session
}

// earlier returns the doubt whose write was first sent earlier. Either may be nil. The earlier time is the safe
// one for a retry: a shard that has dropped a stored result refuses the writes that were first sent up to that
// result's time, and so cannot apply one twice.
func earlier(a, b *Doubt) *Doubt {
	if a == nil || b != nil && b.Session.GetFirstSentMs() < a.Session.GetFirstSentMs() {
		return b
	}
	return a
}
