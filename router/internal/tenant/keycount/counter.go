package keycount

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/keys"
)

// Counter measures how many keys and bytes each namespace holds, and remembers the latest results. It is safe for
// concurrent use.
type Counter struct {
	config Config
	slots  chan struct{} // a semaphore that admits maxScans scans
	// ctx is the context for the scans that count keys. A scan does not use a client's context, because it continues
	// after the client's call has ended. ctx is cancelled when the context of Counter.Run ends.
	ctx  context.Context
	stop context.CancelFunc

	mu       sync.Mutex
	entries  map[uint64]*entry // by the ID of the namespace; the root has 0
	reserved ReservedKeys
}

// entry holds one namespace's last measured size, and the schedule for measuring it again. Counter.mu guards all its
// fields.
type entry struct {
	size Size
	etcd etcdEntry
	// readFrom is when the read of counters began that last set the size.
	readFrom time.Time
	// "listed" lets the Counter recognize a new namespace, and measure it without waiting for the next periodic
	// update. It is set when the Counter first sees the namespace in the access policy.
	listed bool
	// scanning is closed when the running scan ends. It is nil if no scan runs.
	scanning chan struct{}
	// These are the earliest times for the next scan of the namespace's keys. askedAt applies when a client asks for
	// the namespace's size, and routineAt applies to periodic scans.
	askedAt, routineAt time.Time
}

// New returns a Counter that does not know the size of any namespace yet.
func New(config Config) *Counter {
	ctx, stop := context.WithCancel(guard.Trusted(context.Background()))
	return &Counter{config: config, slots: make(chan struct{}, maxScans), ctx: ctx, stop: stop, entries: map[uint64]*entry{}}
}

// Run reads the sizes of all namespaces regularly until ctx ends, while this router counts for the cluster. It reads
// the size of a new namespace at once.
func (c *Counter) Run(ctx context.Context) {
	defer context.AfterFunc(ctx, c.stop)()
	var routineAt time.Time
	for ticks := time.Tick(tick); ctx.Err() == nil; {
		changed := c.config.Guard.Changed()
		if policy := c.config.Guard.Policy(); policy != nil && c.config.Routes.Table() != nil {
			c.checkReserved(policy)
			all := !time.Now().Before(routineAt)
			if all {
				routineAt = time.Now().Add(routinePause - tick/2)
			}
			if records := c.list(policy, all); c.config.Guard.CountsForCluster() {
				c.refresh(records)
			}
		}
		select {
		case <-ticks:
		case <-changed:
		case <-ctx.Done():
		}
	}
	c.stop()
}

// spread returns a random duration whose mean is the given pause, so that routers which started together do not work
// at the same times.
func spread(pause time.Duration) time.Duration { return pause/2 + rand.N(pause) }

// Size returns the size of a namespace, which may be the root namespace. It checks no permissions.
//
// Size normally reads running totals from the shards. If the namespace has no such totals, Size scans its keys. These
// scans are rate-limited. If no scan is allowed yet, or if ctx ends first, Size returns the last known size.
func (c *Counter) Size(ctx context.Context, n guard.Namespace) Size {
	if !n.IsRoot() {
		began := time.Now()
		counters := c.config.Counters(ctx, n.Namespace)[0]
		if !errors.Is(counters.Err, guard.ErrNoCounters) {
			return c.note(n, &counters, began)
		}
	}
	if scanning := c.scanIfDue(n, func(e *entry) time.Time { return e.askedAt }); scanning != nil {
		select {
		case <-scanning:
		case <-ctx.Done():
		}
	}
	return c.Last(n.ID)
}

// Last returns the last known size of the namespace with the given ID, without asking any shard.
func (c *Counter) Last(id uint64) Size {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[id]; e != nil {
		return e.size
	}
	return Size{}
}

// list returns the namespaces that no earlier call has returned, or every namespace if "all" is true. It also forgets
// the namespaces that no longer exist.
func (c *Counter) list(policy *access.Policy, all bool) (records []*pdpb.Namespace) {
	c.mu.Lock()
	defer c.mu.Unlock()
	exists := map[uint64]bool{0: true}
	for _, record := range policy.Record().Namespaces {
		exists[record.Id] = true
		e := c.entryOf(record.Id)
		if !access.ServesEtcd(record) {
			e.etcd = etcdEntry{}
		}
		if all || !e.listed {
			e.listed = true
			records = append(records, record)
		}
	}
	maps.DeleteFunc(c.entries, func(id uint64, _ *entry) bool { return !exists[id] })
	return records
}

// refresh updates the sizes of namespaces. It sends one request to each store, however many namespaces there
// are. It then reads the etcds among them whose shards have answered.
func (c *Counter) refresh(records []*pdpb.Namespace) {
	if len(records) == 0 {
		return
	}
	namespaces := make([]keyspace.Namespace, len(records))
	for i, record := range records {
		namespaces[i] = access.NamespaceOf(record)
	}
	began := time.Now()
	all := c.config.Counters(c.ctx, namespaces...)
	var etcds []*pdpb.Namespace
	for i, record := range records {
		if errors.Is(all[i].Err, guard.ErrNoCounters) {
			c.scanIfDue(guard.NamespaceOf(record), func(e *entry) time.Time { return e.routineAt })
			continue
		}
		c.note(guard.NamespaceOf(record), &all[i], began)
		if all[i].Err == nil && access.ServesEtcd(record) {
			etcds = append(etcds, record)
		}
	}
	c.refreshEtcds(etcds)
}

// note converts the shards' counters for a namespace into a Size, which it caches and returns. If reading the
// counters has failed, it returns the previously cached size.
//
// A read does not replace the result of one that began later, because it may have missed the writes in between.
func (c *Counter) note(n guard.Namespace, counters *guard.Counters, began time.Time) Size {
	if counters.Err != nil {
		c.logFailure(n, counters.Err)
		return c.Last(n.ID)
	}
	size := Size{CountedAt: time.Now()}
	for db := range size.Databases {
		size.Databases[db] = amountOf(counters.Counters[db], size.CountedAt)
	}
	size.Other = amountOf(counters.Counters[keys.NoDatabase], size.CountedAt)
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entryOf(n.ID); !began.Before(e.readFrom) {
		e.size, e.readFrom = size, began
	}
	return size
}

func amountOf(a keys.Amount, now time.Time) Amount {
	ttl := min(a.AverageTTL(uint64(now.UnixMilli())), uint64(maxAverageTTL.Milliseconds()))
	return Amount{Keys: a.Keys, Bytes: a.Bytes, Expiring: a.Expiring, AverageTTL: time.Duration(ttl) * time.Millisecond}
}

func (c *Counter) logFailure(n guard.Namespace, err error) {
	if c.ctx.Err() == nil {
		c.config.Log.Debug("cannot count the keys of a namespace; the last count stays", "namespace", n.Name, "cause", err)
	}
}

// entryOf returns the entry of a namespace, and creates it if needed. The caller must hold c.mu.
func (c *Counter) entryOf(id uint64) *entry {
	if c.entries[id] == nil {
		c.entries[id] = &entry{}
	}
	return c.entries[id]
}

// scanIfDue starts a background scan that counts a namespace's keys. It starts none before the time that dueAt
// returns, or while a scan is already running. The result is a channel that is closed when the scan ends, or nil if
// no scan is running.
func (c *Counter) scanIfDue(n guard.Namespace, dueAt func(*entry) time.Time) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entryOf(n.ID)
	if e.scanning != nil || time.Now().Before(dueAt(e)) {
		return e.scanning
	}
	e.scanning = make(chan struct{})
	large := e.size.Total().Keys > maxExactKeys
	go func() {
		c.slots <- struct{}{}
		began := time.Now()
		size, err := c.count(n.Namespace, large)
		<-c.slots
		if err != nil {
			c.logFailure(n, err)
		}
		c.finish(e, size, began, err)
	}()
	return e.scanning
}

func (c *Counter) finish(e *entry, size Size, began time.Time, err error) {
	now := time.Now()
	took := now.Sub(began)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		took = min(took, maxFailedScan)
	} else if !e.size.CountedAt.After(began) { // store the result, unless a newer size arrived during the scan
		size.CountedAt = now
		e.size = size
	}
	if earliest := now.Add(-askedBurst); e.askedAt.Before(earliest) {
		e.askedAt = earliest
	}
	e.askedAt = e.askedAt.Add(took * pausePerAskedScan)
	e.routineAt = now.Add(spread(max(routineGap*time.Duration(len(c.entries)), took*pausePerRoutineScan)))
	close(e.scanning)
	e.scanning = nil
}
