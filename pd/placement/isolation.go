package placement

import (
	"math"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
)

// topology measures how far apart stores are in their failure domains. Label values are interned as numbers, because
// a scheduling pass compares them often.
type topology struct {
	depth int
	// codes has one number for each label of each store, at index store*depth + label. Equal label values get equal
	// numbers, and zero means that the store lacks the label.
	codes []int32
	// level is the index of the label that no two replicas may share, -1 if
	// there is none.
	level int
	// labelled is set if any store has a placement label.
	labelled bool
	// steps holds the nearness score of two stores, indexed by the result of topology.apart.
	steps []float64
}

func newTopology(snap *cluster.Snapshot, r Rules) topology {
	t := topology{depth: len(r.Labels), level: -1, codes: make([]int32, len(snap.Stores)*len(r.Labels)), steps: make([]float64, 1+len(r.Labels))}
	for i := range r.Labels {
		t.steps[i+1] = math.Pow(100, float64(i))
	}
	for i, name := range r.Labels {
		if name == r.Isolation {
			t.level = i
		}
		known := map[string]int32{"": 0}
		for at := range snap.Stores {
			value := snap.Stores[at].Labels[name]
			code, ok := known[value]
			if !ok {
				code = int32(len(known))
				known[value] = code
			}
			t.codes[at*t.depth+i] = code
			t.labelled = t.labelled || code != 0
		}
	}
	return t
}

// apart returns the index of the widest label in which two stores differ, or t.depth if they differ in none.
func (t *topology) apart(a, b int) int {
	for i := range t.depth {
		if t.codes[a*t.depth+i] != t.codes[b*t.depth+i] {
			return i
		}
	}
	return t.depth
}

// nearness scores how many failure domains two stores share. It is zero if they differ in the widest label. One
// pair that shares a narrower domain outweighs any number of pairs that do not.
func (t *topology) nearness(a, b int) float64 {
	return t.steps[t.apart(a, b)]
}

// proximity sums the nearness scores between the store at the given index and each of the other given stores.
func (t *topology) proximity(at int, others []ident.StoreID, snap *cluster.Snapshot) float64 {
	if !t.labelled {
		return 0
	}
	sum := 0.0
	for _, id := range others {
		if other := snap.Place(id); other >= 0 && other != at {
			sum += t.nearness(at, other)
		}
	}
	return sum
}

// clash returns one of the other stores that shares the isolation label with the store at the given index, or zero.
func (t *topology) clash(at int, others []ident.StoreID, snap *cluster.Snapshot) ident.StoreID {
	if t.level < 0 {
		return 0
	}
	for _, id := range others {
		if other := snap.Place(id); other >= 0 && other != at && t.apart(at, other) > t.level {
			return id
		}
	}
	return 0
}

// places returns how many replicas of one shard fit on the stores that the callback accepts. Normally that is the
// number of these stores. If replicas must not share a label, it is the number of different failure domains among
// them.
func (t *topology) places(admitted func(at int) bool, stores int) int {
	count, seen := 0, map[string]bool{}
	for at := range stores {
		if !admitted(at) {
			continue
		}
		count++
		if t.level >= 0 {
			var path []byte
			for _, code := range t.codes[at*t.depth : at*t.depth+t.level+1] {
				path = append(path, byte(code), byte(code>>8), byte(code>>16), byte(code>>24))
			}
			seen[string(path)] = true
		}
	}
	if t.level >= 0 {
		return len(seen)
	}
	return count
}
