package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/ident"
)

// modelTrace is the input of tools/lab/model/recovery_replay.pml. The model has small arrays, so indexes and
// terms are written as their ranks among those that occur.
type modelTrace struct {
	stores  int
	always  bool // wal.sync
	steps   []modelStep
	bases   map[uint32]uint64
	entries map[uint32]map[logIndex]modelEntry
	indexes map[logIndex]bool
	terms   map[term]bool
	led     map[term]bool

	// recoveriesWithoutAStore counts those in which a member was not sealed (R22).
	recoveriesWithoutAStore int
}

type modelStep struct {
	name       string
	arguments  []any  // each a number, a logIndex or a term
	generation uint32 // of an APPLY
	revision   uint64 // of the shard's record, if the step is a write to etcd
}

type (
	number   int
	logIndex uint64
	term     uint64
)

type modelEntry struct {
	term             term
	voters, outgoing number
	stage            number // of the majority sync
}

type position struct {
	generation uint32
	index      uint64
	entry      modelEntry
}

var modelSteps = strings.Fields("FOUND VOTE LEAD COMMIT STAGE APPLY SYNC JOINED POWER SEAL UNSEAL FETCH BEGIN DISCARD ATTEMPT CANCEL FORM ENTER LEAVE STORESET")

func newModelTrace(stores int, always bool) *modelTrace {
	return &modelTrace{
		stores: stores, always: always, bases: map[uint32]uint64{}, entries: map[uint32]map[logIndex]modelEntry{},
		indexes: map[logIndex]bool{}, terms: map[term]bool{0: true}, led: map[term]bool{},
	}
}

func (t *modelTrace) add(name string, arguments ...any) {
	for _, a := range arguments {
		if a, isTerm := a.(term); isTerm {
			t.terms[a] = true
		}
	}
	t.steps = append(t.steps, modelStep{name: name, arguments: arguments})
}

// addWrite notes that the steps which addSteps adds are one write to etcd.
func (t *modelTrace) addWrite(revision uint64, addSteps func()) {
	first := len(t.steps)
	addSteps()
	for i := first; i < len(t.steps); i++ {
		t.steps[i].revision = revision
	}
}

// forgetWritesAfter removes the steps of the writes to etcd that followed a revision.
func (t *modelTrace) forgetWritesAfter(revision uint64) {
	t.steps = slices.DeleteFunc(t.steps, func(s modelStep) bool { return s.revision > revision })
}

func (t *modelTrace) lead(id ident.StoreID, in uint64) {
	if !t.led[term(in)] {
		t.led[term(in)] = true
		t.add("LEAD", number(id-1), term(in))
	}
}

func (t *modelTrace) begin(generation uint32, base uint64, members number) logIndex {
	t.bases[generation] = base
	t.entries[generation] = map[logIndex]modelEntry{logIndex(base): {voters: members}}
	t.indexes[logIndex(base)] = true
	return logIndex(base)
}

// note remembers the entry of a position, and returns the index for a step.
func (t *modelTrace) note(p position, index uint64) logIndex {
	if p.index > t.bases[p.generation] && t.entries[p.generation][logIndex(p.index)].term == 0 {
		t.entries[p.generation][logIndex(p.index)] = p.entry
		t.terms[p.entry.term] = true
	}
	t.indexes[logIndex(index)] = true
	return logIndex(index)
}

func (t *modelTrace) apply(id ident.StoreID, p position) {
	t.steps = append(t.steps, modelStep{name: "APPLY", arguments: []any{number(id - 1), t.note(p, p.index)}, generation: p.generation})
}

// rows returns the steps in Promela. Each entry is committed just before it is first applied.
func (t *modelTrace) rows() (rows []string) {
	indexes, terms := slices.Sorted(maps.Keys(t.indexes)), slices.Sorted(maps.Keys(t.terms))
	write := func(name string, arguments ...any) {
		var n [4]int
		for i, a := range arguments {
			switch a := a.(type) {
			case number:
				n[i] = int(a)
			case logIndex:
				n[i] = slices.Index(indexes, a)
			case term:
				n[i] = slices.Index(terms, a)
			}
		}
		rows = append(rows, fmt.Sprintf("%s, %d, %d, %d, %d", name, n[0], n[1], n[2], n[3]))
	}
	ends, newest, stages := map[uint32]logIndex{}, map[uint32]modelEntry{}, map[uint32]number{}
	for g, base := range t.bases {
		ends[g], newest[g] = logIndex(base), t.entries[g][logIndex(base)]
	}
	for _, s := range t.steps {
		for _, at := range indexes {
			if g := s.generation; g != 0 && at > ends[g] && at <= s.arguments[1].(logIndex) {
				e, known := t.entries[g][at]
				hasStage := e.term != 0
				if known {
					e.term = max(e.term, newest[g].term) // it is unknown where no batch has ended
					newest[g] = e
				}
				write("COMMIT", number(g), newest[g].term, newest[g].voters, newest[g].outgoing)
				if stage, told := stages[g]; hasStage && (!told || stage != e.stage) {
					write("STAGE", number(g), e.stage)
					stages[g] = e.stage
				}
				ends[g] = at
			}
		}
		write(s.name, s.arguments...)
	}
	return rows
}

func (t *modelTrace) promela(rows []string) string {
	var text strings.Builder
	for i, name := range modelSteps {
		fmt.Fprintf(&text, "#define %s %d\n", name, i)
	}
	fmt.Fprintf(&text, "#define STORES %d\n#define ENTRIES %d\n#define TERMS %d\n#define GENERATIONS %d\n#define STEPS %d\n",
		t.stores, len(t.indexes), len(t.terms), len(t.bases), len(rows))
	fmt.Fprintf(&text, "#define ALWAYS %d\n", truth(t.always))
	fmt.Fprintf(&text, "short steps[%d] = { %s };\n", 5*len(rows), strings.Join(rows, ",\n"))
	return text.String()
}
