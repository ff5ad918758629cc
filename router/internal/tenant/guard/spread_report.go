package guard

import (
	"bytes"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
	"github.com/miruvor/miruvor/shard/write/layout"
)

// RangeUse is a kind of call that costs more once its namespace is spread. It may also be a [layout.KeyUse].
type RangeUse string

// The values of pdpb.RangeUse.Kind.
const (
	Snapshots          RangeUse = "snapshots"
	RangeComparisons   RangeUse = "range comparisons"
	WholeCommitWatches RangeUse = "watches of whole commits"
)

// spreadNotes is what a router has seen of one namespace that matters to miructl namespace spread (G12, G13).
type spreadNotes struct {
	mu             sync.Mutex
	job            time.Time
	progress       *metapb.SpreadProgress
	fullKeyClients map[string]time.Time
	excesses       tallies[excess]
	rangeUses      tallies[RangeUse]
}

type excess struct {
	command string
	limit   layout.Limit
}

// tallies sums up calls by kind. It forgets a kind that has not occurred for spreadRiskMemory.
type tallies[K comparable] map[K]tally

type tally struct {
	count, largest uint64
	last           time.Time
}

func (t *tallies[K]) add(kind K, size int, now time.Time) {
	if *t == nil {
		*t = tallies[K]{}
	}
	if old, known := (*t)[kind]; known || len(*t) < maxSpreadRisks {
		(*t)[kind] = tally{count: old.count + 1, largest: max(old.largest, uint64(size)), last: now}
	}
}

func (t *tallies[K]) recent(now time.Time) tallies[K] {
	maps.DeleteFunc(*t, func(_ K, calls tally) bool { return now.Sub(calls.last) > spreadRiskMemory })
	return *t
}

func (t tally) msAgo(now time.Time) uint64 { return uint64(max(0, now.Sub(t.last).Milliseconds())) }

// NoteSpreadJob records that the job which spreads the namespace with this ID is alive. The progress may be nil.
func (g *Guard) NoteSpreadJob(id uint64, progress *metapb.SpreadProgress) {
	if o := g.state.Load().occupancies[id]; o != nil {
		o.notes.mu.Lock()
		defer o.notes.mu.Unlock()
		o.notes.job = g.now()
		if progress != nil {
			o.notes.progress = progress
		}
	}
}

// note edits the notes of a full key's namespace, if that has one shard.
func (c *Caller) note(key []byte, edit func(*spreadNotes, time.Time)) {
	if c.guard == nil || !keyspace.InOneShard(key) {
		return
	}
	s := c.guard.state.Load()
	if s.policy == nil {
		return
	}
	n, _, _ := keyspace.NamespaceOf(key)
	if o := s.occupancies[s.policy.Namespace(n.Name).GetId()]; o != nil {
		o.notes.mu.Lock()
		defer o.notes.mu.Unlock()
		edit(&o.notes, c.guard.now())
	}
}

// NoteSpreadExcess records a call that a limit would refuse once its namespace is spread. It ignores nil.
func (c *Caller) NoteSpreadExcess(command string, e *layout.Excess) {
	if e != nil {
		c.note(e.Key, func(n *spreadNotes, now time.Time) { n.excesses.add(excess{command, e.Limit}, e.Size, now) })
	}
}

// NoteKeys records a call that uses full keys together, if they share a shard only because their namespace has one.
func (c *Caller) NoteKeys(use layout.KeyUse, keys [][]byte) {
	if len(keys) > 1 && keyspace.InOneShard(keys[0]) && !layout.StayTogether(keys) {
		c.note(keys[0], func(n *spreadNotes, now time.Time) { n.rangeUses.add(RangeUse(use), 0, now) })
	}
}

// NoteRange records a call over a range of full keys, if they lie in one shard only because their namespace does.
func (c *Caller) NoteRange(use RangeUse, keys Span) (noted bool) {
	if !keyspace.InOneShard(keys.Start) {
		return false
	}
	prefix, start, _ := keyspace.CutNamespace(keys.Start)
	if end, within := bytes.CutPrefix(keys.End, prefix); within && partition.OfKeys(start, end) != partition.Whole {
		return false
	}
	c.note(keys.Start, func(n *spreadNotes, now time.Time) { n.rangeUses.add(use, 0, now) })
	return true
}

// NoteRequest records what a spreading over that many shards would change for a request.
func (c *Caller) NoteRequest(r *kvpb.Request, shards int) {
	if c.addsPrefix() { // The router also chooses the ranges then.
		return
	}
	c.noteFullKeys(r)
	if e := layout.ExcessOfRanges(r.GetTxn(), shards); e != nil {
		c.NoteSpreadExcess(request.Name(r), e)
		return
	}
	for compared := range write.Ranges(r.GetTxn()) {
		if start, end := write.Bounds(compared); c.NoteRange(RangeComparisons, Span{start, end}) {
			return
		}
	}
}

// PresentAgent records the user agent of a gRPC call. It must precede the call's first request.
func (c *Caller) PresentAgent(header []string) {
	if len(header) > 0 {
		c.derivesKeys = strings.HasPrefix(header[0], plainkeys.DerivedAgent)
		c.restores = c.derivesKeys || strings.HasPrefix(header[0], plainkeys.LoadAgent)
	}
}

// noteFullKeys records a client whose request would fail once its namespace is spread. It looks only at the first key,
// and at one such request of a connection in each second.
func (c *Caller) noteFullKeys(r *kvpb.Request) {
	if c.selection != nil || c.guard == nil || c.derivesKeys {
		return
	}
	key := firstKeyOf(r)
	if !keyspace.InOneShard(key) {
		return
	}
	if second := c.guard.now().Unix(); c.fullKeyAt.Swap(second) == second {
		return
	}
	host, _, _ := net.SplitHostPort(c.remote.String())
	client := fmt.Sprintf("user %s at %s (%s)", c.Name(), host, c.protocol.Name)
	c.note(key, func(n *spreadNotes, now time.Time) {
		if n.fullKeyClients == nil {
			n.fullKeyClients = map[string]time.Time{}
		}
		if _, known := n.fullKeyClients[client]; known || len(n.fullKeyClients) < maxFullKeyClients {
			n.fullKeyClients[client] = now
		}
	})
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

// AddSpreadReport sets the fields of a namespace's usage that concern its spreading.
func (g *Guard) AddSpreadReport(u *pdpb.NamespaceUsage) {
	o, now := g.state.Load().occupancies[u.Id], g.now()
	if o == nil {
		return
	}
	n := &o.notes
	n.mu.Lock()
	defer n.mu.Unlock()
	if now.Sub(n.job) < spreadJobMemory {
		u.SpreadRuns, u.SpreadProgress = true, n.progress
	}
	maps.DeleteFunc(n.fullKeyClients, func(_ string, at time.Time) bool { return now.Sub(at) > fullKeyMemory })
	u.FullKeyClients = slices.Sorted(maps.Keys(n.fullKeyClients))
	for e, calls := range n.excesses.recent(now) {
		u.SpreadExcesses = append(u.SpreadExcesses, &pdpb.LimitExcess{
			Command: e.command, Limit: e.limit.Unit, Allowed: uint64(e.limit.Allowed), Largest: calls.largest, Count: calls.count, LastMsAgo: calls.msAgo(now),
		})
	}
	for use, calls := range n.rangeUses.recent(now) {
		u.SpreadRangeUses = append(u.SpreadRangeUses, &pdpb.RangeUse{Kind: string(use), Count: calls.count, LastMsAgo: calls.msAgo(now)})
	}
}
