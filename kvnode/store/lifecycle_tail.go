package store

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// logTail is the part of a sealed replica's log that follows its applied state. Followers learn of commits late (R42),
// so a tail can hold acknowledged writes. If the leader's disk is lost, it may be their only copy (R90).
//
//	writeSeal   saves the tail with the seal, and the store reports it
//	the driver  may choose its end as the base of a forced recovery
//	applyTail   applies it up to that base, like entries that were fetched from a journal
//
// A tail can also hold entries that were never committed. It is therefore applied only once a formation in etcd has
// made them a part of the shard's history. The saved tail outlasts restarts and canceled attempts, until the replica
// begins another generation. A logTail is immutable.
type logTail struct {
	after   raftlog.Position
	entries []*raftpb.Entry
}

func decodeTail(record *localpb.Tail) logTail {
	log := localspace.LogOf(record)
	return logTail{after: log.Base, entries: log.Entries}
}

func (t logTail) encode() *localpb.Tail {
	record := &localpb.Tail{AppliedIndex: t.after.Index, AppliedTerm: t.after.Term}
	for _, e := range t.entries {
		record.Entries = append(record.Entries, &localpb.Entry{Term: e.GetTerm(), Type: uint32(e.GetType()), Data: e.Data})
	}
	return record
}

// cut divides the entries behind a position. Both parts are empty if the log does not pass through it.
func (t logTail) cut(at raftlog.Position) (upTo, behind []*raftpb.Entry) {
	n := 1 + slices.IndexFunc(t.entries, func(e *raftpb.Entry) bool { return e.GetIndex() == at.Index && e.GetTerm() == at.Term })
	if n == 0 && at != t.after {
		return nil, nil
	}
	return t.entries[:n], t.entries[n:]
}

// report lists the last entry of each term.
func (t logTail) report() (ends []*pdpb.LogPosition) {
	for i, e := range t.entries {
		if i+1 == len(t.entries) || t.entries[i+1].GetTerm() != e.GetTerm() {
			ends = append(ends, &pdpb.LogPosition{Index: e.GetIndex(), Term: e.GetTerm()})
		}
	}
	return ends
}

// setTail keeps the entries of t that a recovery can apply to the replica's state, up to maxTailBytes. A state that
// may have lost synced data takes none (R20).
//
// The entries stop before the end of a split. The recovery cancels the split (S18), and the leader may have told the
// clients of later entries that these had no effect (S12).
func (d *sealedReplica) setTail(t logTail) {
	d.tail = logTail{after: d.state.Applied}
	if d.conf.End != nil || d.damage.GetSuspect() != "" {
		return
	}
	_, entries := t.cut(d.state.Applied)
	bytes := 0
	for _, e := range entries {
		bytes += len(e.Data)
		if bytes > maxTailBytes || ident.GenerationOf(e.GetTerm()) != d.state.Generation || endsShard(e) {
			return
		}
		d.tail.entries = append(d.tail.entries, e)
	}
}

func endsShard(e *raftpb.Entry) bool {
	if !fsm.IsBoundary(e) {
		return false
	}
	var c command.Command
	_, commands, err := command.Decode(e.Data)
	return err == nil && commands.Next(&c) && c.Kind == command.EndShard
}

// loadTail gives a replica the tail that an earlier seal has saved.
func (s *Store) loadTail(d *sealedReplica) error {
	record, err := s.config.Local.SealedTail(d.shard())
	if err == nil {
		d.setTail(decodeTail(record))
	}
	return err
}

// applyTail begins to apply a sealed replica's tail if that leads to the base of the promised generation, and reports
// whether it does. The caller holds s.mu.
func (s *Store) applyTail(l *lifecycle, promised *metapb.Shard) bool {
	d := l.sealed
	entries, _ := d.tail.cut(basePosition(promised.Formation))
	if len(entries) == 0 || l.incoming != nil {
		return false
	}
	s.become(l, phaseSealing)
	s.workerOf(l.shard).applier.jobs.post(job{task: &excerptApply{
		request: newSnapshotRequest(d, promised), source: ident.PeerID(d.row.Peer), next: *d,
		excerpt: fsm.Excerpt{After: d.state.Applied, Time: d.state.Time, Entries: entries},
	}})
	return true
}
