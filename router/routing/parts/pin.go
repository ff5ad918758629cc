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

// PinOf returns a Pin for the route's shard at its current range version.
func PinOf(r *routes.Route) Pin { return Pin{Shard: r.Shard, Version: r.Epoch.Version} }

// Route returns the route of the pinned shard, or nil if the table no longer has that shard at that range version.
func (p Pin) Route(table *routes.Table) *routes.Route {
	route := table.Shard(p.Shard)
	if route == nil || route.Epoch.Version != p.Version {
		return nil
	}
	return route
}

// Doubt records an attempt at a write that may have taken effect before its shard was replaced, as by a split. If the
// write took effect, the new shards have inherited its outcome. Only their responses can tell (R36).
type Doubt struct {
	// Err is why the outcome is unknown. If a later attempt is refused, the client gets this error instead.
	Err *kvpb.ErrorDetail
	// Session is the session that the attempt carried. Later attempts must repeat it unchanged.
	Session *kvpb.Session
}

// earlier returns the doubt whose write was first sent earlier. Either argument may be nil.
//
// A retry is safe only with the earlier time. A shard that has dropped a stored result refuses all writes that were
// first sent up to that result's time, which keeps the shard from applying such a write twice.
func earlier(a, b *Doubt) *Doubt {
	if a == nil || b != nil && b.Session.GetFirstSentMs() < a.Session.GetFirstSentMs() {
		return b
	}
	return a
}
