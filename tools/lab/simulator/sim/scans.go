package sim

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
)

// This file checks scans. A scan must return all keys of its shard as they were at one moment.

// floors returns, for each key of a shard, the newest write and the newest expiry that clients have observed so far.
// A scan that begins now must not show an older state.
func (x *Checker) floors(id ident.ShardID) map[string]floors {
	all := map[string]floors{}
	for name := range x.history(id).keys {
		k := x.history(x.home(id, name)).key(name)
		all[name] = floors{k.shown, k.expired}
	}
	return all
}

type floors struct{ shown, expired uint64 }

// checkScan checks that a scan's result equals the shard's state at some point of its history. That state must
// include every write that clients had observed before the scan began.
func (x *Checker) checkScan(o *operation) {
	h, shown := x.history(o.shard), x.scanned(o)
	sequence, ok := x.findScan(o, h, shown)
	if !ok {
		x.world.fail("%v shows %d records that the shard never had at one time, or no more when it began", o, len(shown))
		return
	}
	for name, k := range h.keys {
		at := k.before(sequence)
		k.shown = max(k.shown, at)
		e := h.at(at)
		if _, there := shown[name]; there {
			x.checkNotExpired(o, e, at, o.floors[name].expired)
		} else if e != nil && !e.deleted {
			k.expired = max(k.expired, at)
		}
	}
}

// scanned returns the records of a scan by their keys, and checks their order.
func (x *Checker) scanned(o *operation) map[string]observation {
	shown := map[string]observation{}
	last := ""
	for i, r := range o.answer.GetScanPage().GetRecords() {
		if i > 0 && (string(r.Key) > last) == (o.number%2 == 0) {
			x.world.fail("%v shows %q after %q", o, r.Key, last)
		}
		last = string(r.Key)
		shown[last] = found(r)
	}
	delete(shown, x.world.verification.plantedKey)
	return shown
}

// findScan returns the first sequence number at which the shard had the state that a scan shows.
func (x *Checker) findScan(o *operation, h *history, shown map[string]observation) (sequence uint64, ok bool) {
	for sequence := range uint64(len(h.effects)) + 1 {
		if x.isAt(o, h, sequence, shown, o.floors) {
			return sequence, true
		}
	}
	return 0, false
}

// isAt reports whether a scan's result matches the shard's state at a sequence number. It returns false if that state
// lacks a write that clients had observed before the scan began.
func (x *Checker) isAt(o *operation, h *history, sequence uint64, shown map[string]observation, all map[string]floors) bool {
	known := 0
	for name, k := range h.keys {
		at := k.before(sequence)
		e := h.at(at)
		s, there := shown[name]
		if there {
			known++
		}
		switch {
		case at < all[name].shown:
			return false
		case there != (e != nil && !e.deleted) && (there || !x.mayHaveExpired(e)):
			return false
		case there && at == all[name].expired:
			return false
		case there && (x.sequence(o.shard, s.version) != at || s.value != e.shownValue()):
			return false
		}
	}
	return known == len(shown)
}

// before returns the sequence number of the key's last change at or before the given sequence number, or 0.
func (k *keyHistory) before(sequence uint64) uint64 {
	n, exact := slices.BinarySearch(k.changes, sequence)
	if exact {
		n++
	}
	if n == 0 {
		return 0
	}
	return k.changes[n-1]
}
