package localspace

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// Replicas reads the catalogue, sorted by shard ID.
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

// Replica reads the record that describes this store's replica of a shard. The record is empty if there is no such
// replica.
func (l *Records) Replica(shard ident.ShardID) (*localpb.Replica, error) {
	row := &localpb.Replica{}
	_, err := l.read(numberedKey(replicaPrefix, uint64(shard)), row)
	return row, err
}

// PutReplica adds a replica to the store's persisted list of replicas, or updates its record there.
func PutReplica(b engine.Batch, row *localpb.Replica) {
	row.Format = Format
	put(b, numberedKey(replicaPrefix, row.Shard.Id), row)
}

// DropReplica removes a replica from the store's persisted list of replicas. It also deletes the replica's vote,
// saved log entries and acknowledged index.
func DropReplica(b engine.Batch, shard ident.ShardID) {
	for _, prefix := range []string{replicaPrefix, votePrefix, tailPrefix, sealedTailPrefix, acknowledgedPrefix} {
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

// DropDamage deletes the record which says that a shard's replica may have lost data.
func DropDamage(b engine.Batch, shard ident.ShardID) {
	b.Delete(engine.Local, numberedKey(damagePrefix, uint64(shard)))
}

// Damages reads the records of the replicas that may have lost data.
func (l *Records) Damages() (map[ident.ShardID]*localpb.Damage, error) {
	return byShard[localpb.Damage](l, damagePrefix)
}

// PutTail saves the tail of a replica's Raft log, which is the entries that are not yet applied. The store calls it
// during a clean shutdown.
func PutTail(b engine.Batch, shard ident.ShardID, t *localpb.Tail) {
	t.Format = Format
	put(b, numberedKey(tailPrefix, uint64(shard)), t)
}

// Tails reads the unapplied Raft log entries that each replica saved at a clean stop.
func (l *Records) Tails() (map[ident.ShardID]*localpb.Tail, error) {
	return byShard[localpb.Tail](l, tailPrefix)
}

// LogOf returns the entries of a saved tail, and the position that they follow. A nil tail has none.
func LogOf(t *localpb.Tail) raftlog.Persisted {
	log := raftlog.Persisted{Base: raftlog.Position{Index: t.GetAppliedIndex(), Term: t.GetAppliedTerm()}}
	for i, e := range t.GetEntries() {
		entry := raftmsg.Entry{Index: log.Base.Index + 1 + uint64(i), Term: e.Term, Type: raftpb.EntryType(e.Type), Data: e.Data}
		log.Entries = append(log.Entries, entry.Raft())
	}
	return log
}

// DropTails deletes the unapplied Raft log entries that the replicas saved at a clean stop. The entries are valid
// only for the first start after that stop.
func (l *Records) DropTails(b engine.Batch) error {
	return l.each(tailPrefix, func(number uint64, _ []byte) error {
		b.Delete(engine.Local, numberedKey(tailPrefix, number))
		return nil
	})
}

// PutSealedTail saves the tail of a replica that is being sealed (R90).
func PutSealedTail(b engine.Batch, shard ident.ShardID, t *localpb.Tail) {
	t.Format = Format
	put(b, numberedKey(sealedTailPrefix, uint64(shard)), t)
}

// SealedTail reads what [PutSealedTail] has saved. The result is empty if there is no such record.
func (l *Records) SealedTail(shard ident.ShardID) (*localpb.Tail, error) {
	t := &localpb.Tail{}
	_, err := l.read(numberedKey(sealedTailPrefix, uint64(shard)), t)
	return t, err
}

// DropSealedTail deletes what [PutSealedTail] has saved.
func DropSealedTail(b engine.Batch, shard ident.ShardID) {
	b.Delete(engine.Local, numberedKey(sealedTailPrefix, uint64(shard)))
}

// PutSuspension records that this store's replica of a shard is suspended.
func PutSuspension(b engine.Batch, shard ident.ShardID, s *localpb.Suspension) {
	s.Format = Format
	put(b, numberedKey(suspensionPrefix, uint64(shard)), s)
}

// DropSuspension deletes the record that marks a shard's replica as suspended. Call it in every batch that replaces
// or removes the replica's data.
func DropSuspension(b engine.Batch, shard ident.ShardID) {
	b.Delete(engine.Local, numberedKey(suspensionPrefix, uint64(shard)))
}

// Suspensions reads which of the store's replicas are suspended.
func (l *Records) Suspensions() (map[ident.ShardID]*localpb.Suspension, error) {
	return byShard[localpb.Suspension](l, suspensionPrefix)
}

// PutAcknowledged records the log index up to which a shard's leaders may have answered clients (R64).
func PutAcknowledged(b engine.Batch, shard ident.ShardID, a *localpb.Acknowledged) {
	a.Format = Format
	put(b, numberedKey(acknowledgedPrefix, uint64(shard)), a)
}
