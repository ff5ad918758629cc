package store

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"github.com/miruvor/miruvor/internal/coverage"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// KeptCopies decides what happens to a replica's old data when the replica is removed or gets new data. The old data
// is deleted only if other replicas provably hold all its writes (R63). Otherwise it stays on disk as a kept copy.
// Nothing writes to a kept copy, and only an administrator reads or discards it (R65).
//
// A space leaves its replica only through KeptCopies.release. That method detaches the space and records it as kept
// in one atomic write. So a crash cannot leave a kept copy unrecorded.
//
// KeptCopies is safe for concurrent use.
type KeptCopies struct {
	store *Store

	mu      sync.Mutex
	records []*localpb.Kept // each record is immutable
}

// resume loads the list of kept copies at startup. If a copy's space no longer exists, resume removes the copy from
// the list. That happens after an interrupted Discard.
func (k *KeptCopies) resume() error {
	records, err := k.store.config.Local.Kept()
	if err != nil {
		return fmt.Errorf("read the list of kept copies: %w", err)
	}
	spaces := k.store.config.Engine.Spaces()
	for _, r := range records {
		if slices.Contains(spaces, engine.Space(r.Space)) {
			k.records = append(k.records, r)
			continue
		}
		k.store.log.Warn("a kept copy was deleted before this start", "copy", keptName(r))
		if err := k.deleteRecord(r); err != nil {
			return err
		}
	}
	return nil
}

// dropLeftovers runs at startup, and drops each space that belongs to no replica, split or kept copy. Such a space
// holds no needed data. The previous boot either had not finished filling it, or was about to drop it.
func (k *KeptCopies) dropLeftovers(rows []*localpb.Replica, ofSplits []engine.Space) error {
	for _, space := range k.store.config.Engine.Spaces() {
		if space == engine.Local || inCatalogue(rows, space) || slices.Contains(ofSplits, space) || k.holds(space) {
			continue
		}
		if err := k.store.config.Engine.DropSpace(space); err != nil {
			return fmt.Errorf("drop a space that no replica uses: %w", err)
		}
	}
	return nil
}

// release detaches a replica from its space. The caller passes a batch that deletes the store's record of the
// replica, or points that record at another space. release commits and syncs this batch.
//
// If other replicas provably hold every write in the old space, the space is dropped. Otherwise it becomes a kept
// copy. Reads in progress can finish in either case. release runs on the shard's applier.
func (k *KeptCopies) release(b engine.Batch, id ident.ShardID, others coverage.Others) error {
	e, local := k.store.config.Engine, k.store.config.Local
	row, err := local.Replica(id)
	if err != nil {
		return err
	}
	if row.Space == 0 {
		return e.Commit(b, true)
	}
	former, err := local.DescribeCopy(row)
	if err != nil {
		return err
	}
	if verdict := coverage.Judge(former.State, others); !verdict.Covered {
		return k.keep(b, former, verdict.Reason)
	}
	if err := e.Commit(b, true); err != nil {
		return err
	}
	return e.DropSpace(former.Space)
}

func (k *KeptCopies) keep(b engine.Batch, c localspace.Copy, reason string) error {
	r := &localpb.Kept{
		Space: uint32(c.Space), State: c.State, Reason: reason,
		SinceMs: int64(k.store.config.Raft.Clock()), Bytes: c.Bytes,
	}
	localspace.PutKept(b, r)
	if err := k.store.config.Engine.Commit(b, true); err != nil {
		return err
	}
	k.store.log.Error("keeping a copy that may hold writes which its shard lacks; see miructl kept ls",
		"shard", c.State.Shard, "copy", keptName(r), "cause", reason)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.records = append(k.records, r)
	return nil
}

func keptName(r *localpb.Kept) string {
	return localspace.KeptName(r.State.GetShard(), engine.Space(r.Space))
}

func (k *KeptCopies) holds(space engine.Space) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.ContainsFunc(k.records, func(r *localpb.Kept) bool { return engine.Space(r.Space) == space })
}

// List describes the data that the store has preserved from former replicas, sorted by shard.
func (k *KeptCopies) List() (all []*pdpb.KeptCopy) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, r := range k.records {
		all = append(all, &pdpb.KeptCopy{
			Name: keptName(r), Shards: []uint64{r.State.GetShard()}, Reason: r.Reason, Bytes: r.Bytes, SinceMs: r.SinceMs,
		})
	}
	slices.SortStableFunc(all, func(a, b *pdpb.KeptCopy) int { return cmp.Compare(a.Shards[0], b.Shards[0]) })
	return all
}

// Read calls the callback with a view of the named kept copy.
func (k *KeptCopies) Read(name string, read func([]engine.View) error) error {
	k.mu.Lock()
	r := k.find(name)
	k.mu.Unlock()
	if r == nil {
		return fmt.Errorf("there is no kept copy %q", name)
	}
	view, err := k.store.config.Engine.View(engine.Space(r.Space))
	if err != nil {
		return err
	}
	defer view.Release()
	return read([]engine.View{view})
}

// Discard permanently deletes the named kept copy, if it still exists. It is called only on an administrator's command.
func (k *KeptCopies) Discard(name string) error {
	k.mu.Lock()
	r := k.find(name)
	k.records = slices.DeleteFunc(k.records, func(each *localpb.Kept) bool { return each == r })
	k.mu.Unlock()
	if r == nil {
		return nil
	}
	err := k.store.config.Engine.DropSpace(engine.Space(r.Space))
	if err == nil {
		err = k.deleteRecord(r)
	}
	if err != nil {
		k.store.fault("discard a kept copy", err)
	}
	return err
}

// find returns the record of the named kept copy, or nil. The caller holds k.mu.
func (k *KeptCopies) find(name string) *localpb.Kept {
	for _, r := range k.records {
		if keptName(r) == name {
			return r
		}
	}
	return nil
}

func (k *KeptCopies) deleteRecord(r *localpb.Kept) error {
	b := k.store.config.Engine.NewBatch()
	defer b.Release()
	localspace.DropKept(b, engine.Space(r.Space))
	return k.store.config.Engine.Commit(b, true)
}
