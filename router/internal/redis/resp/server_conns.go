package resp

import (
	"cmp"
	"maps"
	"slices"
	"sync"
)

// connTable holds the open connections, by ID and by namespace. A tenant's INFO or CLIENT LIST reads only the entry of
// its namespace, so its cost does not depend on the connections of other tenants.
type connTable struct {
	mu          sync.Mutex // taken after conn.mu
	byID        map[int64]*conn
	byNamespace map[uint64]*namespaceConns // has no empty entries
}

// namespaceConns holds the connections of one namespace that were not killed.
type namespaceConns struct {
	all               map[int64]*conn
	blocked, tracking int64
}

// connEntry says how a connection is counted in the [connTable]. The zero value stands for one that is not counted.
type connEntry struct {
	listed            bool
	namespace         uint64
	blocked, tracking bool
}

func (t *connTable) add(c *conn) {
	t.mu.Lock()
	t.byID[c.id] = c
	t.mu.Unlock()
	c.updateInfo(func(a *clientInfo) { a.open = true })
}

func (t *connTable) remove(c *conn) {
	c.updateInfo(func(a *clientInfo) { a.open = false })
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.byID, c.id)
}

// move changes how a connection is counted.
func (t *connTable) move(c *conn, from, to connEntry) {
	if from == to {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if from.listed {
		n := t.byNamespace[from.namespace]
		delete(n.all, c.id)
		n.count(from, -1)
	}
	if to.listed {
		n := t.byNamespace[to.namespace]
		if n == nil {
			n = &namespaceConns{all: map[int64]*conn{}}
			t.byNamespace[to.namespace] = n
		}
		n.all[c.id] = c
		n.count(to, 1)
	}
	if from.listed && len(t.byNamespace[from.namespace].all) == 0 {
		delete(t.byNamespace, from.namespace)
	}
}

func (n *namespaceConns) count(e connEntry, change int64) {
	if e.blocked {
		n.blocked += change
	}
	if e.tracking {
		n.tracking += change
	}
}

// countIn counts the connections of a namespace.
func (t *connTable) countIn(namespace uint64) (connected, blocked, tracking int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.byNamespace[namespace]
	if n == nil {
		return 0, 0, 0
	}
	return int64(len(n.all)), n.blocked, n.tracking
}

// Clients is how many connections there are.
func (s *Server) Clients() int {
	s.conns.mu.Lock()
	defer s.conns.mu.Unlock()
	return len(s.conns.byID)
}

func (s *Server) find(id int64) *conn {
	s.conns.mu.Lock()
	defer s.conns.mu.Unlock()
	return s.conns.byID[id]
}

// list returns all connections that were not killed, in the order in which they came.
func (s *Server) list() []*conn {
	s.conns.mu.Lock()
	all := slices.Collect(maps.Values(s.conns.byID))
	s.conns.mu.Unlock()
	return inOrder(all)
}

// listIn is like list, for the connections of one namespace.
func (s *Server) listIn(namespace uint64) (all []*conn) {
	s.conns.mu.Lock()
	if n := s.conns.byNamespace[namespace]; n != nil {
		all = slices.Collect(maps.Values(n.all))
	}
	s.conns.mu.Unlock()
	return inOrder(all)
}

func inOrder(all []*conn) []*conn {
	all = slices.DeleteFunc(all, func(c *conn) bool { return c.killed.Load() })
	slices.SortFunc(all, func(a, b *conn) int { return cmp.Compare(a.id, b.id) })
	return all
}

// visibleConns returns the connections that this one may see.
func (c *conn) visibleConns() []*conn {
	if c.seesAll() {
		return c.server.list()
	}
	return c.server.listIn(c.namespace.ID)
}
