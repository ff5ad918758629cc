package placement

import (
	"math"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
)

// topology works out which failure domains, such as zones and racks, two stores share. It stores the values of
// location labels as numbers, because the schedulers compare them often.
type topology struct {
	depth int
	// codes has one number for each label of each store, at index store*depth + label. Equal label values get equal
	// numbers, and zero means that the store lacks the label.
	codes []int32
	// The setting placement.isolation can name a label, such as zone. All replicas of a shard must then be in
	// different zones. level is that label's index in Rules.Labels, or -1 if the setting is empty.
	level int
	// labelled is set if any store has a label that names a failure domain.
	labelled bool
	// widest is the index of the first label in which any two stores differ, or depth.
	widest int
	// steps[n] is the penalty for placing two replicas on stores that share n failure domains.
	steps []float64
}

func newTopology(survey *cluster.Survey, r Rules) topology {
	t := topology{depth: len(r.Labels), level: -1, codes: make([]int32, len(survey.Stores)*len(r.Labels)), steps: make([]float64, 1+len(r.Labels))}
	for i := range r.Labels {
		t.steps[i+1] = math.Pow(100, float64(i))
	}
	for i, name := range r.Labels {
		if name == r.Isolation {
			t.level = i
		}
		known := map[string]int32{"": 0}
		for at := range survey.Stores {
			value := survey.Stores[at].Labels[name]
			code, ok := known[value]
			if !ok {
				code = int32(len(known))
				known[value] = code
			}
			t.codes[at*t.depth+i] = code
			t.labelled = t.labelled || code != 0
		}
	}
	t.widest = t.depth
	for at := range survey.Stores {
		t.widest = min(t.widest, t.apart(0, at))
	}
	return t
}

// Domain numbers the widest failure domains that tell the stores apart, such as zones. It returns that of the store at
// the given index. A replica that is alone in its domain is better isolated than any that is not.
func (pc *PlanContext) Domain(at int) int {
	t := &pc.topology
	if t.widest == t.depth {
		return 0
	}
	return int(t.codes[at*t.depth+t.widest])
}

// apart compares the location labels of two stores, from the largest failure domain to the smallest (by default zone,
// rack, host). It returns the index of the first label that differs, or t.depth if none differs.
func (t *topology) apart(a, b int) int {
	for i := range t.depth {
		if t.codes[a*t.depth+i] != t.codes[b*t.depth+i] {
			return i
		}
	}
	return t.depth
}

// nearness returns the penalty for placing two replicas of a shard on these two stores. It is zero if the stores
// share no failure domain. Each further shared level multiplies it by 100. Two replicas in one rack are thus worse
// than many replicas in one zone.
func (t *topology) nearness(a, b int) float64 {
	return t.steps[t.apart(a, b)]
}

// proximity scores how close the store at the given index is to the other given stores. The more failure domains it
// shares with them, the higher the score.
func (t *topology) proximity(at int, others []ident.StoreID, survey *cluster.Survey) float64 {
	if !t.labelled {
		return 0
	}
	sum := 0.0
	for _, id := range others {
		if other := survey.Place(id); other >= 0 && other != at {
			sum += t.nearness(at, other)
		}
	}
	return sum
}

// clash checks one store, given by index, against the setting placement.isolation. If the setting is "zone", for
// example, clash searches "others" for a store in the same zone. It returns the first such store, or zero.
func (t *topology) clash(at int, others []ident.StoreID, survey *cluster.Survey) ident.StoreID {
	if t.level < 0 {
		return 0
	}
	for _, id := range others {
		if other := survey.Place(id); other >= 0 && other != at && t.apart(at, other) > t.level {
			return id
		}
	}
	return 0
}

// places returns how many replicas of one shard can be placed on the stores for which "admitted" returns true.
// Normally each store can take one. If Rules.Isolation names a label, such as zone, each zone can take only one.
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
