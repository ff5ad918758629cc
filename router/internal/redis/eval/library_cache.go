package eval

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/tenant/fairlru"
)

// catalogCache keeps the compiled libraries of the namespaces that this router serves. It is safe for concurrent use.
//
// Nothing invalidates an entry. A command may use it only after a linearizable read has confirmed its version, and
// that read must have begun after the command arrived (X56). All commands that have arrived by then share the read.
type catalogCache struct {
	// scripts gives the cache its memory.
	scripts *scriptCache

	mu    sync.Mutex
	items map[catalogID]*fairlru.Item[*cachedCatalog]
	order fairlru.List[*cachedCatalog]
}

// catalogID includes the namespace's ID, because a name can be used again.
type catalogID struct {
	keyspace.Namespace
	id uint64
}

type cachedCatalog struct {
	id catalogID
	// lock is held during a read, and while its libraries are compiled.
	lock chan struct{}
	last atomic.Pointer[catalogRead]
}

type catalogRead struct {
	began time.Time
	err   error
	// catalog and version stay as they were if the read has failed. The version of a missing key is zero.
	catalog *Catalog
	version uint64
}

// Catalog returns the libraries of a database's namespace, as they were at some moment after "arrived". It may wait
// for a store.
func (s *Session) Catalog(db *commands.Database, namespaceID uint64, arrived time.Time) (*Catalog, error) {
	if !db.HasOthers() {
		return &Catalog{}, nil // The key of the libraries is not reserved yet.
	}
	cache, owner := s.evaluator.catalogs, s.caller.Owner()
	entry := cache.get(catalogID{db.Namespace, namespaceID}, owner)
	if last := entry.last.Load(); last.began.After(arrived) {
		return last.catalog, last.err
	}
	entry.lock <- struct{}{}
	defer func() { <-entry.lock }()
	last := entry.last.Load()
	if last.began.After(arrived) {
		return last.catalog, last.err
	}
	next := *last
	next.began = time.Now()
	next.err = s.refresh(&next, functionkey.Of(db.Namespace))
	entry.last.Store(&next)
	if next.catalog != last.catalog {
		cache.resize(entry, owner, next.catalog.bytes)
	}
	return next.catalog, next.err
}

func (s *Session) refresh(r *catalogRead, key []byte) error {
	get := func(omitValue bool) *kvpb.Response {
		return s.evaluator.config.Read(&kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: key, OmitValue: omitValue}}})
	}
	if r.version != 0 {
		switch head := get(true); {
		case head.GetError() != nil:
			return kvpb.Error(head.GetError())
		case head.GetGet().GetVersion() == r.version:
			return nil
		}
	}
	record := get(false)
	// The result serves other clients too, so it does not end with this one.
	catalog, err := loader{s.evaluator.engine, context.Background(), script.Request{Owner: s.caller.Owner()}}.open(key, record, r.catalog)
	if err == nil {
		r.catalog, r.version = catalog, record.GetGet().GetVersion()
	}
	return err
}

func (c *catalogCache) get(id catalogID, owner string) *cachedCatalog {
	c.mu.Lock()
	defer c.mu.Unlock()
	if item := c.items[id]; item != nil {
		c.order.MoveToFront(item)
		return item.Value
	}
	entry := &cachedCatalog{id: id, lock: make(chan struct{}, 1)}
	entry.last.Store(&catalogRead{catalog: &Catalog{}})
	c.push(entry, owner, 0)
	return entry
}

// resize records the size of an entry's new catalog, unless the entry has been evicted.
func (c *catalogCache) resize(entry *cachedCatalog, owner string, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if item := c.items[entry.id]; item != nil && item.Value == entry {
		c.order.Remove(item)
		c.push(entry, owner, bytes)
	}
}

// The caller holds c.mu.
func (c *catalogCache) push(entry *cachedCatalog, owner string, bytes int) {
	bytes += cacheEntryBytes
	for c.order.Weight() > 0 && c.order.Weight()+bytes > c.scripts.maxBytes {
		victim := c.order.Victim()
		delete(c.items, victim.Value.id)
		c.order.Remove(victim)
	}
	c.items[entry.id] = c.order.Push(owner, entry, bytes)
	c.scripts.lend(c.order.Weight())
}

// LibraryBytes returns the memory of the libraries that this router has compiled.
func (e *Evaluator) LibraryBytes() int64 {
	e.catalogs.mu.Lock()
	defer e.catalogs.mu.Unlock()
	return int64(e.catalogs.order.Weight())
}
