package sim

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
)

// A scan shows all keys of a shard as they were at one place of its history.

// floors is what has been shown of every key of a shard until now.
func (x *Witness) floors(id ident.ShardID) map[string]floors {
	all := map[string]floors{}
	for name, k := range x.history(id).keys {
		all[name] = floors{k.shown, k.lapsed}
	}
	return all
}

type floors struct{ shown, lapsed uint64 }

// showsAll looks for the place of a scan: the first at which every key is as
// shown, and none is older than what was shown of it before the scan began.
func (x *Witness) showsAll(o *operation) {
	h := x.history(o.shard)
	page := o.answer.GetScanPage()
	shown := map[string]seen{}
	last := ""
	for i, r := range page.Records {
		if i > 0 && (string(r.Key) > last) == (o.number%2 == 0) {
			x.world.fail("%v shows %q after %q", o, r.Key, last)
		}
		last = string(r.Key)
		shown[last] = found(r)
	}
	for place := uint64(0); place <= uint64(len(h.effects)); place++ {
		if x.isAt(o, h, place, shown, o.floors) {
			for name, k := range h.keys {
				at := k.before(place)
				k.shown = max(k.shown, at)
				e := h.at(at)
				if _, there := shown[name]; there {
					x.lives(o, e, at, o.floors[name].lapsed)
				} else if e != nil && !e.deleted {
					k.lapsed = max(k.lapsed, at)
				}
			}
			return
		}
	}
	x.world.fail("%v shows %d records that the shard never had at one time, or no more when it began", o, len(shown))
}

// isAt reports whether at a place every key is as shown and not below its
// floor.
func (x *Witness) isAt(o *operation, h *history, place uint64, shown map[string]seen, all map[string]floors) bool {
	known := 0
	for name, k := range h.keys {
		at := k.before(place)
		e := h.at(at)
		s, there := shown[name]
		if there {
			known++
		}
		switch {
		case at < all[name].shown:
			return false
		case there != (e != nil && !e.deleted) && (there || !x.mayLapse(e)):
			return false
		case there && at == all[name].lapsed:
			return false
		case there && (x.sequence(o.shard, s.version) != at || s.value != e.value):
			return false
		}
	}
	return known == len(shown)
}

// before is the last change of the key up to a place, 0 if there is none.
func (k *keyHistory) before(place uint64) uint64 {
	n, exact := slices.BinarySearch(k.changes, place)
	if exact {
		n++
	}
	if n == 0 {
		return 0
	}
	return k.changes[n-1]
}
