package keycount

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/etcd"
)

// etcdEntry is the latest read of an etcd's head. It is zero before the first.
type etcdEntry struct {
	readAt time.Time
	head   etcd.Head
	lost   bool
	leases uint64

	// mark is an earlier head, read at markedAt. The lag ends once trimming has done what was due then.
	mark     etcd.Head
	markedAt time.Time
	lag      time.Duration
}

// Etcd reads the state of an etcd, or else returns that of [Counter.LastEtcd]. The leases are those of the latest
// [Counter.Size]. It checks no permissions.
func (c *Counter) Etcd(ctx context.Context, n *pdpb.Namespace) *pdpb.EtcdState {
	if !access.ServesEtcd(n) {
		return nil
	}
	c.readHeads(guard.Trusted(ctx), []*pdpb.Namespace{n})
	return c.LastEtcd(n.Id)
}

// LastEtcd returns the last known state of the etcd in the namespace with the given ID, or nil.
func (c *Counter) LastEtcd(id uint64) *pdpb.EtcdState {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries[id] == nil || c.entries[id].etcd.readAt.IsZero() {
		return nil
	}
	e := &c.entries[id].etcd
	return &pdpb.EtcdState{
		ReadMsAgo: uint64(time.Since(e.readAt).Milliseconds()), HeadLost: e.lost, Revision: e.head.Revision, CompactedRevision: e.head.Floor,
		HistoryMs: e.head.HistoryMs, Jumps: e.head.Jumps, Leases: e.leases, TrimLagMs: uint64(e.lag.Milliseconds()),
	}
}

// refreshEtcds sends one request to each shard that has any of the etcds.
func (c *Counter) refreshEtcds(records []*pdpb.Namespace) {
	table, byShard := c.config.Routes.Table(), map[ident.ShardID][]*pdpb.Namespace{}
	for _, n := range records {
		shard := table.Find(headKey(n)).Shard
		byShard[shard] = append(byShard[shard], n)
	}
	var reads errgroup.Group
	reads.SetLimit(maxHeadReads)
	for _, all := range byShard {
		for some := range slices.Chunk(all, headsPerRead) {
			reads.Go(func() error {
				c.readHeads(c.ctx, some)
				return nil
			})
		}
	}
	_ = reads.Wait()
}

func headKey(n *pdpb.Namespace) []byte { return etcd.Prefix(keyspace.EtcdPrefix(n.Name)).Head() }

// readHeads reads the heads of some etcds in one shard. The read is unconfirmed, so it wakes no quiesced shard. A deposed
// leader may lack a new head, so only a confirmed read shows that one is missing.
func (c *Counter) readHeads(ctx context.Context, records []*pdpb.Namespace) {
	ctx, cancel := context.WithTimeout(ctx, headTimeout)
	defer cancel()
	keys := make([][]byte, len(records))
	for i, n := range records {
		keys[i] = headKey(n)
	}
	began := time.Now()
	heads, err := c.config.Fetch(ctx, &kvpb.FetchRequest{Keys: keys, Unconfirmed: true})
	if slices.ContainsFunc(heads, func(r *kvpb.GetResponse) bool { return !r.Found }) {
		heads, err = c.config.Fetch(ctx, &kvpb.FetchRequest{Keys: keys})
	}
	if err != nil || len(heads) != len(records) {
		c.config.Log.Debug("cannot read the state of an etcd; the last one stays", "namespace", records[0].Name, "cause", err)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, n := range records {
		if e := c.entryOf(n.Id); !began.Before(e.etcd.readAt) {
			e.etcd.note(heads[i].Value, e.size.Other.Expiring, began)
		}
	}
}

// note takes the value of a head, and the number of records with an expiry. Those are the timers: one for each lease,
// and at times one for the history.
//
// The lag grows only while clients write. An idle etcd does not grow, and after a restore it trims nothing until its first call.
func (e *etcdEntry) note(value []byte, timers uint64, now time.Time) {
	head, err := etcd.DecodeHead(value)
	if err != nil {
		*e = etcdEntry{readAt: now, lost: true}
		return
	}
	switch {
	case !e.owesWork(&head):
		e.mark, e.markedAt, e.lag = head, now, 0
	case head.Revision > e.head.Revision:
		e.lag += now.Sub(e.readAt)
	}
	e.readAt, e.head, e.lost, e.leases = now, head, false, timers
	if head.TimerMs != 0 && timers > 0 {
		e.leases--
	}
}

// owesWork reports whether trimming has yet to reach the floor of the mark, or to take a step that was due by then.
func (e *etcdEntry) owesWork(head *etcd.Head) bool {
	if e.markedAt.IsZero() || head.Era != e.mark.Era {
		return false
	}
	return head.Trimmed.Revision < e.mark.Floor || (head.TimerMs != 0 && int64(head.TimerMs) < e.markedAt.UnixMilli())
}
