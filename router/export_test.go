package router

import (
	"context"
	"errors"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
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

// AddrOf returns the address of a protocol's listener, or "" if it has none.
func (r *Router) AddrOf(p *protocol.Protocol) string { return r.addrs[p] }

// AccountsOf returns a protocol's accounts, and that of the dispatcher's requests.
func (r *Router) AccountsOf(p *protocol.Protocol) (own protocol.Accounts, requests *budget.Account) {
	return p.Memory(r.accounts), r.accounts.Requests
}

// DrainBeforeServing stops a router whose frontends have not begun to serve, and returns what they then report.
func (r *Router) DrainBeforeServing(ctx context.Context) (err error) {
	defer r.release()
	for _, f := range r.frontends {
		f.Drain(ctx)
		err = errors.Join(err, f.Serve())
	}
	return err
}

// Protocols returns the protocols for which a router can open a port.
func Protocols() (all []*protocol.Protocol) {
	for _, p := range (&Config{}).ports() {
		all = append(all, p.Protocol)
	}
	return all
}
