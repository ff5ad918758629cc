package etcd

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
	"unique"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
	core "github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/shard/write"
)

// spaces is the registry of the etcds that a router has served lately, with what they share.
type spaces struct {
	cluster Cluster
	log     *slog.Logger
	now     func() time.Time
	// replies bounds the replies that are being assembled, together with those that clients have yet to read.
	replies *budget.Budget
	// refusals counts the responses that have found no room there.
	refusals atomic.Int64
	// strangers are the shares of the callers without an etcd.
	strangers   shares
	maxInflight int

	adding sync.Mutex // keeps concurrent first calls from getting shares of their own
	recent *cache[spaceID, *space]
	values *cache[valueKey, *change]
	counts *cache[countKey, count]
}

func newSpaces(c *Config) *spaces {
	return &spaces{
		cluster: c.Cluster, log: c.Log, now: time.Now, replies: c.UnreadResponses, maxInflight: c.MaxInflight,
		recent: newCache[spaceID, *space](maxSpaces),
		values: newCache[valueKey, *change](c.CacheBytes),
		counts: newCache[countKey, count](maxCountBytes),
	}
}

// get returns the space of a namespace. One that the registry has forgotten keeps working, so there may be two with
// the same ID.
func (s *spaces) get(name string, id uint64) *space {
	if sp, ok := s.recent.get(spaceID{name, id}); ok {
		return sp
	}
	s.adding.Lock()
	defer s.adding.Unlock()
	sp, ok := s.recent.get(spaceID{name, id})
	if !ok {
		prefix := core.Prefix(keyspace.EtcdPrefix(name))
		sp = &space{spaces: s, id: spaceID{name, id}, keys: prefix, headKey: prefix.Head(), stamping: make(chan struct{}, 1)}
		sp.handle = unique.Make(sp.id)
		sp.init(s.maxInflight)
		s.recent.put("", sp.id, sp, 1)
	}
	return sp
}

// spaceID tells a namespace from a removed one that had the same name.
type spaceID struct {
	name string
	id   uint64
}

// space is one etcd on this router. It is safe for concurrent use.
//
// After a restore or a recovery, the stored head may have a revision that clients have already passed. The next command
// sees that by the head's stamp, and jumps. A read must not be answered before then. The router can compare the stamp's
// version itself, but it does not know the shard's number of recoveries. So it accepts a head only if a command has run
// in the route's present generation, and the head is not older than that command. Otherwise it sends the empty command.
//
// A return of all stores to an earlier state leaves the stamp right. So each command also carries the latest revision that this
// router has seen, and a head that lacks it is not accepted either. Other routers may have taken the etcd past that
// revision again, which only the [witness] shows.
type space struct {
	*spaces
	shares

	id      spaceID
	handle  unique.Handle[spaceID] // makes the keys of the caches cheap to hash
	keys    core.Prefix
	headKey []byte

	stamped atomic.Pointer[stampCheck]
	seen    seenHead
	witness latestWitness
	skips   atomic.Pointer[knownSkips]
	// stamping is held while the empty command or a check of the witness is under way, so that concurrent reads send only one.
	stamping chan struct{}
	// relieving is set from a compaction for a full quota until the next is due.
	relieving atomic.Bool
}

// stampCheck says that a command has run in this formation or a later one, and has left this revision.
type stampCheck struct {
	Formation

	revision int64
}

// seenHead has the highest revision that a router may have reported.
type seenHead struct {
	mu     sync.Mutex
	latest core.Seen
}

func (s *seenHead) get() core.Seen {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.latest
}

func (s *seenHead) note(revision int64, version uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if revision > s.latest.Revision {
		s.latest = core.Seen{Revision: revision, Version: version}
	}
}

// head is a head whose stamp has been checked.
type head struct {
	core.Head

	// version is that of its record.
	version uint64
	history history
	skips   core.Skips
}

func (s *space) route() Route { return s.cluster.Route(s.headKey) }

// isPresent reports whether a check is of the shard's present formation.
func (s *space) isPresent(c *stampCheck) bool { return c != nil && c.Formation == s.route().Formation }

// head reads the head linearizably.
func (s *space) head(ctx context.Context) (head, error) {
	h, _, err := s.fetch(ctx)
	return h, err
}

// fetch reads the head and then some small records, linearizably and in one round trip. The records may be newer than
// the head. The result's Horizon is from after they were read, so [core.Head.Holds] applies to them.
func (s *space) fetch(ctx context.Context, keys ...[]byte) (head, []*kvpb.GetResponse, error) {
	all := append(append(make([][]byte, 0, len(keys)+2), s.headKey), keys...)
	if len(keys) > 0 {
		all = append(all, s.headKey)
	}
	for range maxReads {
		seen := s.seen.get()
		records, connection, err := s.fetchRecords(ctx, &kvpb.FetchRequest{Keys: all})
		if err != nil {
			return head{}, nil, err
		}
		first, last := records[0], records[len(records)-1]
		if !first.Found || !last.Found {
			// The command's refusal gives the cause, such as a standby that is loading.
			if _, err := s.send(ctx, &core.Command{Kind: core.Nothing}); err != nil {
				return head{}, nil, err
			}
			continue
		}
		h, current, err := s.checkHead(ctx, first.Value, first.Version, connection, seen)
		if err == nil && current && last.Version != first.Version {
			var later core.Head
			later, err = core.DecodeHead(last.Value)
			h.Horizon, current = later.Horizon, later.Era == h.Era && later.Stamp.Version == last.Version
		}
		if err != nil || current {
			return h, records[1 : 1+len(keys)], err
		}
	}
	return head{}, nil, errJumped
}

func (s *space) fetchRecords(ctx context.Context, ask *kvpb.FetchRequest) ([]*kvpb.GetResponse, callstream.Connection, error) {
	ctx, trace := callstream.WithTrace(ctx)
	response, err := s.do(ctx, &kvpb.Request{Call: &kvpb.Request_Fetch{Fetch: ask}}, max(0, int(ask.MaxBytes)-fetchSlackBytes))
	return response.GetFetch().GetRecords(), trace.Connection(), err
}

// scan reads one page of records, linearizably.
func (s *space) scan(ctx context.Context, start, end []byte, limit, maxBytes int) (*kvpb.ScanPageResponse, error) {
	return s.scanPage(ctx, &kvpb.ScanPageRequest{Start: start, End: end, Limit: uint32(limit), MaxBytes: uint32(maxBytes)})
}

func (s *space) scanPage(ctx context.Context, ask *kvpb.ScanPageRequest) (*kvpb.ScanPageResponse, error) {
	response, err := s.scans.do(ctx, int(ask.Limit), s.cluster, &kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: ask}})
	return response.GetScanPage(), err
}

// checkHead decodes the head's record after a linearizable read. If "current" is false, any jump that was due has now
// happened. The caller must then discard what it has read, and read again. "seen" must be from before the read.
func (s *space) checkHead(ctx context.Context, value []byte, version uint64, over callstream.Connection, seen core.Seen) (h head, current bool, err error) {
	if h.Head, err = core.DecodeHead(value); err != nil {
		return h, false, err
	}
	h.version, h.history = version, history{h.Era, over}
	// The witness comes first. If a jump has cleared it, "checked" is then of that jump, and rejects a head from before.
	witnessed := s.witness.get()
	checked := s.stamped.Load()
	stamped := h.Stamp.Version == version && s.isPresent(checked) && h.Revision >= checked.revision
	if stamped {
		if h.skips, err = s.skipsOf(ctx, &h); err != nil {
			return h, false, err
		}
	}
	needsCommand := !stamped || seen.IsLost(&h.Head, h.skips)
	if !needsCommand && witnessed.allows(over) {
		s.seen.note(h.Revision, version)
		return h, true, nil
	}
	select {
	case s.stamping <- struct{}{}:
		defer func() { <-s.stamping }()
	case <-ctx.Done():
		return h, false, ctx.Err()
	}
	if needsCommand && s.stamped.Load() == checked {
		_, err = s.send(ctx, &core.Command{Kind: core.Nothing})
	}
	if err == nil && !witnessed.allows(over) && s.witness.get() == witnessed {
		err = s.checkWitness(ctx, witnessed)
	}
	return h, false, err
}

// sendOnce is one step of [space.send].
func (s *space) sendOnce(ctx context.Context, c *core.Command) (core.Outcome, error) {
	if err := c.Validate(); err != nil {
		return core.Outcome{}, toEtcd(err)
	}
	c.Seen = s.seen.get()
	formation, added := s.route().Formation, s.addedBytes(c)
	encoded := c.Encode()
	response, err := s.do(ctx, write.Etcd(s.headKey, encoded, added), len(encoded))
	if c.Kind != core.Nothing {
		s.checkQuotas(ctx, added > 0)
	}
	if err != nil {
		return core.Outcome{}, toEtcd(err)
	}
	out, err := core.DecodeOutcome(response.GetGeneric().GetText())
	switch {
	case err != nil:
		return out, toEtcd(err)
	case out.Refusal != 0:
		return out, toEtcd(out.Refusal)
	}
	s.seen.note(out.Revision, response.GetGeneric().GetVersion())
	if checked := s.stamped.Load(); checked == nil || checked.Formation != formation || c.Kind == core.Nothing || c.Kind == core.Jump {
		s.stamped.Store(&stampCheck{formation, out.Revision})
	}
	return out, nil
}
