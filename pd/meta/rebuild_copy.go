package meta

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// Snapshot holds all of etcd's records at one moment, and is the source of the copies that stores keep (R51). It is
// immutable. Records are never deleted, so an update of a copy only needs to list the changed records.
type Snapshot struct {
	term, nonce, base uint64
	// revision is the etcd revision at which any record last changed.
	revision int64
	records  map[string]*mvccpb.KeyValue
}

// Version grows with each change of a record, across terms and rebuilds.
func (s *Snapshot) Version() uint64 { return s.base + uint64(s.revision) }

// Since returns the update for a store whose copy of the records has the given version, which must come from this
// term. For version zero it returns all records.
func (s *Snapshot) Since(version uint64) *pdpb.RecordsCopy {
	update := &pdpb.RecordsCopy{Term: s.term, TermNonce: s.nonce, Version: s.Version(), Since: version, Records: map[string][]byte{}}
	for key, kv := range s.records {
		if s.base+uint64(kv.ModRevision) > version {
			update.Records[key] = kv.Value
		}
	}
	return update
}

// snapshotCache keeps the latest Snapshot, so that etcd need not be read for each heartbeat.
type snapshotCache struct {
	// changes counts the events that can make the cached snapshot stale. These are writes, and the reads that follow
	// a write with an unknown outcome.
	changes atomic.Uint64

	// mu is held during the read from etcd. That does no harm, because the blocked callers need the result of that
	// read.
	mu     sync.Mutex
	latest *Snapshot
	covers uint64 // covers is the value that the field changes had just before the cached snapshot was read.
}

// Snapshot returns all records. They are at least as new as any record that a method of this Term has returned
// before.
func (t *Term) Snapshot(ctx context.Context) (*Snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	c := &t.snapshots
	needed := c.changes.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.latest != nil && c.covers >= needed {
		return c.latest, nil
	}
	covers := c.changes.Load()
	next, err := t.readChanges(ctx, c.latest)
	if err != nil {
		return nil, err
	}
	c.latest, c.covers = next, covers
	return next, nil
}

// readChanges updates an earlier snapshot, which may be nil, with the records that have changed since, and returns
// the result. After the read it confirms that this driver still leads. Otherwise a copy labelled with this term could
// hold writes of the next term, and History.Covers would conclude that etcd has lost these writes.
func (t *Term) readChanges(ctx context.Context, was *Snapshot) (*Snapshot, error) {
	next := &Snapshot{term: t.Number(), nonce: t.nonce, base: t.base, records: map[string]*mvccpb.KeyValue{}}
	if was != nil {
		next.revision = was.revision
		maps.Copy(next.records, was.records)
	}
	resp, err := t.etcd.Get(ctx, root, clientv3.WithPrefix(), clientv3.WithMinModRev(next.revision+1))
	if err != nil {
		return nil, fmt.Errorf("read the changed records from etcd: %w", err)
	}
	if err := t.Confirm(ctx); err != nil {
		return nil, err
	}
	for _, kv := range resp.Kvs {
		if key := string(kv.Key); isRecord(key) {
			next.records[key] = kv
			next.revision = max(next.revision, kv.ModRevision)
		}
	}
	return next, nil
}

// isRecord reports whether a key describes the cluster, and so belongs in the copies that stores keep.
//
// A key that may be deleted must not be copied. The version of the records derives from their highest revision, so a
// deletion could lower it below the version of the copies. The next leader would then take etcd for outdated. The
// state of verifications is also left out because it changes often, and holds users' keys.
func isRecord(key string) bool {
	under := func(prefix string) bool { return strings.HasPrefix(key, prefix) }
	return under(root) && !under(electionPrefix) && !under(rebuildPrefix) && !under(verifyPrefix)
}

func changesRecord(write clientv3.Op) bool { return isRecord(string(write.KeyBytes())) }
