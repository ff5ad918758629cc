package meta

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// RecordSet is an immutable view of all the driver's records in etcd at one moment. The driver uses it to update each
// store's backup copy of these records (R51). An update needs no list of deletions, because records are never
// deleted.
type RecordSet struct {
	term, nonce, base uint64
	// revision is the etcd revision of the most recently changed record.
	revision int64
	// records is ordered by revision, so that an update for each store need not visit the unchanged ones.
	records []*mvccpb.KeyValue
}

// Version returns a number that grows with each change of a record. It keeps growing when the leader changes, and
// when etcd is rebuilt from the stores' copies.
func (s *RecordSet) Version() uint64 { return s.base + uint64(s.revision) }

// Since returns the records that have changed after the given version, or all records for version zero. The driver
// sends the result to a store, to update the store's copy of etcd's records. A nonzero version must come from a
// RecordSet of the same Term.
func (s *RecordSet) Since(version uint64) *pdpb.RecordsCopy {
	update := &pdpb.RecordsCopy{Term: s.term, TermNonce: s.nonce, Version: s.Version(), Since: version, Records: map[string][]byte{}}
	for _, kv := range slices.Backward(s.records) {
		if s.base+uint64(kv.ModRevision) <= version {
			break
		}
		update.Records[string(kv.Key)] = kv.Value
	}
	return update
}

// The driver sends copies of etcd's records to the stores in heartbeat responses. recordSetCache keeps the latest
// RecordSet, so that a heartbeat need not read etcd.
type recordSetCache struct {
	// The counter "changes" is incremented to invalidate the cached record set. That happens after each write of a
	// record in the record set. It also happens after Term.Read, which may have seen a timed-out write that took effect
	// late.
	changes atomic.Uint64

	// lock guards the fields below. It is held while a new record set is read from etcd, because other callers must
	// wait for that record set anyway. It is a channel, which lets a waiter give up.
	lock   chan struct{}
	latest *RecordSet
	// covers is the value that the "changes" counter had before "latest" was read. If the counter is higher now,
	// "latest" may be stale.
	covers uint64
}

// RecordSet returns the current etcd records, for the stores to keep as a backup. The result may come from a cache.
// Even so, it includes everything that t has written, and everything that t.Read has returned.
func (t *Term) RecordSet(ctx context.Context) (*RecordSet, error) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	c := &t.recordSets
	needed := c.changes.Load()
	select {
	case c.lock <- struct{}{}:
		defer func() { <-c.lock }()
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for the records from etcd: %w", ctx.Err())
	}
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

// readChanges returns an up-to-date RecordSet. It reads only what has changed since the previous
// record set, which may be nil.
//
// After the read, it confirms that this driver still leads. Without that check, stores could receive the next
// leader's writes labelled as this driver's. The next leader would know of no such writes by this driver, and
// conclude that etcd has lost data.
func (t *Term) readChanges(ctx context.Context, was *RecordSet) (*RecordSet, error) {
	next := &RecordSet{term: t.Number(), nonce: t.nonce, base: t.base}
	if was != nil {
		next.revision, next.records = was.revision, slices.Clone(was.records)
	}
	resp, err := t.etcd.Get(ctx, root, clientv3.WithPrefix(), clientv3.WithMinModRev(next.revision+1))
	if err != nil {
		return nil, fmt.Errorf("read the changed records from etcd: %w", err)
	}
	if err := t.Confirm(ctx); err != nil {
		return nil, err
	}
	changed := map[string]*mvccpb.KeyValue{}
	for _, kv := range resp.Kvs {
		if key := string(kv.Key); isRecord(key) {
			changed[key] = kv
			next.revision = max(next.revision, kv.ModRevision)
		}
	}
	next.records = slices.DeleteFunc(next.records, func(kv *mvccpb.KeyValue) bool { return changed[string(kv.Key)] != nil })
	byRevision := func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.ModRevision, b.ModRevision) }
	next.records = append(next.records, slices.SortedFunc(maps.Values(changed), byRevision)...)
	return next, nil
}

// isRecord reports whether an etcd key is copied to the stores, from which a lost etcd can be rebuilt. Most keys are.
// One exception is the progress of replica verification, which changes often and contains users' keys.
//
// Never delete a copied key. The version of the records is the highest revision of any such key, so a deletion could
// lower it. The next leader would then find etcd older than the stores' copies, and consider it outdated.
func isRecord(key string) bool {
	under := func(prefix string) bool { return strings.HasPrefix(key, prefix) }
	return under(root) && !under(electionPrefix) && !under(rebuildPrefix) && !under(verifyPrefix)
}

func changesRecord(write clientv3.Op) bool { return isRecord(string(write.KeyBytes())) }
