package work

import (
	"maps"
	"slices"
)

const (
	// firstSweep is how many shares a level holds before it first drops the idle ones.
	firstSweep = 64
	// maxDebtors bounds the idle shares that are remembered because they are ahead of the others.
	maxDebtors = 4096
)

// shares is one level of a [Queue]: its namespaces, or the users of one namespace.
type shares[V any] struct {
	byID map[uint32]*share[V]
	// active has the shares with waiting items. Among equals the first goes next, and then moves to the end.
	active []*share[V]
	// floor is the most that a share had used when its turn came. A share that was idle continues from here.
	floor   Units
	sweepAt int
	// most is the heaviest share, or nil if that must be searched again. Every request that has waited asks for it.
	most *share[V]
}

type share[V any] struct {
	id      uint32
	used    Units
	waiting int
	holds   V
}

// of returns a share that is about to be used.
func (s *shares[V]) of(id uint32) *share[V] {
	sh := s.byID[id]
	if sh == nil {
		s.makeRoom()
		sh = &share[V]{id: id}
		s.byID[id] = sh
	}
	if sh.waiting == 0 {
		s.add(sh, max(0, s.floor-sh.used))
	}
	return sh
}

func (s *shares[V]) add(sh *share[V], amount Units) {
	sh.used += amount
	switch {
	case sh == s.most && amount < 0:
		s.most = nil
	case s.most != nil && sh.outweighs(s.most):
		s.most = sh
	}
}

func (s *shares[V]) makeRoom() {
	if s.byID == nil {
		s.byID = map[uint32]*share[V]{}
	}
	if len(s.byID) < max(s.sweepAt, firstSweep) {
		return
	}
	forgive := len(s.byID)-len(s.active) >= maxDebtors
	maps.DeleteFunc(s.byID, func(_ uint32, sh *share[V]) bool { return sh.waiting == 0 && (forgive || sh.used <= s.floor) })
	s.sweepAt, s.most = 2*len(s.byID), nil
}

// next returns the active share that has used least, among those that are eligible. It is the last one for which
// "eligible" has returned true.
func (s *shares[V]) next(eligible func(*share[V]) bool) (least *share[V]) {
	for _, sh := range s.active {
		if (least == nil || sh.used < least.used) && eligible(sh) {
			least = sh
		}
	}
	return least
}

func (s *shares[V]) serve(sh *share[V]) {
	s.floor = max(s.floor, sh.used)
	s.deactivate(sh)
	s.active = append(s.active, sh)
}

func (s *shares[V]) count(sh *share[V], items int) {
	if sh.waiting == 0 {
		s.active = append(s.active, sh)
	}
	if sh.waiting += items; sh.waiting == 0 {
		s.deactivate(sh)
	}
}

func (s *shares[V]) deactivate(sh *share[V]) {
	at := slices.Index(s.active, sh)
	s.active = slices.Delete(s.active, at, at+1)
}

func (s *shares[V]) heaviest() *share[V] {
	if s.most != nil {
		return s.most
	}
	for _, sh := range s.byID {
		if s.most == nil || sh.outweighs(s.most) {
			s.most = sh
		}
	}
	return s.most
}

// outweighs prefers the lower ID among equals, so that the order of the map cannot affect the simulator.
func (sh *share[V]) outweighs(other *share[V]) bool {
	return sh.used > other.used || (sh.used == other.used && sh.id < other.id)
}
