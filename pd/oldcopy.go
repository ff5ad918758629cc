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

// A store exits if the driver refuses it permanently, as it does for an old copy of a data directory. But it may
// be the driver whose records are old, so the driver first compares them with the store's copy of the records
// (R70). The errors of this file are not permanent: the store keeps running, and calls again.

// checkRegistration runs before a store registers. It refuses a store that has seen newer records than etcd has,
// or that may still run at another address.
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

// checkHeartbeat runs before a store's session opens. A store opens a session only after it has registered its boot.
// If etcd does not know that boot, etcd must therefore be outdated. This check works even if the store keeps no copy
// of the records.
func (t *term) checkHeartbeat(caller *pdpb.RegisterRequest) error {
	if caller.GetCluster() == 0 {
		return nil // the view refuses a store without a cluster ID later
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

// refuseNewerRecords handles a store that has seen records which etcd lacks. If the driver has only just
// started, and the caller is one of its recorded stores, the driver marks its own records as outdated and ends
// its term. Otherwise it only refuses the caller, which may belong to a clone.
func (t *term) refuseNewerRecords(caller *pdpb.RegisterRequest) (err error) {
	record, vouched := t.recordOf(caller), t.copies.vouched.Load()
	isOwn := record.GetState() != metapb.StoreState_STORE_STATE_REMOVED && (record.GetAddr() == caller.Addr || t.relocation.Doubts(record))
	serving := vouched != nil && time.Since(*vouched) >= servingAfter
	if serving || !isOwn {
		t.withView(func(v *cluster.View) { err = v.RefuseUnknownRecords(caller, time.Now()) })
		return err
	}
	// MarkOutdated fails if this driver has merely been deposed. If the call succeeds, the next leader finds the mark
	// in etcd.
	err = errors.Join(errors.New("a store has newer records than this placement driver"), t.metaTerm.MarkOutdated(t.ctx))
	t.end(err)
	return err
}

// storedSynced remembers what the driver last wrote to etcd about how far each store has synced, and when (R1).
type storedSynced struct {
	all []meta.Synced
	at  time.Time
}

// loadSynced reads from etcd how far each store has synced. It must run after loadRecords, which adds the stores
// to the view.
func (c *coordinator) loadSynced(ctx context.Context) (err error) {
	c.synced.all, err = c.metaTerm.ReadSynced(ctx)
	c.withView(func(v *cluster.View) {
		for _, s := range c.synced.all {
			v.RestoreSynced(cluster.Synced(s))
		}
	})
	return err
}

// storeSynced writes to etcd how far each store has synced, at most once per witnessInterval, and only if that
// has changed.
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
