package memory

import (
	"cmp"
	"slices"
)

// The minimum memory that each daemon needs. With less, its buffers would not hold the largest requests.
const (
	MinStore  Size = 512 * MiB
	MinRouter Size = 256 * MiB
	MinDriver Size = 128 * MiB
)

// Plan says how a process divides its memory. It has an upper limit for each purpose.
type Plan struct {
	// Go is the soft memory limit of the Go runtime, as with GOMEMLIMIT.
	Go Size
	// Outside lists the memory that the Go runtime does not manage.
	Outside []Part
	// Within holds the size limit of each buffer and cache on the Go heap. In a router, these limits can add up to
	// more than Go's memory limit. That is safe, because the router also limits their combined usage.
	Within []Part
}

// Part is the memory that is planned for one purpose, such as the block cache.
type Part struct {
	Name string
	Size Size
}

// Total returns Go's memory limit plus all planned memory outside the Go runtime.
func (p Plan) Total() Size {
	total := p.Go
	for _, part := range p.Outside {
		total += part.Size
	}
	return total
}

// Plus returns the combined memory plan of two daemons that share a process. The arguments are the second daemon's
// name, total memory and plan. The entries of the second plan are renamed: for example, "requests" becomes
// "router_requests".
func (p Plan) Plus(name string, size Size, other Plan) Plan {
	named := func(parts ...Part) (renamed []Part) {
		for _, part := range parts {
			renamed = append(renamed, Part{name + "_" + part.Name, part.Size})
		}
		return renamed
	}
	return Plan{
		Go:      p.Go + other.Go,
		Outside: slices.Concat(p.Outside, named(other.Outside...)),
		Within:  slices.Concat(p.Within, named(Part{"memory", size}), named(other.Within...)),
	}
}

// program is the memory that is set aside for code, thread stacks, sockets and the buffers of compactions.
const program = 48 * MiB

// Store holds the memory limits of a store's caches and buffers.
type Store struct {
	BlockCache, ValueCache, Memtables Size
	// Log bounds the retained Raft log entries. Each entry is held twice: in the Go heap, and in the log's files.
	Log Size
	// MinLog is a lower bound for the default value of Log. It has no effect if Log is set explicitly.
	MinLog Size
	// Requests limits the memory of unanswered requests. Replies that are not sent yet have a separate limit of the
	// same size.
	Requests Size
	// Collections limits the memory in which a store caches collections while it applies writes to them.
	Collections Size
	// Recency is the size of the table that tracks recently used keys for eviction. Most stores never allocate the
	// table, so Go's memory limit is not raised for it. If a store does allocate it, the table uses memory that was
	// meant as headroom for the garbage collector.
	Recency Size
}

// Divide distributes a store's total memory. It gives a default to each limit in s that is still zero. If explicitly
// set limits need more room, it shrinks the default of the memtables first, and then that of the block cache.
func (s *Store) Divide(total Size) Plan {
	s.ValueCache = cmp.Or(s.ValueCache, fraction(total, 16, 32, 64))
	s.Log = cmp.Or(s.Log, fraction(max(total, 16*s.MinLog), 16, 32, 256))
	s.Requests = cmp.Or(s.Requests, fraction(total, 16, 32, 256))
	s.Collections = cmp.Or(s.Collections, fraction(total, 32, 16, 2048))
	s.Recency = cmp.Or(s.Recency, fraction(total, 128, 4, 256))
	p := Plan{
		// Go's memory limit must cover the buffers on the heap:
		//   - Three times the limit on Raft log entries. The log may exceed its limit during a snapshot, and the
		//     garbage collector needs headroom.
		//   - Twice the limit on requests, because replies have a limit of the same size.
		//   - Half of the cache of collections. Many stores leave it empty, so the rest comes out of the headroom.
		Go: max(wholeMiB(total/16*5), 3*s.Log+2*s.Requests+s.Collections/2),
		Outside: []Part{
			{"program", program},
			{"log_files", LogFiles(s.Log)},
			{"value_cache", s.ValueCache},
		},
		Within: []Part{
			{"log_entries", s.Log},
			{"requests", s.Requests},
			{"replies", s.Requests},
			{"collections", s.Collections},
			{"recency", s.Recency},
		},
	}
	pageCache := total / 16
	// Size the memtables from the memory that is left. Large memtables make writes cheaper but crash recovery slower,
	// so the size is capped, at 1 GiB unless the machine has over 64 GiB. The plan sets aside twice that size, to allow for memtables that await a flush, and for
	// indexes.
	spare := total - p.Total() - pageCache - cmp.Or(s.BlockCache, total/4)
	s.Memtables = cmp.Or(s.Memtables, fraction(min(spare, total/4), 2, 32, max(1024, min(total/64/MiB, 4096))))
	p.Outside = append(p.Outside, Part{"memtables", 2 * s.Memtables})
	s.BlockCache = cmp.Or(s.BlockCache, max(8*MiB, wholeMiB(min(total/4, total-p.Total()-pageCache))))
	p.Outside = append(p.Outside, Part{"block_cache", s.BlockCache})
	return p
}

// LogFiles returns how many bytes a store's Raft log files may take, given the size of the entries that the store
// retains. It doubles that size, because old files also hold obsolete entries, and adds a margin.
func LogFiles(retained Size) Size { return 2*retained + 64*MiB }

// GoOnly returns the memory plan for a process that keeps all its caches on the Go heap. The plan leaves a tenth of
// the memory unused, because the Go runtime can exceed its memory limit.
func GoOnly(total Size) Plan {
	return Plan{Go: wholeMiB(total - total/10 - program), Outside: []Part{{"program", program}}}
}

// fraction returns total/divisor in whole MiB, within bounds.
func fraction(total, divisor, minMiB, maxMiB Size) Size {
	return max(min(total/divisor/MiB, maxMiB), minMiB) * MiB
}

func wholeMiB(s Size) Size { return s / MiB * MiB }
