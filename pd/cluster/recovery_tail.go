package cluster

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// A replica's tail is the part of its log that it has not applied. A forced recovery lacks a store that may have
// acknowledged writes. A majority had those in its logs, so the recovery takes the best tail to its end (R90).
//
// That also commits entries which may never have had a majority, as the election of that replica would have done.
// Their clients were told that the outcome is unknown.

// withBestTail moves a base, the highest applied state, to the end of the best log that continues it. Logs rank as in
// an election. The members stay those of the applied state, because a change in the tail may remove the survivors.
func (v *View) withBestTail(applied sealReport, sealed []sealReport, now time.Time) sealReport {
	base := sealReport{applied.store, proto.CloneOf(applied.ReplicaReport)}
	for _, t := range sealed {
		if !t.continues(applied) || !v.connected(v.stores[t.store], now) {
			continue
		}
		end := t.Sealed.Tail[len(t.Sealed.Tail)-1]
		if cmp.Or(cmp.Compare(end.Term, base.Sealed.AppliedTerm), cmp.Compare(end.Index, base.Applied)) > 0 {
			base.store, base.Applied, base.Sealed.AppliedTerm = t.store, end.Index, end.Term
		}
	}
	return base
}

// continues reports whether t has a tail, and its log holds the last entry of the highest applied state. A later term
// does not prove that, because a deposed leader's log may lack committed entries of an earlier term.
func (t sealReport) continues(applied sealReport) bool {
	tail := t.Sealed.Tail
	i := slices.IndexFunc(tail, func(end *pdpb.LogPosition) bool { return end.Index >= applied.Applied })
	switch {
	case i < 0 || t.generation() != applied.generation():
		return false
	case t.Applied == applied.Applied:
		return t.Sealed.AppliedTerm == applied.Sealed.AppliedTerm
	}
	return tail[i].Term == applied.Sealed.AppliedTerm
}

// tailFailed reports whether the source of a forced recovery can no longer reach the base, for example because its
// tail has met damaged data. The shard then needs another recovery.
func (v *View) tailFailed(sh *shard) bool {
	f := sh.record.Formation
	source := v.stores[ident.StoreID(f.GetSource())]
	if f.GetLoss() == "" || source == nil {
		return false
	}
	r := source.replicas[sh.id()]
	return r.GetSealed() != nil && r.Applied > 0 && lastIndex(r) < f.BaseIndex
}

// lastIndex returns the index of the last entry that a running or sealed replica holds.
func lastIndex(r *pdpb.ReplicaReport) uint64 {
	if tail := r.GetSealed().GetTail(); len(tail) > 0 {
		return tail[len(tail)-1].Index
	}
	return max(r.Applied, r.LastIndex)
}
