package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// choice is what follows from what is sealed: how the next generation begins,
// or why it does not begin yet.
type choice struct {
	formation *metapb.Formation
	why       string
}

// testimony is what a sealed store told.
type testimony struct {
	store ident.StoreID
	*pdpb.ReplicaReport
}

// generation is that of the state, 0 if there is none.
func (t testimony) generation() uint32 { return t.GetEpoch().GetGeneration() }

func (t testimony) compare(other testimony) int {
	return cmp.Or(cmp.Compare(t.generation(), other.generation()), cmp.Compare(t.Applied, other.Applied),
		cmp.Compare(t.Sealed.AppliedTerm, other.Sealed.AppliedTerm))
}

// collect parts a shard's stores into those that the current attempt has sealed
// and the others. What a store told in this term counts even if it is silent
// now: it stays sealed until the attempt is retired.
func (v *View) collect(sh *shard) (sealed []testimony, missing []ident.StoreID) {
	for _, id := range sh.promised.Stores {
		s := v.stores[ident.StoreID(id)]
		if s != nil && s.told && sh.isSealed(s.replicas[sh.id()]) {
			sealed = append(sealed, testimony{s.id(), s.replicas[sh.id()]})
		} else {
			missing = append(missing, ident.StoreID(id))
		}
	}
	return sealed, missing
}

// choose decides how the next generation begins: at the greatest state of all
// stores that may have shown anything to anybody, if all of them told (R20), or
// if what the missing ones alone may have shown is covered all the same (R22).
func (v *View) choose(sh *shard, now time.Time) choice {
	sealed, missing := v.collect(sh)
	if sh.promised.Seal.Recovery != nil {
		return v.chooseAccepted(sh, sealed, missing, now)
	}
	if len(sealed) == 0 {
		return choice{why: "waits until its stores have stopped"}
	}
	base := slices.MaxFunc(sealed, testimony.compare)
	if why := doubts(sh, base, sealed); why != "" {
		return choice{why: why}
	}
	if len(missing) > 0 {
		if why := v.uncovered(sh, base, sealed, now); why != "" {
			return choice{why: fmt.Sprintf("%s not told what it has, and cannot be done without: %s", have(missing), why)}
		}
	}
	f, why := v.formAt(sh, base, sealed, nil, now)
	if f != nil {
		f.Loss = powerLoss(sealed)
	}
	return choice{f, why}
}

// doubts says why what the stores told cannot be the whole truth; "" if it can.
func doubts(sh *shard, base testimony, sealed []testimony) string {
	for _, t := range sealed {
		switch {
		case t.Sealed.Suspect != "":
			return fmt.Sprintf("store %v has lost what was synced to its disk: %s", t.store, t.Sealed.Suspect)
		case t.generation() == 0 && !sh.hasMember(t.Peer) && named(t.store, sealed):
			return fmt.Sprintf("store %v has lost its state", t.store)
		}
	}
	for _, t := range sealed {
		// Of one generation, states are prefixes of one history.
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

// uncovered says why a store that is missing may have shown what none of the
// sealed ones has; "" if it cannot (R22). A store that has shown something did
// so as the leader of some term. It cannot have led the base's, for somebody
// else did; nor a later one, for it would have needed a vote of the sealed
// majority; and what it showed in an earlier one stands in the log before the
// first entry of the base's term.
func (v *View) uncovered(sh *shard, base testimony, sealed []testimony, now time.Time) string {
	if why := sh.moving(sealed); why != "" {
		return why
	}
	if 2*len(sealed) <= len(sh.promised.Stores) {
		return fmt.Sprintf("only %d of its %d stores have told", len(sealed), len(sh.promised.Stores))
	}
	leader := ident.PeerID(base.Sealed.EpochLeader)
	switch {
	case leader == 0 || base.Sealed.EpochTerm != base.Sealed.AppliedTerm:
		return "nobody who told knows who led last"
	case !slices.ContainsFunc(sealed, func(t testimony) bool { return t.store == leader.Store() }):
		return fmt.Sprintf("store %v led last, and may have acknowledged what nobody else has applied", leader.Store())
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
		return fmt.Sprintf("the last seal is too young by %v", wait.Round(100*time.Millisecond))
	}
	return ""
}

// moving says why the stores of the shard may not all be those of one
// configuration; "" if they are. Then no majority rule holds.
func (sh *shard) moving(sealed []testimony) string {
	same := func(peers []*metapb.Peer) bool {
		var stores []uint64
		for _, p := range peers {
			stores = append(stores, p.Store)
		}
		slices.Sort(stores)
		return slices.Equal(slices.Compact(stores), slices.Sorted(slices.Values(sh.promised.Stores)))
	}
	for _, t := range sealed {
		if t.generation() != sh.promised.Generation {
			return fmt.Sprintf("store %v had not begun generation %d", t.store, sh.promised.Generation)
		}
		if !same(t.Peers) {
			return "its replicas were being moved"
		}
	}
	return ""
}

// formAt makes the formation at a base. A member that is not sealed stays one
// under its old name, which never acts again: when its store is back it is taken
// in under a new one. The dead are left out.
func (v *View) formAt(sh *shard, base testimony, sealed []testimony, dead []ident.StoreID, now time.Time) (*metapb.Formation, string) {
	f := &metapb.Formation{
		Generation: sh.promised.Generation + 1, BaseIndex: base.Applied, BaseTerm: base.Sealed.AppliedTerm,
		Source: uint64(base.store), AtMs: uint64(now.UnixMilli()),
	}
	if f.BaseIndex == 0 {
		v.startEmpty(f, now)
	}
	names := map[uint64]uint64{}
	for _, t := range sealed {
		names[uint64(t.store)] = t.Peer
	}
	for _, p := range sh.votersAt(base) {
		store := ident.StoreID(p.Store)
		if slices.Contains(dead, store) {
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
	// The first member stands at once, and the source is the first to begin.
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

// votersAt are the voters of the base. If nobody has begun the generation they
// are those with which it was formed.
func (sh *shard) votersAt(base testimony) []*metapb.Peer {
	if base.generation() < sh.promised.Generation {
		return sh.promised.Formation.GetMembers()
	}
	return slices.DeleteFunc(slices.Clone(base.Peers), func(p *metapb.Peer) bool { return p.Role != metapb.PeerRole_PEER_ROLE_VOTER })
}

// named reports whether any state that was told has a replica of the store. One
// that none names was about to get its first.
func named(store ident.StoreID, sealed []testimony) bool {
	return slices.ContainsFunc(sealed, func(t testimony) bool { return peerOn(t.Peers, store) != nil })
}

func (sh *shard) hasMember(name uint64) bool {
	return slices.ContainsFunc(sh.promised.Formation.GetMembers(), func(p *metapb.Peer) bool { return p.Id == name })
}

// powerLoss says what the loss of power may have taken, "" if nothing.
func powerLoss(sealed []testimony) string {
	var lost []ident.StoreID
	for _, t := range sealed {
		if t.Sealed.PowerLost {
			lost = append(lost, t.store)
		}
	}
	if len(lost) == 0 {
		return ""
	}
	return storesInWords(lost) + " lost power before everything was synced: what was acknowledged since the last sync may be missing"
}

// have makes "store 2 has" and "stores 2 and 3 have".
func have(ids []ident.StoreID) string {
	if len(ids) == 1 {
		return storesInWords(ids) + " has"
	}
	return storesInWords(ids) + " have"
}

// whyDown says what a shard that is being formed anew waits for, and what a
// person can do; "" if it is not.
func (v *View) whyDown(sh *shard, now time.Time) (why, todo string) {
	if !sh.sealing() {
		return "", ""
	}
	sealed, missing := v.collect(sh)
	c := v.choose(sh, now)
	next := c.why
	if c.formation != nil {
		next = fmt.Sprintf("generation %d is about to begin", c.formation.Generation)
	}
	why = fmt.Sprintf("most of its replicas have lost their logs; %d of %d stores have stopped and told what they have; %s",
		len(sealed), len(sh.promised.Stores), next)
	away := slices.DeleteFunc(slices.Clone(missing), func(id ident.StoreID) bool { return v.connected(v.stores[id], now) })
	slices.Sort(away)
	switch {
	case len(away) > 0:
		todo = fmt.Sprintf("start %s again; if that cannot be, miructl shard recover %v tells what would be lost without",
			storesInWords(away), sh.id())
	case c.formation == nil && len(missing) == 0:
		todo = fmt.Sprintf("miructl shard recover %v tells what can be done", sh.id())
	}
	return why, todo
}
