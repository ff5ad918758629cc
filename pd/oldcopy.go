package pd

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// This file detects that etcd has been restored from old data (R70). It compares etcd with each store's backup copy
// of etcd's records. If a check fails, the store is refused, but keeps running and tries again.
//
// These checks must run before the checks of a store's identity. An outdated etcd could fail those too, which would
// make a healthy store exit.

// checkRegistration runs before a store registers. It refuses the store if its copy of etcd's records is newer than
// etcd, or if the same store may still be running at another address.
func (t *term) checkRegistration(caller *pdpb.RegisterRequest) (err error) {
	if !t.copies.covers(caller.Store, caller.Copy) {
		return t.refuseNewerRecords(caller)
	}
	if record := t.recordOf(caller); t.relocation.Doubts(record) {
		return t.checkRelocation(caller, record)
	}
	t.withView(func(v *cluster.View) { err = v.CheckMove(caller, time.Now()) })
	return err
}

// checkHeartbeat refuses a new heartbeat stream if the store shows that etcd has lost changes. There are two signs of
// this:
//
//   - The store's copy of etcd's records is newer than etcd.
//   - etcd does not know the store's current boot, although a store registers each boot before it sends heartbeats.
//     This works even for a store that keeps no copy.
func (t *term) checkHeartbeat(caller *pdpb.RegisterRequest) error {
	if caller.GetCluster() == 0 {
		return nil // Skip the checks. View.Connect will refuse this store, because it has no cluster ID.
	}
	record := t.recordOf(caller)
	unknownBoot := record.GetBoot() < caller.Boot && record.GetState() != metapb.StoreState_STORE_STATE_REMOVED
	if unknownBoot || !t.copies.covers(caller.Store, caller.Copy) {
		return t.refuseNewerRecords(caller)
	}
	return t.checkRelocation(caller, record)
}

func (t *term) recordOf(caller *pdpb.RegisterRequest) (record *metapb.Store) {
	t.withView(func(v *cluster.View) { record = v.RecordOf(caller) })
	return record
}

// refuseNewerRecords refuses a store whose backup copy of etcd's records has changes that etcd lacks. Either etcd is
// outdated, or the store belongs to a clone of this cluster.
//
// The driver blames etcd, marks it as outdated and steps down if all of these hold:
//   - The driver has been serving for less than servingAfter.
//   - The store has not been removed from the cluster.
//   - The store runs at its recorded address, or that address is in doubt because the drivers have moved.
func (t *term) refuseNewerRecords(caller *pdpb.RegisterRequest) (err error) {
	record, vouched := t.recordOf(caller), t.copies.vouched.Load()
	isOwn := record.GetState() != metapb.StoreState_STORE_STATE_REMOVED && (record.GetAddr() == caller.Addr || t.relocation.Doubts(record))
	serving := vouched != nil && time.Since(*vouched) >= servingAfter
	if serving || !isOwn {
		t.withView(func(v *cluster.View) { err = v.RefuseUnknownRecords(caller, time.Now()) })
		return err
	}
	// The store has newer records than etcd. Mark etcd as outdated and step down. The next leader finds the mark.
	//
	// The records may instead come from a new leader that has replaced this driver. That is harmless, because this
	// driver then cannot write the mark.
	err = errors.Join(errors.New("a store has newer records than this placement driver"), t.metaTerm.MarkOutdated(t.ctx))
	t.end(err)
	return err
}

// The driver saves in etcd how far each store has synced its data to disk. This reveals a store that restarts on an
// old copy of its data (R1). storedSynced holds the values that were last saved, and the time when they were saved.
type storedSynced struct {
	all []meta.Synced
	at  time.Time
}

// loadSynced reads from etcd the RocksDB sequence number that each store has synced to disk. It must run after
// loadRecords, which adds the stores to the view.
func (c *coordinator) loadSynced(ctx context.Context) (err error) {
	c.synced.all, err = c.metaTerm.ReadSynced(ctx)
	c.withView(func(v *cluster.View) {
		for _, s := range c.synced.all {
			v.RestoreSynced(cluster.Synced(s))
		}
	})
	return err
}

// storeSynced writes to etcd the RocksDB sequence number that each store has synced to disk. It writes at most once
// per witnessInterval, and only if a number has changed.
func (c *coordinator) storeSynced(ctx context.Context, now time.Time) error {
	if now.Sub(c.synced.at) < witnessInterval {
		return nil
	}
	var all []meta.Synced
	c.withView(func(v *cluster.View) {
		for _, s := range v.Synced() {
			all = append(all, meta.Synced(s))
		}
	})
	if slices.Equal(all, c.synced.all) {
		return nil
	}
	if err := c.metaTerm.WriteSynced(ctx, all); err != nil {
		return err
	}
	c.synced = storedSynced{all, now}
	return nil
}
