package memory

import (
	"cmp"

	"github.com/miruvor/miruvor/internal/budget"
)

// Router holds the budgets of a router. Their limits add up to several times its memory, so that any one
// kind of load can use much of it. A ceiling bounds their sum:
//
//	--memory = a tenth unused + program + Go's limit
//	Go's limit = an eighth for the runtime and its collector + caches + ceiling
//	ceiling = the reserves of all budgets + room that goes to the budgets that ask first
type Router struct {
	Requests, Responses, Redis, HTTP, ScanWindow, WatchRing Size
	// These limits are counts, not bytes. Divide sets no default for Scans.
	GRPCClients, RedisClients, HTTPClients, Watches, Scans int
	// StoreHeap is the part of Go's limit that a store in the same process has planned.
	StoreHeap Size

	total, goLimit, ceiling Size
}

// The memory of one unit, for the budgets that count things instead of bytes.
const (
	connectionBytes = 64 << 10 // a connection with TLS and its buffers
	watchBytes      = 64 << 10 // a watch with a full queue; an idle watch takes a quarter of this
	callBytes       = 16 << 10 // a small request with its goroutine
	jobBytes        = 2 << 10  // a job with a small command and its reply
)

// Divide derives each budget that is still zero from the total memory.
func (r *Router) Divide(total Size) Plan {
	var buffers, largest Size
	for _, b := range []*Size{&r.Requests, &r.Responses, &r.Redis, &r.HTTP} {
		*b = cmp.Or(*b, fraction(total, 8, 32, 256))
		buffers += *b
		largest = max(largest, *b)
	}
	r.ScanWindow = cmp.Or(r.ScanWindow, fraction(total, 256, 1, 8))
	r.WatchRing = cmp.Or(r.WatchRing, fraction(total, 32, 8, 64))
	r.Watches = cmp.Or(r.Watches, int(min(total/4/watchBytes, 100_000)))
	for _, clients := range []*int{&r.GRPCClients, &r.RedisClients, &r.HTTPClients} {
		*clients = cmp.Or(*clients, int(min(total/4/connectionBytes, 10_000)))
	}

	p := GoOnly(total)
	p.Go = max(p.Go, buffers)
	r.total, r.goLimit = total, p.Go
	caches := RedisCachesOf(int64(r.Redis)).total()
	room := wholeMiB(p.Go - p.Go/8 - caches - r.WatchRing)
	// The ceiling must be high enough for the largest budget to fill, even if a flag has raised that budget. The plan
	// shows any excess over the available memory as "overcommitted".
	r.ceiling = max(room, r.reserved()+largest)
	if r.ceiling > room {
		p.Outside = append(p.Outside, Part{"overcommitted", r.ceiling - room})
	}
	p.Within = []Part{
		{"ceiling", r.ceiling},
		{"reserved", wholeMiB(r.reserved())},
		{"requests", r.Requests},
		{"responses", r.Responses},
		{"redis", r.Redis},
		{"http", r.HTTP},
		{"scan_window", r.ScanWindow},
		{"watch_ring", r.WatchRing},
		{"redis_caches", wholeMiB(caches)},
	}
	return p
}

// MaxLive is the size of the live heap above which the router stops granting more memory to its budgets. The rest of
// Go's limit is for the budgets' reserves, and for allocations until the next garbage collection measures the heap
// again.
func (r *Router) MaxLive() Size { return wholeMiB((r.goLimit + r.StoreHeap) / 5 * 4) }

// Accounts holds each router budget's account with the memory ceiling. The zero value stands for a router without a
// ceiling.
type Accounts struct {
	Requests, KeyWaits, Scans, Gathered, Watches                         *budget.Account
	GRPCConnections, GRPCCalls, GRPCMessages, GRPCResponses, GRPCBacklog *budget.Account
	AnonymousCalls, AnonymousMessages                                    *budget.Account
	RedisConnections, SentinelConnections, Redis, RedisBuffers           *budget.Account
	Jobs, Scripts, Subscriptions, Published                              *budget.Account
	HTTPConnections, HTTPRequests, HTTP                                  *budget.Account
}

// NewCeiling creates the ceiling with an account for each budget. Call it after Divide.
func (r *Router) NewCeiling() (*budget.Ceiling, Accounts) {
	ceiling := budget.NewCeiling(int64(r.ceiling))
	var accounts Accounts
	for _, row := range r.table(&accounts) {
		*row.account = ceiling.Open(row.name, int64(row.reserve), int64(row.unit))
	}
	return ceiling, accounts
}

type accountRow struct {
	account       **budget.Account
	name          string
	reserve, unit Size
}

// table lists the budgets that share the memory ceiling. The tests of package router fail if a budget is missing
// here.
func (r *Router) table(a *Accounts) []accountRow {
	// These are the sizes of the budgets' guaranteed reserves. With at least 512 MiB of memory, a large reserve holds
	// the largest batch, and a medium reserve holds the largest value.
	large := min(r.total/32, 64*MiB)
	medium, small, tiny := large/2, large/4, large/16
	return []accountRow{
		{&a.Requests, "requests", large, 1},
		{&a.KeyWaits, "key_waits", tiny, 1},
		{&a.Scans, "scans", small, r.unit(r.ScanWindow, r.Scans)},
		{&a.Gathered, "gathered", small, 1},
		{&a.Watches, "watches", small, r.unit(watchBytes, r.Watches)},

		{&a.GRPCConnections, "grpc_connections", small, r.unit(connectionBytes, r.GRPCClients)},
		{&a.GRPCCalls, "grpc_calls", small, 1},
		{&a.GRPCMessages, "grpc_messages", large, 1},
		{&a.GRPCResponses, "responses", large, 1},
		{&a.GRPCBacklog, "grpc_backlog", tiny, 1},
		{&a.AnonymousCalls, "anonymous_calls", tiny, 1},
		{&a.AnonymousMessages, "anonymous_messages", tiny, 1},

		{&a.RedisConnections, "redis_connections", small, r.unit(connectionBytes, r.RedisClients)},
		{&a.SentinelConnections, "sentinel_connections", small, r.unit(connectionBytes, r.RedisClients)},
		{&a.Redis, "redis", large, 1},
		{&a.RedisBuffers, "redis_buffers", tiny, 1},
		{&a.Jobs, "jobs", tiny, jobBytes},
		{&a.Scripts, "scripts", medium, 1},
		{&a.Subscriptions, "subscriptions", tiny, 1},
		{&a.Published, "published", medium, 1},

		{&a.HTTPConnections, "http_connections", small, r.unit(connectionBytes, r.HTTPClients)},
		{&a.HTTPRequests, "http2_requests", tiny, callBytes},
		{&a.HTTP, "http", large, 1},
	}
}

// unit returns the bytes to charge for one item, such as a connection. Its arguments are an item's usual size and the
// allowed number of items. If that many items would not fit in a quarter of the memory, the administrator evidently
// expects smaller items. Each item is then charged an equal part of that quarter.
func (r *Router) unit(size Size, count int) Size {
	return max(1, min(size, r.total/4/Size(max(1, count))))
}

func (r *Router) reserved() (sum Size) {
	for _, row := range r.table(&Accounts{}) {
		sum += row.reserve
	}
	return sum
}

// RedisCaches holds the sizes in bytes of the caches that serve Redis clients. A cache stays full, so it gets memory
// of its own instead of sharing the memory ceiling with the router's budgets.
type RedisCaches struct {
	Cursors, Records, Tracking int
	// Scripts is the size of two separate caches: one for the scripts of SCRIPT LOAD, and one for all other scripts.
	Scripts int
}

// RedisCachesOf derives the sizes of the caches from the size of the budget for Redis commands.
func RedisCachesOf(budgetBytes int64) RedisCaches {
	eighth := int(budgetBytes / 8)
	return RedisCaches{Cursors: eighth, Records: eighth, Tracking: 2 * eighth, Scripts: min(eighth, 32*MiB)}
}

func (c RedisCaches) total() Size { return Size(c.Cursors + c.Records + c.Tracking + 2*c.Scripts) }
