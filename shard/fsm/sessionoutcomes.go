package fsm

import (
	"cmp"
	"slices"
)

// storedOutcome says where the outcome of one write is kept for retries: in which slot, and at which bytes.
type storedOutcome struct {
	sequence  uint64
	slot      *slot
	firstSent uint64
	from, to  int // the outcome's byte range in slot.data
}

// storedOutcomes holds the outcomes of one client's writes, to answer retries. It is sorted by the writes' sequence
// numbers. A slice is cheaper than a map here, because almost all outcomes are added at the end and removed at the
// front.
type storedOutcomes []storedOutcome

// search returns the index of the first outcome whose sequence number is at least the given one.
func (o *storedOutcomes) search(sequence uint64) int {
	all := *o
	if len(all) == 0 || all[len(all)-1].sequence < sequence {
		return len(all)
	}
	at, _ := slices.BinarySearchFunc(all, sequence, compareSequence)
	return at
}

func compareSequence(o storedOutcome, sequence uint64) int { return cmp.Compare(o.sequence, sequence) }

// find returns the outcome with the given sequence number, or nil. The pointer is valid until the list changes.
func (o *storedOutcomes) find(sequence uint64) *storedOutcome {
	if at := o.search(sequence); at < len(*o) && (*o)[at].sequence == sequence {
		return &(*o)[at]
	}
	return nil
}

func (o *storedOutcomes) set(k storedOutcome) {
	if found := o.find(k.sequence); found != nil {
		*found = k
		return
	}
	*o = slices.Insert(*o, o.search(k.sequence), k)
}

// removeFirst moves a short list to the start of its array, so that a steady client needs no new one. A longer list
// slides instead, which costs no copy now, and frees its large array in time.
func (o *storedOutcomes) removeFirst(n int) {
	const short = 64
	if cap(*o) <= short {
		*o = slices.Delete(*o, 0, n)
		return
	}
	clear((*o)[:n])
	*o = (*o)[n:]
	if cap(*o) <= short {
		*o = slices.Clone(*o)
	}
}

func (o *storedOutcomes) remove(at int) storedOutcome {
	all, removed := *o, (*o)[at]
	if at >= len(all)/2 {
		*o = slices.Delete(all, at, at+1)
		return removed
	}
	copy(all[1:], all[:at])
	all[0] = storedOutcome{}
	*o = all[1:]
	return removed
}
