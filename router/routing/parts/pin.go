package parts

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
)

// Pin ties a request to one shard at one version of the shard's hash range. It lets the sender notice that the shard
// has been replaced, for example by a split.
type Pin struct {
	Shard   ident.ShardID
	Version uint64
}

// PinOf returns a Pin, which ties a request to the route's shard and to that shard's current range version.
func PinOf(r *routes.Route) Pin { return Pin{Shard: r.Shard, Version: r.Epoch.Version} }

// Route returns the route of p.Shard, or nil if the table no longer has that shard at the range version p.Version.
func (p Pin) Route(table *routes.Table) *routes.Route {
	route := table.Shard(p.Shard)
	if route == nil || route.Epoch.Version != p.Version {
		return nil
	}
	return route
}

// Doubt describes a write that may or may not have been applied before its shard was replaced, for example by a
// split. The router finds out by retrying the write at the new shards. New shards inherit the stored results of the
// old shard's writes. So if the write was applied, the retry returns the original result (R36).
type Doubt struct {
	// Err is why the write's outcome is unknown. If a retry is refused, the client gets Err instead of the refusal,
	// because the earlier attempt may have taken effect.
	Err *kvpb.ErrorDetail
	// Session is the session of the attempt whose outcome is unknown. Retries must carry it unchanged, so that the
	// shard recognizes them.
	Session *kvpb.Session
}

// earlier takes two write attempts with unknown outcomes, and returns the one with the earlier timestamp
// (Session.FirstSentMs). Either argument may be nil.
//
// A retry must carry the earlier timestamp. A shard remembers applied writes only for a while, and refuses a retry
// whose timestamp is too old to check. With a later timestamp, a forgotten write could look new and be applied twice.
func earlier(a, b *Doubt) *Doubt {
	if a == nil || (b != nil && b.Session.GetFirstSentMs() < a.Session.GetFirstSentMs()) {
		return b
	}
	return a
}
