package cluster

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Instructions lists the store's pending instructions. They follow from the records in etcd, and from the store's
// reports to this leader. The list is empty until the store has sent a full report. An instruction is repeated until
// a report shows it as done.
func (v *View) Instructions(to Session) []*pdpb.Order {
	s := v.stores[to.store]
	if s.session != to.number || !s.hasFullReport {
		return nil
	}
	var instructions []*pdpb.Order
	for _, sh := range v.shardsOf(s) {
		instr, decided := roomMaker{v, sh, s.lastReport}.instruction(s)
		if !decided {
			instr = cmp.Or(v.rescue(sh, s), sh.instruction(s), v.admission(sh, s), v.splitInstruction(sh, s))
		}
		if instr != nil {
			instructions = append(instructions, instr)
		}
	}
	instructions = append(instructions, v.discards(s)...)
	for _, instr := range s.scheduled {
		// Skip the instruction if the shard has been recovered or split since a scheduler issued it.
		sh := v.shards[ident.ShardID(instr.Shard.Id)]
		if sh == nil || sh.record.Generation != instr.Shard.Generation {
			continue
		}
		// A seal names no replica, so a repeated one would hit the new ID. Decide again from the newest reports.
		if instr.GetSeal() != nil {
			instr = v.renewal(sh, s)
		}
		if instr != nil {
			instructions = append(instructions, instr)
		}
	}
	return instructions[:min(maxInstructions, len(instructions))]
}

// NeedsCoordinator is called after a store's report. It returns true if the creation, recovery or split of a shard
// can now take its next step. The caller then wakes the coordinator, the goroutine that takes such steps.
func (v *View) NeedsCoordinator(from Session, now time.Time) bool {
	if !v.bootstrapped {
		return true // with this store, there may be enough stores to create the initial shards
	}
	for _, sh := range v.shardsOf(v.stores[from.store]) {
		if v.isDue(sh, now) || v.resolve(sh, now) != nil {
			return true
		}
	}
	return len(v.SplitSteps(now)) > 0
}

// shardsOf returns the shards that etcd assigns to the store, or of which the store has a replica. They are ordered
// by ID. The driver checks only these shards when it answers the store's report, so the cost does not grow with the
// cluster.
func (v *View) shardsOf(s *store) []*shard {
	all := make([]*shard, 0, len(s.replicas)+len(s.hosts))
	for _, sh := range s.hosts {
		all = append(all, sh)
	}
	for id := range s.replicas {
		if sh := v.shards[id]; sh != nil && s.hosts[id] == nil {
			all = append(all, sh)
		}
	}
	slices.SortFunc(all, func(a, b *shard) int { return cmp.Compare(a.id(), b.id()) })
	return all
}

// SetInstructions replaces the instructions that come from the schedulers. The instructions that follow from the
// shards' records are not affected.
func (v *View) SetInstructions(instructions map[ident.StoreID][]*pdpb.Order) {
	for id, s := range v.stores {
		s.scheduled = instructions[id]
	}
}

func (sh *shard) instruction(s *store) *pdpb.Order {
	r := s.replicas[sh.id()]
	switch {
	case sh.ahead():
		return nil // etcd's record of the shard is outdated, which an administrator must fix
	case sh.sealing():
		return sh.sealInstruction(s, r)
	case sh.mayAct(r):
		return &pdpb.Order{Shard: sh.record, Step: &pdpb.Order_Unseal{Unseal: &pdpb.Unseal{Attempt: sh.record.GetSeal().GetAttempt()}}}
	case sh.record.Generation == 0 && sh.mayHost(s.id()) && sh.reservedID(s) == 0:
		return &pdpb.Order{Shard: sh.record, Step: &pdpb.Order_Reserve{Reserve: &pdpb.Reserve{}}}
	case sh.record.Generation > 0 && sh.begins(s.id()) && sh.mayHost(s.id()) && r != nil && !sh.entered(r):
		return &pdpb.Order{Shard: sh.record, Step: &pdpb.Order_Form{Form: &pdpb.Form{}}}
	}
	return sh.moveInstruction(s, r)
}

// sealInstruction returns the instruction that makes a store seal the shard, whatever state its replica has. It
// returns nil if the shard's record does not list the store, or if the replica is sealed already.
func (sh *shard) sealInstruction(s *store, r *pdpb.ReplicaReport) *pdpb.Order {
	if !sh.mayHost(s.id()) || sh.isSealed(r) {
		return nil
	}
	return &pdpb.Order{Shard: sh.record, Step: &pdpb.Order_Seal{
		Seal: &pdpb.Seal{Generation: sh.record.Generation, Attempt: sh.record.Seal.Attempt},
	}}
}

// Due lists the shards whose first generation can begin, because all their stores have reserved replica IDs.
func (v *View) Due(now time.Time) []*metapb.Shard {
	var due []*metapb.Shard
	for _, sh := range v.sortedShards() {
		if v.isDue(sh, now) {
			due = append(due, sh.record)
		}
	}
	return due
}

func (v *View) isDue(sh *shard, now time.Time) bool {
	return sh.record.Generation == 0 && !sh.ahead() && v.formation(sh, now) != nil
}

// Formation returns the members and the initial state of a shard's first generation, or nil if that generation cannot
// begin yet. The members start empty, with the replica IDs that their stores have reserved.
func (v *View) Formation(id ident.ShardID, now time.Time) *metapb.Formation {
	return v.formation(v.shards[id], now)
}

// formation chooses the members of a shard's first generation. It leaves out stores that are down or removed: they
// hold no data yet, and the repair scheduler replaces them. If most stores are down, the shard waits, because the
// first writes would have too few copies.
func (v *View) formation(sh *shard, now time.Time) *metapb.Formation {
	f := &metapb.Formation{Generation: 1}
	v.startEmpty(f, now)
	down := 0
	for _, id := range sh.record.Stores {
		s := v.stores[ident.StoreID(id)]
		if s != nil && v.gone(s, now) {
			if v.state(s, now) == metapb.StoreState_STORE_STATE_DOWN {
				down++
			}
			continue
		}
		if s == nil || sh.reservedID(s) == 0 {
			return nil
		}
		f.Members = append(f.Members, &metapb.Peer{
			Id:    uint64(sh.reservedID(s)),
			Store: id,
			Role:  metapb.PeerRole_PEER_ROLE_VOTER,
		})
	}
	if len(f.Members) <= down {
		return nil
	}
	return f
}

// gone reports whether a store is down or removed, so that shards no longer wait for it.
func (v *View) gone(s *store, now time.Time) bool {
	state := v.state(s, now)
	return state == metapb.StoreState_STORE_STATE_DOWN || state == metapb.StoreState_STORE_STATE_REMOVED
}

// reservedID returns the replica ID that the given store has reserved for this shard, which has not started yet. It
// returns zero if the store has reported no valid ID. An ID is invalid if it names another store or a future boot.
func (sh *shard) reservedID(s *store) ident.PeerID {
	r := s.replicas[sh.id()]
	if !s.hasFullReport || r == nil || r.State != pdpb.ReplicaState_REPLICA_STATE_RESERVED {
		return 0
	}
	if name := ident.PeerID(r.Peer); name.Store() == s.id() && uint64(name.Boot()) <= s.record.Boot {
		return name
	}
	return 0
}

// entered reports whether a replica has started in the generation that the shard's record names, even if the replica
// can no longer run.
func (sh *shard) entered(r *pdpb.ReplicaReport) bool {
	return r != nil && r.State != pdpb.ReplicaState_REPLICA_STATE_RESERVED && r.State != pdpb.ReplicaState_REPLICA_STATE_SEALED &&
		r.GetEpoch().GetGeneration() >= sh.record.Generation
}

func (sh *shard) mayHost(id ident.StoreID) bool {
	for _, s := range sh.record.Stores {
		if ident.StoreID(s) == id {
			return true
		}
	}
	return false
}

func (sh *shard) isMember(id ident.StoreID) bool {
	for _, m := range sh.record.GetFormation().GetMembers() {
		if ident.StoreID(m.Store) == id {
			return true
		}
	}
	return false
}

// begins reports whether a store takes part in starting the shard's current generation, as recorded in etcd. That is
// true of the generation's first members, and of the store that supplies their data.
func (sh *shard) begins(id ident.StoreID) bool {
	return sh.isMember(id) || (sh.record.Generation > 1 && ident.StoreID(sh.record.GetFormation().GetSource()) == id)
}

// ahead reports whether the stores know of a generation or split of this shard that is missing from etcd. In that
// case etcd was restored from an old copy, and the driver must plan nothing for the shard.
func (sh *shard) ahead() bool {
	return sh.leaderView.leaderTerm.generation > sh.record.Generation || sh.endedUnrecorded()
}
