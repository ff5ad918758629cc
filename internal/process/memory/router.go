package memory

import (
	"cmp"

	"github.com/miruvor/miruvor/internal/budget"
)

// Router holds a router's budgets. The budgets add up to several times the router's memory, so that any one kind of
// load can use much of it. A shared limit, the ceiling, bounds their combined usage.
//
// The memory is divided in three steps:
//   - A tenth of --memory stays unused, and some holds the program. The rest is Go's memory limit.
//   - An eighth of Go's limit is for the runtime and its garbage collector, and some is for caches. The rest is the
//     ceiling.
//   - Within the ceiling, each budget has a guaranteed minimum. The rest is first come, first served.
type Router struct {
	Requests, Responses, Redis, HTTP, ScanWindow, WatchRing Size
	// WatchBuffers bounds what watches take beyond WatchBytes or EtcdWatchBytes each: streams, long keys and queues.
	WatchBuffers Size
	// These fields limit the number of concurrent clients, watches and scans. The caller must set Scans. For the
	// other fields, zero lets Router.Divide choose a default.
	GRPCClients, RedisClients, HTTPClients, EtcdClients, Watches, Scans int
	// Etcd says that the router serves etcd's API. Otherwise that has neither reserves nor caches. EtcdValues and EtcdEvents
	// are the sizes of its caches of values and of recent events.
	Etcd                   bool
	EtcdValues, EtcdEvents Size
	// EtcdOvercommits leaves the default of Redis as it is without that API, for a port that may never be used.
	EtcdOvercommits bool
	// StoreHeap is the Go heap memory that is set aside for a store, if the router runs in that store's process.
	StoreHeap Size
	// OpenFiles is how many files the process may open, and Cores how many it may use. Zero means few.
	OpenFiles, Cores int

	total, goLimit, ceiling Size
}

// Some limits count items, such as connections, instead of bytes. These constants estimate the memory of one item.
const (
	connectionBytes = 64 << 10 // memory of a TLS connection, including its buffers
	callBytes       = 16 << 10 // memory of a small request, including its goroutine
	jobBytes        = 2 << 10  // memory of a small job, including its command and its reply
)

// The memory of watches. Tests of the two protocols compare these sizes with the heap.
const (
	// WatchBytes and EtcdWatchBytes cover an idle watch of short keys on a stream that it shares.
	WatchBytes     Size = 2 << 10
	EtcdWatchBytes Size = 1 << 10
	// WatchStreamBytes covers a stream's goroutines, and the small responses that its client has not read.
	WatchStreamBytes Size = 64 << 10
)

// WatchStreams returns how many streams of watches a router can have within its two limits.
func WatchStreams(maxWatches int, bufferBytes int64) int {
	return min(maxWatches, int(bufferBytes/int64(WatchStreamBytes)))
}

// Divide distributes a router's total memory. It gives defaults to the limits in r that are still zero, except Scans.
func (r *Router) Divide(total Size) Plan {
	p := GoOnly(total)
	r.total = total
	r.ScanWindow = cmp.Or(r.ScanWindow, fraction(total, 256, 1, 8))
	r.WatchRing = cmp.Or(r.WatchRing, fraction(total, 32, 8, 64))
	r.Watches = cmp.Or(r.Watches, int(min(128*total/MiB, 1_000_000)))
	r.WatchBuffers = total / 4
	for _, clients := range []*int{&r.GRPCClients, &r.RedisClients, &r.HTTPClients} {
		*clients = cmp.Or(*clients, r.defaultClients(total))
	}
	// One API server of Kubernetes holds about 200 connections, so 10,000 would be few.
	r.EtcdClients = cmp.Or(r.EtcdClients, max(r.defaultClients(total), min(int(total/4/connectionBytes), r.OpenFiles/4)))
	if r.Etcd {
		// A listed value that the cache lacks costs the router and its store more than twice the CPU.
		r.EtcdValues = fraction(total-256*MiB, 12, 4, 1024)
		r.EtcdEvents = fraction(total-128*MiB, 32, 4, 256)
	}

	r.Redis = cmp.Or(r.Redis, r.defaultRedis(p.Go))
	var buffers, largest Size
	for _, b := range []*Size{&r.Requests, &r.Responses, &r.Redis, &r.HTTP} {
		*b = cmp.Or(*b, fraction(total, 8, 32, 256))
		buffers += *b
		largest = max(largest, *b)
	}

	p.Go = max(p.Go, buffers)
	r.goLimit = p.Go
	caches := RedisCachesOf(int64(r.Redis)).total()
	room := wholeMiB(r.besideCaches(p.Go) - caches)
	// Set the ceiling. It is normally "room", the heap that is left after the runtime and the caches.
	//
	// But the ceiling must cover the largest budget, plus every budget's guaranteed minimum. If flags make that sum
	// exceed "room", the plan shows the difference as "overcommitted".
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
	if r.Etcd {
		p.Within = append(p.Within, Part{"etcd_caches", r.EtcdValues + r.EtcdEvents})
	}
	return p
}

// besideCaches returns what the runtime and all caches but those of Redis leave of Go's limit.
func (r *Router) besideCaches(goLimit Size) Size {
	return goLimit - goLimit/8 - r.WatchRing - r.EtcdValues - r.EtcdEvents
}

// defaultRedis grows faster than the other budgets, because a Redis command that moves 64 MiB needs up to eight times
// that. A router of up to 512 MiB has no room for more than their share, and etcd's API takes some of that room.
func (r *Router) defaultRedis(goLimit Size) Size {
	size := fraction(r.total-320*MiB, 3, 0, 512)
	if r.Etcd && !r.EtcdOvercommits {
		size = min(size, wholeMiB((r.besideCaches(goLimit)-r.reserved()-MiB)/7*4)) // its caches add three quarters
	}
	return max(size, fraction(r.total, 8, 32, 256))
}

// defaultClients returns how many connections each protocol accepts. Up to 10,000 of them may take a quarter of the
// memory. A large router accepts more, within a sixteenth of its memory and of its open files.
func (r *Router) defaultClients(total Size) int {
	return max(int(min(total/4/connectionBytes, 10_000)), min(int(total/16/connectionBytes), r.OpenFiles/16, 100_000))
}

// Ballast returns the size of an allocation that the router keeps but never touches, so that it takes no physical
// memory. Go collects garbage whenever the heap has doubled, and a router's live heap can be as small as 4 MiB. Each
// collection stops all cores twice, so the ballast spaces the collections by the number of cores.
//
// A collection also scans the stacks of gRPC's idle workers, and shrinks them. On two cores, collecting and regrowing
// took 11% of the CPU of a unary get with a ballast of 4 MiB, and 3% with 16 MiB.
func (r *Router) Ballast() Size { return min(max(16*MiB, Size(r.Cores)*2*MiB), r.total/128) }

// MaxLive returns the live heap size at which the router is about to run out of memory: 80% of Go's memory limit.
// Above that size, the router stops granting more memory to its budgets.
//
// The margin of 20% is needed for two reasons. Each budget can still fill its guaranteed minimum, and the heap is
// measured only at each garbage collection.
func (r *Router) MaxLive() Size { return wholeMiB((r.goLimit + r.StoreHeap) / 5 * 4) }

// Accounts tracks a router's memory by purpose. Each field counts one kind of use against the router's overall memory
// limit. If the router has no such limit, all fields are nil.
type Accounts struct {
	Requests, KeyWaits, Scans, Gathered, Watches, WatchBuffers           *budget.Account
	GRPCConnections, GRPCCalls, GRPCMessages, GRPCResponses, GRPCBacklog *budget.Account
	AnonymousCalls, AnonymousMessages                                    *budget.Account
	RedisConnections, SentinelConnections, Redis, RedisBuffers           *budget.Account
	Jobs, Scripts, Subscriptions, Published                              *budget.Account
	HTTPConnections, HTTPRequests, HTTP                                  *budget.Account
	EtcdConnections, EtcdCalls, EtcdMessages, EtcdJSON                   *budget.Account
	EtcdHeld, EtcdLoginCalls, EtcdLoginMessages                          *budget.Account
	EtcdWatches, EtcdWatchBuffers                                        *budget.Account
}

// NewCeiling creates the ceiling. It also returns one account for each use of memory. Call r.Divide first, which
// computes the ceiling's size.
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

// table has one row for each of the router's uses of memory. A row holds the field of Accounts to fill, a name, the
// guaranteed minimum of memory, and the bytes per counted item. The tests of package router fail if a row is missing.
func (r *Router) table(a *Accounts) []accountRow {
	// Each row below gives one budget a guaranteed minimum of memory, in one of these four sizes. If the router has
	// at least 512 MiB, "large" is enough for the largest batch, and "medium" for the largest value.
	large := min(r.total/32, 64*MiB)
	medium, small, tiny := large/2, large/4, large/16
	var etcdMedium, etcdSmall, etcdTiny Size
	if r.Etcd {
		etcdMedium, etcdSmall, etcdTiny = medium, small, tiny
	}
	return []accountRow{
		{&a.Requests, "requests", large, 1},
		{&a.KeyWaits, "key_waits", tiny, 1},
		{&a.Scans, "scans", small, r.unit(r.ScanWindow, r.Scans)},
		{&a.Gathered, "gathered", small, 1},
		{&a.Watches, "watches", small / 2, r.unit(WatchBytes, r.Watches)},
		{&a.WatchBuffers, "watch_buffers", small / 2, 1},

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

		{&a.EtcdConnections, "etcd_connections", etcdSmall, r.unit(connectionBytes, r.EtcdClients)},
		{&a.EtcdCalls, "etcd_calls", etcdSmall, 1},
		{&a.EtcdMessages, "etcd_messages", etcdMedium, 1},
		{&a.EtcdLoginCalls, "etcd_login_calls", etcdTiny, 1},
		{&a.EtcdLoginMessages, "etcd_login_messages", etcdTiny, 1},
		{&a.EtcdJSON, "etcd_json", etcdSmall, 1},
		{&a.EtcdHeld, "etcd_held", etcdMedium, 1},
		{&a.EtcdWatches, "etcd_watches", etcdSmall / 2, r.unit(EtcdWatchBytes, r.Watches)},
		{&a.EtcdWatchBuffers, "etcd_watch_buffers", etcdSmall / 2, 1},
	}
}

// unit returns how much memory to count for one item. "size" is the usual estimate, and "count" is the configured limit
// on such items. If that many items would take more than a quarter of the router's memory, unit lowers the estimate
// until they fit. It assumes that an administrator who sets such a high limit expects small items.
func (r *Router) unit(size Size, count int) Size {
	return max(1, min(size, r.total/4/Size(max(1, count))))
}

func (r *Router) reserved() (sum Size) {
	for _, row := range r.table(&Accounts{}) {
		sum += row.reserve
	}
	return sum
}

// RedisCaches holds the sizes in bytes of the caches that serve Redis clients. Each cache gets a fixed amount of
// memory. The caches cannot share memory with the router's request buffers, because a full cache never gives memory
// back.
type RedisCaches struct {
	Cursors, Records, Tracking int
	// Scripts is the size of each of two caches: one for the scripts of SCRIPT LOAD, and one for all other scripts.
	Scripts int
}

// RedisCachesOf returns the sizes of a router's Redis caches, as fractions of its memory limit for Redis commands.
func RedisCachesOf(budgetBytes int64) RedisCaches {
	eighth := int(budgetBytes / 8)
	return RedisCaches{Cursors: eighth, Records: eighth, Tracking: 2 * eighth, Scripts: min(eighth, 32*MiB)}
}

func (c RedisCaches) total() Size { return Size(c.Cursors + c.Records + c.Tracking + 2*c.Scripts) }
