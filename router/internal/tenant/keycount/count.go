package keycount

import (
	"math/rand/v2"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/partition"
)

// Size is the result of counting a namespace. The field CountedAt is zero if the namespace has never been counted.
type Size struct {
	CountedAt time.Time
	Databases [keyspace.Databases]Amount
	// Other counts the keys that have the namespace's prefix but are outside all of its databases. Only gRPC and HTTP
	// clients can write such keys.
	Other Amount
}

// Amount holds the number, size and expiry statistics of a set of keys.
type Amount struct {
	Keys uint64
	// Bytes is the storage that the keys and their values use, by the rules of storage quotas. It is not measured for
	// the root namespace.
	Bytes uint64
	// Expiring counts the keys with an expiry. AverageTTL is the mean time that those keys had left when they were
	// counted.
	Expiring   uint64
	AverageTTL time.Duration
}

// Total sums up the keys and bytes.
func (s *Size) Total() Amount {
	total := Amount{Keys: s.Other.Keys, Bytes: s.Other.Bytes}
	for _, db := range s.Databases {
		total.Keys += db.Keys
		total.Bytes += db.Bytes
	}
	return total
}

// count finds a namespace's size by scanning its keys. If there are too many keys, it scans one shard and
// extrapolates. "large" means that there were too many last time, and skips the attempt at an exact result.
func (c *Counter) count(n keyspace.Namespace, large bool) (Size, error) {
	if n.OneShard() {
		return c.scan(n, partition.Whole, 0)
	}
	if !large {
		if size, err := c.scan(n, partition.Whole, maxExactKeys+1); err != nil || size.Total().Keys <= maxExactKeys {
			return size, err
		}
	}
	table := c.config.Routes.Table() // not nil, because an earlier scan has succeeded
	sample := table.FindHash(partition.Hash(rand.Uint32())).Range
	size, err := c.scan(n, sample, 0)
	factor := float64(uint64(partition.Whole.Last)+1) / float64(uint64(sample.Last-sample.First)+1)
	for db := range size.Databases {
		size.Databases[db].scale(factor)
	}
	size.Other.scale(factor)
	return size, err
}

// scan counts those keys of a namespace whose hashes are in the given range. It stops after "limit" keys. Zero means
// no limit.
func (c *Counter) scan(n keyspace.Namespace, hashes partition.Range, limit uint64) (size Size, err error) {
	ranges, split := n.Ranges(), n.Split
	if !c.config.Guard.HasKeyspaces() {
		ranges = []keyspace.Range{{}}
		split = func(key []byte) (int, []byte, bool) { return 0, key, true }
	}
	var seen uint64
	now := time.Now()
	for _, r := range ranges {
		err := c.config.Scan(c.ctx, guard.Span(r), hashes, !n.IsRoot(), func(record *kvpb.Record) bool {
			amount := &size.Other
			if db, _, ok := split(record.Key); ok {
				amount = &size.Databases[db]
			}
			amount.add(record, now)
			seen++
			return limit == 0 || seen < limit
		})
		if err != nil {
			return Size{}, err
		}
	}
	return size, nil
}

func (a *Amount) add(record *kvpb.Record, now time.Time) {
	a.Keys++
	a.Bytes += record.Size
	if record.ExpiryMs == 0 {
		return
	}
	a.Expiring++
	ttl := max(0, time.UnixMilli(int64(record.ExpiryMs)).Sub(now))
	a.AverageTTL += (ttl - a.AverageTTL) / time.Duration(a.Expiring)
}

func (a *Amount) scale(factor float64) {
	for _, n := range []*uint64{&a.Keys, &a.Bytes, &a.Expiring} {
		*n = uint64(float64(*n) * factor)
	}
}
