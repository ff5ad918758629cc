package localspace

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// Replicas reads the catalogue, which has one row for each replica of the store, in the order of shard IDs.
func (l *Records) Replicas() ([]*localpb.Replica, error) {
	var rows []*localpb.Replica
	err := l.each(replicaPrefix, func(number uint64, value []byte) error {
		row := &localpb.Replica{}
		rows = append(rows, row)
		if err := parse(value, row); err != nil {
			return err
		}
		if row.GetShard().GetId() != number || number == 0 {
			return fmt.Errorf("its key is for shard %d, but its value is for shard %d", number, row.GetShard().GetId())
		}
		return nil
	})
	return rows, err
}

// Replica reads one row of the catalogue. The row is empty if the store has no replica of the shard.
func (l *Records) Replica(shard ident.ShardID) (*localpb.Replica, error) {
	row := &localpb.Replica{}
	_, err := l.read(numberedKey(replicaPrefix, uint64(shard)), row)
	return row, err
}

// PutReplica writes a replica's row of the catalogue.
func PutReplica(b engine.Batch, row *localpb.Replica) {
	row.Format = Format
	put(b, numberedKey(replicaPrefix, row.Shard.Id), row)
}

// DropReplica deletes a replica's catalogue row and the records that belong to it.
func DropReplica(b engine.Batch, shard ident.ShardID) {
	for _, prefix := range []string{replicaPrefix, votePrefix, tailPrefix, acknowledgedPrefix} {
		b.Delete(engine.Local, numberedKey(prefix, uint64(shard)))
	}
}

// PutVote writes the newest vote of a shard's replica.
func PutVote(b engine.Batch, shard ident.ShardID, v *localpb.Vote) {
	v.Format = Format
	put(b, numberedKey(votePrefix, uint64(shard)), v)
}

// Votes reads the newest Raft vote of each of the store's replicas.
func (l *Records) Votes() (map[ident.ShardID]*localpb.Vote, error) {
	return byShard[localpb.Vote](l, votePrefix)
}

// PutDamage records that a shard's replica may have lost data, for example in a power failure.
func PutDamage(b engine.Batch, shard ident.ShardID, d *localpb.Damage) {
	d.Format = Format
	put(b, numberedKey(damagePrefix, uint64(shard)), d)
}

// DropDamage deletes a shard's damage record.
func DropDamage(b engine.Batch, shard ident.ShardID) {
	b.Delete(engine.Local, numberedKey(damagePrefix, uint64(shard)))
}

// Damages reads the records of the replicas that may have lost data.
func (l *Records) Damages() (map[ident.ShardID]*localpb.Damage, error) {
	return byShard[localpb.Damage](l, damagePrefix)
}

// PutTail saves the unapplied end of a replica's log at a clean stop.
func PutTail(b engine.Batch, shard ident.ShardID, t *localpb.Tail) {
	t.Format = Format
	put(b, numberedKey(tailPrefix, uint64(shard)), t)
}

// Tails reads the log tails that a clean stop saved.
func (l *Records) Tails() (map[ident.ShardID]*localpb.Tail, error) {
	return byShard[localpb.Tail](l, tailPrefix)
}

// DropTails deletes the log tails that a clean stop saved. A tail must be used only once.
func (l *Records) DropTails(b engine.Batch) error {
	return l.each(tailPrefix, func(number uint64, _ []byte) error {
		b.Delete(engine.Local, numberedKey(tailPrefix, number))
		return nil
	})
}

// PutSuspension records that a shard's copy must not serve.
func PutSuspension(b engine.Batch, shard ident.ShardID, s *localpb.Suspension) {
	s.Format = Format
	put(b, numberedKey(suspensionPrefix, uint64(shard)), s)
}

// DropSuspension deletes a shard's suspension. Each batch that replaces or removes a copy must do so.
func DropSuspension(b engine.Batch, shard ident.ShardID) {
	b.Delete(engine.Local, numberedKey(suspensionPrefix, uint64(shard)))
}

// Suspensions reads the records of the suspended copies.
func (l *Records) Suspensions() (map[ident.ShardID]*localpb.Suspension, error) {
	return byShard[localpb.Suspension](l, suspensionPrefix)
}

// PutAcknowledged records the index up to which a shard's leader has synced. The leader may have acknowledged writes
// up to that index (R64).
func PutAcknowledged(b engine.Batch, shard ident.ShardID, a *localpb.Acknowledged) {
	a.Format = Format
	put(b, numberedKey(acknowledgedPrefix, uint64(shard)), a)
}
