package router

import (
	"context"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/request/watch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// CountKeys counts all keys up to a limit, as for a quota.
func (r *Router) CountKeys(ctx context.Context, limit uint64) (n uint64, err error) {
	err = r.scanner.Count(guard.Trusted(ctx), guard.Span{}, false, func([]byte, uint64) bool {
		n++
		return n < limit
	})
	return n, err
}

// SpreadReport returns what the router tells the dry run of a spreading about a namespace.
func (r *Router) SpreadReport(namespace uint64) *pdpb.NamespaceUsage {
	usage := &pdpb.NamespaceUsage{Id: namespace}
	r.guard.AddSpreadReport(usage)
	return usage
}

// Watches lets tests watch with a sink of their own.
func (r *Router) Watches() *watch.Hub { return r.watches }

// HoldResponses stands in for gRPC clients that do not read.
func (r *Router) HoldResponses(bytes int) { r.unread.ForceAcquire(bytes) }
