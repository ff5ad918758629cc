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

// Plan lists the most memory that a process will use, by purpose.
type Plan struct {
	// Go is the soft limit of the Go runtime.
	Go Size
	// Outside lists the memory that the Go runtime does not manage.
	Outside []Part
	// Within lists the budgets that count towards Go's limit. A router's budgets share memory, so their sum can
	// exceed that limit.
	Within []Part
}

// Part is one use of memory.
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

// Plus adds the plan of a second daemon in the same process, given that daemon's name and total memory. The names of
// the added parts are prefixed with the daemon's name.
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

// Store holds the budgets of a store.
type Store struct {
	BlockCache, ValueCache, Memtables Size
	// Log bounds the retained Raft log entries. Each entry is held twice: in the Go heap, and in the log's files.
	Log Size
	// MinLog is a lower bound for the default of the field Log.
	MinLog Size
	// Requests is the size of two separate budgets: one for unanswered requests, and one for replies that are not
	// sent yet.
	Requests Size
	// Collections bounds the appliers' caches of collection data: head records and tree nodes.
	Collections Size
	// Recency is the size of the table that tracks recently used keys for eviction. Most stores never allocate the
	// table, so the plan does not raise Go's limit for it. Its memory comes out of the garbage collector's headroom.
	Recency Size
}

// Divide derives each budget that is still zero from the total memory. To make room for explicitly set budgets, it
// shrinks first the memtables and then the block cache.
func (s *Store) Divide(total Size) Plan {
	s.ValueCache = cmp.Or(s.ValueCache, fraction(total, 16, 32, 64))
	s.Log = cmp.Or(s.Log, fraction(max(total, 16*s.MinLog), 16, 32, 256))
	s.Requests = cmp.Or(s.Requests, fraction(total, 16, 32, 256))
	s.Collections = cmp.Or(s.Collections, fraction(total, 64, 8, 1024)) // divided among the workers
	s.Recency = cmp.Or(s.Recency, fraction(total, 128, 4, 256))
	p := Plan{
		// A Raft log may exceed its budget during a snapshot, and the garbage collector needs headroom.
		Go: max(wholeMiB(total/16*5), 3*s.Log+2*s.Requests+s.Collections),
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
	// Larger memtables make writes cheaper, but slow down a start after a crash. The plan counts their size twice, to
	// cover their indexes and the memtables that wait for a flush.
	spare := total - p.Total() - pageCache - cmp.Or(s.BlockCache, total/4)
	s.Memtables = cmp.Or(s.Memtables, fraction(min(spare, total/4), 2, 32, 1024))
	p.Outside = append(p.Outside, Part{"memtables", 2 * s.Memtables})
	s.BlockCache = cmp.Or(s.BlockCache, max(8*MiB, wholeMiB(min(total/4, total-p.Total()-pageCache))))
	p.Outside = append(p.Outside, Part{"block_cache", s.BlockCache})
	return p
}

// LogFiles returns the budget for a store's Raft log files. It covers the retained entries, as much again for
// obsolete entries in old files, and some slack.
func LogFiles(retained Size) Size { return 2*retained + 64*MiB }

// GoOnly returns the plan of a process without caches outside the Go runtime. The plan leaves a tenth of the memory
// unused, because Go's limit is soft.
func GoOnly(total Size) Plan {
	return Plan{Go: wholeMiB(total - total/10 - program), Outside: []Part{{"program", program}}}
}

// fraction returns total/divisor in whole MiB, within bounds.
func fraction(total, divisor, minMiB, maxMiB Size) Size {
	return max(min(total/divisor/MiB, maxMiB), minMiB) * MiB
}

func wholeMiB(s Size) Size { return s / MiB * MiB }
