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

// A store exits if its driver refuses it for good. But the driver's records may be the old ones, so it compares
// them with the store's copy first (R70). No error of this file is final: the store goes on, and calls again.

// checkRegistration precedes the registration of a boot.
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

// checkHeartbeat precedes a session. A store opens one only after it has registered, so a boot that the
// records lack shows their age even if the store describes no copy.
func (t *term) checkHeartbeat(caller *pdpb.RegisterRequest) error {
	if caller.GetCluster() == 0 {
		return nil // the view refuses it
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

// refuseNewerRecords handles a store that has seen records which etcd lacks. A driver that is starting gives
// way to one of its own stores, and marks its records as outdated. Any other caller may be the copy itself.
func (t *term) refuseNewerRecords(caller *pdpb.RegisterRequest) (err error) {
	record, vouched := t.recordOf(caller), t.copies.vouched.Load()
	isOwn := record.GetState() != metapb.StoreState_STORE_STATE_REMOVED && (record.GetAddr() == caller.Addr || t.relocation.Doubts(record))
	serving := vouched != nil && time.Since(*vouched) >= servingAfter
	if serving || !isOwn {
		t.withView(func(v *cluster.View) { err = v.RefuseUnknownRecords(caller, time.Now()) })
		return err
	}
	// The write fails if this driver is merely deposed. The next term begins with the mark.
	err = errors.Join(errors.New("a store has newer records than this placement driver"), t.metaTerm.MarkOutdated(t.ctx))
	t.end(err)
	return err
}

// storedSynced is the last write of what the stores have synced (R1).
type storedSynced struct {
	all []meta.Synced
	at  time.Time
}

// loadSynced follows loadRecords.
func (c *coordinator) loadSynced(ctx context.Context) (err error) {
	c.synced.all, err = c.metaTerm.ReadSynced(ctx)
	c.withView(func(v *cluster.View) {
		for _, s := range c.synced.all {
			v.RestoreSynced(cluster.Synced(s))
		}
	})
	return err
}

// storeSynced writes nothing while the cluster is idle.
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
