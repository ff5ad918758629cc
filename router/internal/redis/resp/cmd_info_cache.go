package resp

import (
	"fmt"
	"runtime/metrics"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// This file has the fields of INFO that matter if a namespace is used as a cache. They show its size and limit, its
// hits, and its evicted and expired keys.

// infoMemory returns the Memory section of INFO. used_memory is the size of the namespace's data, and maxmemory is
// its storage quota. In the root namespace, used_memory is the router's own heap size, and maxmemory is 0.
func (c *conn) infoMemory(named bool) []string {
	s := c.server
	samples := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/total:bytes"}}
	metrics.Read(samples)
	used, resident := samples[0].Value.Uint64(), samples[1].Value.Uint64()
	if !c.namespace.IsRoot() {
		size := c.infoSize(named)
		used = size.Total().Bytes
		resident = used
	}
	quota := s.quotaOf(c.namespace.Namespace)
	var rows []string
	size := func(name string, bytes uint64) {
		rows = append(rows, name, fmt.Sprint(bytes), name+"_human", humanBytes(bytes))
	}
	size("used_memory", used)
	size("used_memory_rss", resident)
	peak := c.meter.notePeak(used)
	size("used_memory_peak", peak)
	rows = append(rows, "used_memory_peak_perc", fmt.Sprintf("%.2f%%", 100*float64(used)/float64(max(peak, 1))))
	size("maxmemory", quota.GetStorageBytes())
	return append(rows, "maxmemory_policy", access.EvictionName(quota.GetEviction()),
		"held_bytes", itoa(s.budget.Used()), "max_held_bytes", itoa(s.budget.Max), "number_of_cached_scripts", itoa(s.evaluator.CachedScripts()))
}

// quotaOf returns a namespace's quota. It returns nil for the root, and for a namespace without a quota.
func (s *Server) quotaOf(n guard.Namespace) *pdpb.Quota {
	if policy := s.config.Guard.Policy(); policy != nil {
		return policy.Namespace(n.Name).GetQuota()
	}
	return nil
}

// humanBytes writes a size as Redis does, such as 1.50M.
func humanBytes(bytes uint64) string {
	if bytes < 1024 {
		return fmt.Sprint(bytes, "B")
	}
	size, units := float64(bytes)/1024, "KMGTPE"
	for ; size >= 1024; size /= 1024 {
		units = units[1:]
	}
	return fmt.Sprintf("%.2f%c", size, units[0])
}

// infoRemovals returns the INFO fields expired_keys and evicted_keys for the connection's namespace. The counts cover
// the whole cluster, not only this router.
func (c *conn) infoRemovals(named bool) []string {
	evicted, expired := c.removedKeys(named)
	return []string{"expired_keys", fmt.Sprint(expired), "evicted_keys", fmt.Sprint(evicted)}
}

// lookupTotals sums up keyspace hits and misses. It is safe for concurrent use.
type lookupTotals struct{ hits, misses atomic.Int64 }

func (t *lookupTotals) add(l commands.Lookups) {
	if l.Hits > 0 {
		t.hits.Add(l.Hits)
	}
	if l.Misses > 0 {
		t.misses.Add(l.Misses)
	}
}

// lookupsOf counts a command's keyspace hits and misses for INFO. It is for commands that do not run as a job.
func lookupsOf(cmd *command, refs []ref, responses []*kvpb.Response) (found commands.Lookups) {
	for i, r := range responses {
		if countsLookups(cmd) {
			found.Count(r)
		}
		if s := refs[i].slot; s.merged != nil {
			found.CountWrite(s.merged.Writes[refs[i].nth], r)
		} else {
			found.CountWrites(&s.KeyRequest, r)
		}
	}
	return found
}

// countsLookups reports whether a command's reads count toward keyspace_hits and keyspace_misses in INFO. It returns
// false for WATCH, for example. A nil cmd stands for one part of a large command, such as an MGET that was split.
func countsLookups(cmd *command) bool { return cmd == nil || cmd.Plan != nil || cmd.runsQueue }
