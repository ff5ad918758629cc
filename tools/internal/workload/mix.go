package workload

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Kind is the type of a benchmark's operation.
type Kind int

// These are the kinds of operation. An Update writes an existing key, and an Insert writes a new key. A
// ReadModifyWrite reads and then writes the same key, and counts as one operation. A Range is a transaction that
// scans a key and its neighbours, and writes the key.
const (
	Read Kind = iota
	Update
	Insert
	Scan
	ReadModifyWrite
	Range
	Kinds int = iota
)

func (k Kind) String() string {
	return [Kinds]string{"read", "update", "insert", "scan", "rmw", "range"}[k]
}

// Mix gives the share of each kind of operation in a load. The shares add up to 1.
type Mix struct {
	Share        [Kinds]float64
	Distribution string // the default distribution of keys for this mix
}

// "mixes" defines the workloads that can be chosen by name, including YCSB's core workloads.
var mixes = map[string]Mix{
	"get":    {[Kinds]float64{Read: 1}, "uniform"},
	"put":    {[Kinds]float64{Update: 1}, "uniform"},
	"ranges": {[Kinds]float64{Range: 1}, "uniform"},
	"ycsb-a": {[Kinds]float64{Read: 0.5, Update: 0.5}, "zipfian"},
	"ycsb-b": {[Kinds]float64{Read: 0.95, Update: 0.05}, "zipfian"},
	"ycsb-c": {[Kinds]float64{Read: 1}, "zipfian"},
	"ycsb-d": {[Kinds]float64{Read: 0.95, Insert: 0.05}, "latest"},
	"ycsb-e": {[Kinds]float64{Scan: 0.95, Insert: 0.05}, "zipfian"},
	"ycsb-f": {[Kinds]float64{Read: 0.5, ReadModifyWrite: 0.5}, "zipfian"},
}

// ParseMix reads the name of a mix, or weights such as "read=9,update=1".
func ParseMix(text string) (Mix, error) {
	if m, ok := mixes[text]; ok {
		return m, nil
	}
	if !strings.Contains(text, "=") {
		return Mix{}, fmt.Errorf("mix %q: choose get, put, ranges, ycsb-a to ycsb-f, or weights such as read=9,update=1", text)
	}
	m, sum := Mix{Distribution: "uniform"}, 0.0
	for part := range strings.SplitSeq(text, ",") {
		name, number, _ := strings.Cut(part, "=")
		kind, err := parseKind(strings.TrimSpace(name))
		if err != nil {
			return Mix{}, err
		}
		weight, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
		if err != nil || weight < 0 {
			return Mix{}, fmt.Errorf("mix %q: %q is not a weight", text, number)
		}
		m.Share[kind] += weight
		sum += weight
	}
	if sum == 0 {
		return Mix{}, fmt.Errorf("mix %q: all weights are 0", text)
	}
	for k := range m.Share {
		m.Share[k] /= sum
	}
	return m, nil
}

func parseKind(name string) (Kind, error) {
	var names []string
	for k := range Kinds {
		names = append(names, Kind(k).String())
	}
	if i := slices.Index(names, name); i >= 0 {
		return Kind(i), nil
	}
	return 0, fmt.Errorf("operation %q: choose %s", name, strings.Join(names, ", "))
}

// pick chooses a kind of operation, with the probabilities in m.Share. The argument is a uniform random number
// between 0 and 1.
func (m Mix) pick(u float64) Kind {
	last := Read
	for k, share := range m.Share {
		if share == 0 {
			continue
		}
		last = Kind(k)
		if u < share {
			return last
		}
		u -= share
	}
	return last // reached only if rounding makes the shares add up to less than 1
}
