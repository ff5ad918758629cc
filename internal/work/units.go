// Package work has the one measure of load, and the queue that shares it fairly among tenants.
//
// Stores count what each request costs them. Admission, quotas, miructl top, the scheduler and splits all use that
// count. Work is counted and never timed, so it is the same on busy cores, on every replica and in the simulator.
package work

// Units is an amount of work. One unit is about what a store needs to decode one byte of a collection.
type Units int64

// With these weights, a request unit of gets, scans, batches, large values or ops on collections took a replica between
// half and twice the CPU time of a small get. Only puts of 100 KB took more, about four times as much.
const (
	// Request is the work of a get or put of a small key. Operators see work in multiples of it, as request units.
	Request Units = 1 << 10
	// Key is the work of writing, deleting or looking up one more key in the same request.
	Key Units = 256
	// Record is the work of decoding one more record of a scan, and of adding it to the reply.
	Record Units = 64
	// Move is the work of one step of an iterator, which may pass a few deleted keys.
	Move Units = 32
	// Millisecond is roughly the work that one core does in a millisecond.
	Millisecond Units = 64 << 10

	// Copying a value is much cheaper than decoding it.
	bytesPerUnit = 16
	// descent is about the work that an op reports for finding one element.
	descent Units = 16 << 10
)

// Bytes returns the work of copying n bytes of keys or values.
func Bytes(n int) Units { return Units(n / bytesPerUnit) }

// Op returns the work of an op on a collection, or of an etcd's command, from the count by which a shard limits it. That
// count is an upper bound, and far too high for a short op: an HGET reports the work of nine gets, and takes as long as two.
func Op(counted int) Units { return Units(counted) - min(Units(counted), descent)*3/4 }

// Glance returns the work of reading a value of n bytes in the engine, without copying it.
func Glance(n int) Units { return Bytes(n) / 4 }

// Served returns the work of a shard from its leader's report: its requests, and their work beyond one [Request] each.
func Served(requests, extra uint64) Units { return Units(requests)*Request + Units(extra) }

// Requests returns the work in request units.
func (u Units) Requests() float64 { return float64(u) / float64(Request) }
