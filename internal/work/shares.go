package work

import (
	"container/heap"
	"maps"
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
	// active has the shares with waiting items.
	active shareHeap[V]
	// tickets counts the tickets that shares have drawn.
	tickets uint64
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
	// A share draws a ticket when it becomes active, and after each turn. Among equals, the lowest ticket goes next.
	ticket uint64
	at     int // the index in shares.active, while items wait
	holds  V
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
	if sh.waiting > 0 {
		heap.Fix(&s.active, sh.at)
	}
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
func (s *shares[V]) next(eligible func(*share[V]) bool) *share[V] {
	return s.active.search(0, nil, eligible)
}

func (s *shares[V]) serve(sh *share[V]) {
	s.floor = max(s.floor, sh.used)
	s.drawTicket(sh)
	heap.Fix(&s.active, sh.at)
}

func (s *shares[V]) count(sh *share[V], items int) {
	if sh.waiting == 0 {
		s.drawTicket(sh)
		heap.Push(&s.active, sh)
	}
	if sh.waiting += items; sh.waiting == 0 {
		heap.Remove(&s.active, sh.at)
	}
}

func (s *shares[V]) drawTicket(sh *share[V]) {
	s.tickets++
	sh.ticket = s.tickets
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

func (sh *share[V]) precedes(other *share[V]) bool {
	return sh.used < other.used || (sh.used == other.used && sh.ticket < other.ticket)
}

// shareHeap implements [heap.Interface]. Its root is the share whose turn it is.
type shareHeap[V any] []*share[V]

// search returns the first eligible share of the subtree at an index, unless "best" precedes it. It descends only below
// the shares that are not eligible, so its cost follows their number.
func (h shareHeap[V]) search(at int, best *share[V], eligible func(*share[V]) bool) *share[V] {
	if at >= len(h) || (best != nil && best.precedes(h[at])) {
		return best
	}
	if eligible(h[at]) {
		return h[at]
	}
	best = h.search(2*at+1, best, eligible)
	return h.search(2*at+2, best, eligible)
}

func (h shareHeap[V]) Len() int           { return len(h) }
func (h shareHeap[V]) Less(i, j int) bool { return h[i].precedes(h[j]) }

func (h shareHeap[V]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].at, h[j].at = i, j
}

func (h *shareHeap[V]) Push(x any) {
	sh := x.(*share[V])
	sh.at = len(*h)
	*h = append(*h, sh)
}

func (h *shareHeap[V]) Pop() any {
	last := len(*h) - 1
	sh := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return sh
}
