package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// choice is the next generation, or the reason why it cannot start yet.
type choice struct {
	formation *metapb.Formation
	why       string
}

// sealReport is the report of a sealed store.
type sealReport struct {
	store ident.StoreID
	*pdpb.ReplicaReport
}

// generation returns the generation of the sealed state, or zero if the store has no state.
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

// collect divides the result of neededStores into the stores that the current recovery attempt has sealed, and the
// rest. A store that has gone silent since its report still counts as sealed, because its seal holds until the
// attempt ends.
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

// choose plans the next generation from the most advanced sealed state. Either all stores that may have answered a
// client must have reported (R20), or the sealed states must include every write that the missing stores may have
// acknowledged or shown (R22).
func (v *View) choose(sh *shard, now time.Time) choice {
	sealed, missing := v.collect(sh)
	if sh.record.Seal.Recovery != nil {
		return v.chooseAccepted(sh, sealed, missing, now)
	}
	if len(sealed) == 0 {
		return choice{why: "waits until its stores have stopped"}
	}
	base := slices.MaxFunc(sealed, sealReport.compare)
	if why := findInconsistency(sh, base, sealed); why != "" {
		return choice{why: why}
	}
	// A store is replaced only while another store leads, so a replaced store should not be the last leader. There
	// are two ways in which it can be. Peers that had not heard of the replacement may have elected the store
	// afterwards; the recovery must then wait. Or a power failure took the other stores back to an earlier term, in
	// which the replaced store led.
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
	return choice{f, why}
}

// findInconsistency says why the reports cannot be trusted; "" if they can.
func findInconsistency(sh *shard, base sealReport, sealed []sealReport) string {
	for _, t := range sealed {
		switch {
		case t.Sealed.Suspect != "":
			return fmt.Sprintf("store %v has lost what was synced to its disk: %s", t.store, t.Sealed.Suspect)
		case t.generation() == 0 && !sh.hasMember(t.Peer) && named(t.store, sealed):
			return fmt.Sprintf("store %v has lost its state", t.store)
		}
	}
	for _, t := range sealed {
		// Within one generation, all states must be prefixes of the same log.
		if t.generation() != base.generation() {
			continue
		}
		if t.Sealed.AppliedTerm > base.Sealed.AppliedTerm || t.Applied == base.Applied && t.Sealed.AppliedTerm != base.Sealed.AppliedTerm {
			return fmt.Sprintf("stores %v and %v have applied different histories: %d of term %d, and %d of term %d",
				t.store, base.store, t.Applied, t.Sealed.AppliedTerm, base.Applied, base.Sealed.AppliedTerm)
		}
	}
	return ""
}

// uncovered says why a missing store may have shown clients a write that no sealed store has. It returns "" if that
// is impossible (R22). The argument base is the most advanced sealed state.
//
// The missing store could have shown such a write only as the leader of some Raft term, so the checks rule out each
// term:
//
//   - The base's last term must have been led by a sealed store.
//   - A later term would have needed a vote from the sealed majority, so no sealed store may have voted in one.
//   - The writes of earlier terms are all in the base.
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

// moving says why a membership change may be in progress among the shard's stores, or returns "". During such a
// change, a sealed majority does not prove that the missing stores cannot elect a leader. Each store must also remain
// a voter after a joint configuration ends, or the missing stores could then elect a leader by themselves.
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

// formAt describes a new generation that starts from the given sealed state. A member that was not sealed is listed
// with its old replica ID, which never acts again. That member rejoins with a new ID when its store is back. Stores
// that were replaced or declared dead are left out.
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
	if v.Level() >= level.Repair {
		// Stores need the bases of earlier generations to tell whether an old copy has writes that were lost (R63).
		f.Earlier = sh.record.Formation.Bases()
	}
	if v.Level() >= level.Watch {
		f.LossyGeneration = sh.record.Formation.NewestLoss() // watchers must still learn of an earlier loss (F5)
	}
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
	// List the store that has the initial state first. That store is ready before the others, and the first member in
	// the list campaigns at once.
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

// votersAt returns the voters in the given sealed state. If that state is from before the recorded generation, no
// replica has started that generation, and its recorded first members are returned instead.
func (sh *shard) votersAt(base sealReport) []*metapb.Peer {
	if base.generation() < sh.record.Generation {
		return sh.record.Formation.GetMembers()
	}
	return votersOf(base.Peers)
}

// votersOf leaves out learners, and the voters that a joint configuration removes.
func votersOf(peers []*metapb.Peer) []*metapb.Peer {
	return slices.DeleteFunc(slices.Clone(peers), func(p *metapb.Peer) bool { return p.Role != metapb.PeerRole_PEER_ROLE_VOTER })
}

// named reports whether any sealed state lists a replica on the store. If none does, the store was only about to join
// the shard.
func named(store ident.StoreID, sealed []sealReport) bool {
	return slices.ContainsFunc(sealed, func(t sealReport) bool { return peerOn(t.Peers, store) != nil })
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
