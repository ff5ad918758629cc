package guard

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// spreadNotes is what a router has seen of one namespace that matters to miructl namespace spread.
type spreadNotes struct {
	mu             sync.Mutex
	job            time.Time
	fullKeyClients map[string]time.Time
}

// NoteSpreadJob records that the job which spreads the namespace with this ID is alive.
func (g *Guard) NoteSpreadJob(id uint64) {
	if o := g.state.Load().occupancies[id]; o != nil {
		o.notes.mu.Lock()
		defer o.notes.mu.Unlock()
		o.notes.job = g.now()
	}
}

// NoteFullKeys records a client whose request would fail once its namespace is spread. It looks only at the first key,
// and at one such request of a connection in each second.
func (c *Caller) NoteFullKeys(r *kvpb.Request) {
	if c.selection != nil || c.guard == nil || c.listener == "redis" {
		return
	}
	key := firstKeyOf(r)
	if !keyspace.InOneShard(key) {
		return
	}
	now := c.guard.now()
	if c.fullKeyAt.Swap(now.Unix()) == now.Unix() {
		return
	}
	s := c.guard.state.Load()
	n, _, _ := keyspace.NamespaceOf(key)
	o := s.occupancies[s.policy.Namespace(n.Name).GetId()]
	if o == nil {
		return
	}
	host, _, _ := net.SplitHostPort(c.remote.String())
	client := fmt.Sprintf("user %s at %s (%s)", c.Name(), host, c.listener)
	o.notes.mu.Lock()
	defer o.notes.mu.Unlock()
	if o.notes.fullKeyClients == nil {
		o.notes.fullKeyClients = map[string]time.Time{}
	}
	if _, known := o.notes.fullKeyClients[client]; known || len(o.notes.fullKeyClients) < maxFullKeyClients {
		o.notes.fullKeyClients[client] = now
	}
}

// firstKeyOf ignores scans and cuts, with which backups pass through every namespace.
func firstKeyOf(r *kvpb.Request) []byte {
	switch kind := request.KindOf(r); {
	case len(r.GetBatchWrite().GetWrites()) > 0:
		return write.Of(r.GetBatchWrite().Writes[0]).Key
	case kind == request.Get, kind == request.Write, kind == request.Txn:
		return request.Key(r)
	}
	return nil
}

// SpreadReport returns the fields SpreadRuns and FullKeyClients of pdpb.NamespaceUsage.
func (g *Guard) SpreadReport(id uint64) (runs bool, fullKeyClients []string) {
	o, now := g.state.Load().occupancies[id], g.now()
	if o == nil {
		return false, nil
	}
	o.notes.mu.Lock()
	defer o.notes.mu.Unlock()
	maps.DeleteFunc(o.notes.fullKeyClients, func(_ string, at time.Time) bool { return now.Sub(at) > fullKeyMemory })
	return now.Sub(o.notes.job) < spreadJobMemory, slices.Sorted(maps.Keys(o.notes.fullKeyClients))
}
