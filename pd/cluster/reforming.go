package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// choice holds a recovery's plan for the shard's next generation, or the reason why that generation cannot start yet.
type choice struct {
	formation *metapb.Formation
	why       string
	// automatic says that only time must pass until the generation starts.
	automatic bool
}

// sealReport is a store's report about a replica that it has sealed for a recovery.
type sealReport struct {
	store ident.StoreID
	*pdpb.ReplicaReport
}

// generation returns the generation of the sealed replica's data, or zero if the store has no data of the shard.
func (t sealReport) generation() uint32 { return t.GetEpoch().GetGeneration() }

func (t sealReport) compare(other sealReport) int {
	return cmp.Or(cmp.Compare(t.generation(), other.generation()), cmp.Compare(t.Applied, other.Applied),
		cmp.Compare(t.Sealed.AppliedTerm, other.Sealed.AppliedTerm))
}

// neededStores returns the stores of a shard that a recovery must consider. A replaced store is not among them,
// because it has stopped for good and the other stores were confirmed to hold its writes (R68).
func (v *View) neededStores(sh *shard) []ident.StoreID {
	return slices.DeleteFunc(storeIDs(sh.record.Stores), func(id ident.StoreID) bool { return v.stores[id].wasReplaced() })
}

// collect returns the reports of the stores that have sealed the shard in the current recovery attempt. It also lists
// the stores that have not. A seal holds until the attempt ends, so a store counts as sealed even if it later goes
// silent.
func (v *View) collect(sh *shard) (sealed []sealReport, missing []ident.StoreID) {
	for _, id := range v.neededStores(sh) {
		s := v.stores[id]
		if s != nil && s.hasFullReport && sh.isSealed(s.replicas[sh.id()]) {
			sealed = append(sealed, sealReport{s.id(), s.replicas[sh.id()]})
		} else {
			missing = append(missing, id)
		}
	}
	return sealed, missing
}

// choose plans the new generation for a recovery. That generation starts from the data of the most advanced sealed
// replica. No write that a client has seen may be lost, so one of these must hold:
//   - Its leaders waited for a majority's syncs, and enough intact stores have reported (recovery_majority.go).
//   - All stores that may have answered a client have reported (R20).
//   - Some stores are missing, but none of them has led since the base (R22).
func (v *View) choose(sh *shard, now time.Time) choice {
	sealed, missing := v.collect(sh)
	if sh.record.Seal.Recovery != nil {
		return v.chooseAccepted(sh, sealed, missing, now)
	}
	if len(sealed) == 0 {
		return choice{why: "waits until its stores have stopped"}
	}
	if base, found := sh.majorityBase(sh.intact(sealed)); found {
		return v.chooseByMajority(sh, base, sealed, missing, now)
	}
	base := slices.MaxFunc(sealed, sealReport.compare)
	if why := findInconsistency(sh, base, sealed); why != "" {
		return choice{why: why}
	}
	// Hold back the recovery if the shard's last leader was on a replaced store. The driver never replaces a store
	// while it leads. So the store was elected after its replacement, by peers that had not heard the news. It may
	// have writes that the others lack.
	//
	// Skip this check after a power failure, because the stores may have forgotten who led last.
	if last := ident.PeerID(base.Sealed.EpochLeader).Store(); v.stores[last].wasReplaced() && sh.mayHost(last) && powerLoss(sealed) == "" {
		return choice{why: fmt.Sprintf("store %v has led after its replacement, and may have acknowledged writes that no other store has applied", last)}
	}
	if len(missing) > 0 {
		if why := v.uncovered(sh, base, sealed, now); why != "" {
			return choice{why: fmt.Sprintf("%s not reported, and recovery must wait: %s", phrase.StoresHave(missing), why)}
		}
	}
	f, why := v.formAt(sh, base, sealed, nil, now)
	if f != nil {
		f.Loss = powerLoss(sealed)
		if f.Loss != "" {
			f.Loss += v.unsyncedSteps()
		}
	}
	return choice{formation: f, why: why}
}

// findInconsistency checks the reports of the sealed replicas for lost or contradictory data. It describes the first
// problem, or returns "" if a recovery can trust the reports.
func findInconsistency(sh *shard, base sealReport, sealed []sealReport) string {
	for _, t := range sealed {
		if loss := sh.lossOf(t, sealed); loss != "" {
			return loss
		}
	}
	for _, t := range sealed {
		// Check that each replica's applied log can be a prefix of the log of "base", the most advanced replica. Logs
		// of different generations cannot be compared.
		if t.generation() != base.generation() {
			continue
		}
		if t.Sealed.AppliedTerm > base.Sealed.AppliedTerm || (t.Applied == base.Applied && t.Sealed.AppliedTerm != base.Sealed.AppliedTerm) {
			return fmt.Sprintf("stores %v and %v have applied different histories: %d of term %d, and %d of term %d",
				t.store, base.store, t.Applied, t.Sealed.AppliedTerm, base.Applied, base.Sealed.AppliedTerm)
		}
	}
	return ""
}

// lossOf describes the synced data that a sealed store has lost, or returns "".
func (sh *shard) lossOf(t sealReport, sealed []sealReport) string {
	switch {
	case t.Sealed.Suspect != "":
		return fmt.Sprintf("store %v has lost what was synced to its disk: %s", t.store, t.Sealed.Suspect)
	case t.generation() == 0 && !sh.hasMember(t.Peer) && named(t.store, sealed):
		return fmt.Sprintf("store %v has lost its state", t.store)
	}
	return ""
}

// uncovered says why a recovery must wait for the missing stores, or returns "" if it can go on. It must wait if a
// client may have seen a write that only a missing store has (R22).
//
// Only the leader of a Raft term can have such a write. Let T be the last term applied by "base", the most advanced
// sealed replica. The recovery can go on if all terms are safe:
//
//   - Terms before T are safe, because "base" has all their writes.
//   - Term T is safe if its leader is on a sealed store.
//   - Later terms are safe if a majority is sealed and none of those stores has voted after T. No leader can then
//     have been elected.
func (v *View) uncovered(sh *shard, base sealReport, sealed []sealReport, now time.Time) string {
	if why := sh.moving(sealed); why != "" {
		return why
	}
	if 2*len(sealed) <= len(sh.record.Stores) {
		return fmt.Sprintf("only %d of its %d stores have reported", len(sealed), len(sh.record.Stores))
	}
	leader := ident.PeerID(base.Sealed.EpochLeader)
	switch {
	case leader == 0 || base.Sealed.EpochTerm != base.Sealed.AppliedTerm:
		return "no reporting store knows who led last"
	case !slices.ContainsFunc(sealed, func(t sealReport) bool { return t.store == leader.Store() }):
		return fmt.Sprintf("store %v led last, and may have acknowledged writes that no other store has applied", leader.Store())
	}
	for _, t := range sealed {
		switch {
		case t.Sealed.SomeVotesLost:
			return fmt.Sprintf("store %v lost its power, and perhaps the record of its last vote", t.store)
		case t.Sealed.MaxTerm > base.Sealed.AppliedTerm:
			return fmt.Sprintf("store %v has voted in a later term than any that the sealed stores have applied", t.store)
		}
	}
	if wait := v.timing.Grace - now.Sub(sh.lastSeal); wait > 0 {
		return fmt.Sprintf("the grace period after the last seal ends in %v", wait.Round(100*time.Millisecond))
	}
	return ""
}

// moving returns a reason to wait if the shard may have been sealed during a membership change, and otherwise "".
// During such a change, the unsealed stores might elect a leader even though they are a minority.
//
// To rule out a change, each sealed replica's Raft configuration must name exactly the stores in the shard's etcd
// record. Each of these stores must have a voter that is not being removed.
func (sh *shard) moving(sealed []sealReport) string {
	same := func(peers []*metapb.Peer) bool {
		var stores []uint64
		for _, p := range peers {
			stores = append(stores, p.Store)
		}
		slices.Sort(stores)
		return slices.Equal(slices.Compact(stores), slices.Sorted(slices.Values(sh.record.Stores)))
	}
	for _, t := range sealed {
		if t.generation() != sh.record.Generation {
			return fmt.Sprintf("store %v had not begun generation %d", t.store, sh.record.Generation)
		}
		if !same(t.Peers) || !same(votersOf(t.Peers)) {
			return "its replicas were being moved"
		}
	}
	return ""
}

// formAt plans a new generation that starts from the data of the sealed replica "base". If that is impossible, it
// returns the reason.
//
// Voters on stores that were replaced or declared dead are left out. Any other voter whose store has not sealed the
// shard keeps its old replica ID as a placeholder. It rejoins with a new ID when its store is back.
func (v *View) formAt(sh *shard, base sealReport, sealed []sealReport, dead []ident.StoreID, now time.Time) (*metapb.Formation, string) {
	if base.Applied == 0 && sh.record.Parent != 0 {
		return nil, "it comes from a split, and no sealed store has its state"
	}
	f := &metapb.Formation{
		Generation: sh.nextGeneration(), BaseIndex: base.Applied, BaseTerm: base.Sealed.AppliedTerm,
		Source: uint64(base.store), AtMs: uint64(now.UnixMilli()),
	}
	if f.BaseIndex == 0 {
		v.startEmpty(f, now)
	}
	// Record the log position at which each earlier generation started. A store may return later with data of an
	// old generation. These positions tell it whether a recovery has dropped some of its writes (R63).
	f.Earlier = sh.record.Formation.Bases()
	// Carry over the number of the last generation whose recovery may have lost writes. Clients that watch keys
	// must learn of that loss even after further recoveries (F5).
	f.LossyGeneration = sh.record.Formation.NewestLoss()
	names := map[uint64]uint64{}
	for _, t := range sealed {
		names[uint64(t.store)] = t.Peer
	}
	voters := v.rescuedVoters(sh, base, sealed)
	if voters == nil {
		voters = sh.votersAt(base)
	}
	for _, p := range voters {
		store := ident.StoreID(p.Store)
		if slices.Contains(dead, store) || v.stores[store].wasReplaced() {
			continue
		}
		if !sh.mayHost(store) {
			return nil, fmt.Sprintf("the newest state names store %v as a voter, which the shard never had", store)
		}
		m := &metapb.Peer{Id: p.Id, Store: p.Store, Role: metapb.PeerRole_PEER_ROLE_VOTER}
		if name := names[p.Store]; name != 0 {
			m.Id = name
		}
		f.Members = append(f.Members, m)
	}
	// The first member in the list starts an election at once. Put the source of the initial data first, because it
	// is ready before the others.
	rank := func(p *metapb.Peer) int {
		if p.Store == f.Source {
			return 0
		}
		return 1
	}
	slices.SortFunc(f.Members, func(a, b *metapb.Peer) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Store, b.Store))
	})
	return f, ""
}

// votersAt returns the voters for a recovery that starts from "base", the most advanced sealed replica. Normally they
// come from that replica's Raft configuration. But etcd may hold a newer generation that was planned and never
// started. In that case, votersAt returns the planned members.
func (sh *shard) votersAt(base sealReport) []*metapb.Peer {
	if base.generation() < sh.record.Generation {
		return sh.record.Formation.GetMembers()
	}
	return votersOf(base.Peers)
}

// votersOf returns the peers that are voters, except those that a joint configuration is removing.
func votersOf(peers []*metapb.Peer) []*metapb.Peer {
	return slices.DeleteFunc(slices.Clone(peers), func(p *metapb.Peer) bool { return p.Role != metapb.PeerRole_PEER_ROLE_VOTER })
}

// named reports whether any sealed replica lists the given store as a member of the shard. If none does, the store
// was only about to join. A replica that has missed the latest generation does not count, because the store may have
// dropped its earlier state since (R21).
func named(store ident.StoreID, sealed []sealReport) bool {
	latest := slices.MaxFunc(sealed, sealReport.compare).generation()
	return slices.ContainsFunc(sealed, func(t sealReport) bool { return t.generation() == latest && peerOn(t.Peers, store) != nil })
}

func (sh *shard) hasMember(name uint64) bool {
	return slices.ContainsFunc(sh.record.Formation.GetMembers(), func(p *metapb.Peer) bool { return p.Id == name })
}

// powerLoss describes which writes a power failure may have lost, or returns "" if none.
func powerLoss(sealed []sealReport) string {
	var lost []ident.StoreID
	for _, t := range sealed {
		if t.Sealed.PowerLost {
			lost = append(lost, t.store)
		}
	}
	if len(lost) == 0 {
		return ""
	}
	return phrase.Stores(lost) + " lost power before everything was synced: what was acknowledged since the last sync may be missing"
}
