package coverage

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/proto/metapb"
)

func term(generation uint32, number uint64) uint64 { return uint64(generation)<<32 + number }

// recovered returns a shard that has gone through one recovery for each formation.
func recovered(formations ...*metapb.Formation) Others {
	last := &metapb.Formation{Generation: 1}
	for _, f := range formations {
		last = &metapb.Formation{Generation: last.Generation + 1, BaseIndex: f.BaseIndex, BaseTerm: f.BaseTerm, Loss: f.Loss, Earlier: last.Bases()}
	}
	return Others{Shard: &metapb.Shard{Id: 1, Generation: last.Generation, Formation: last}, Index: 100}
}

func state(generation uint32, index, term, acknowledged uint64) *metapb.CopyState {
	return &metapb.CopyState{Generation: generation, Index: index, Term: term, Acknowledged: acknowledged}
}

func settling(c *metapb.CopyState) *metapb.CopyState {
	c.Settles = true
	return c
}

func TestOnlyAProvenCopyIsCovered(t *testing.T) {
	first, second := term(1, 5), term(2, 1)
	at50, at80 := &metapb.Formation{BaseIndex: 50, BaseTerm: first}, &metapb.Formation{BaseIndex: 80, BaseTerm: second}
	forcedAt40 := &metapb.Formation{BaseIndex: 40, BaseTerm: first, Loss: "forced"}
	once, twice, skipped := recovered(at50), recovered(at50, at80), recovered(at50, forcedAt40)
	forgetful := recovered(at50, at80)
	forgetful.Shard.Formation.Earlier = nil
	voidChild := Others{Shard: &metapb.Shard{Id: 2, Parent: 1}}
	formedAgain := state(2, 60, second, 60)
	formedAgain.Base = &metapb.Base{Generation: 2, Index: 50, Term: first, AtMs: 7}
	for name, c := range map[string]struct {
		state  *metapb.CopyState
		others Others
		reason string // empty if it is covered
	}{
		"held by the others":                {state(2, 100, second, 100), once, ""},
		"beyond what they hold":             {state(2, 101, second, 0), once, "only up to 100"},
		"behind the base":                   {state(1, 49, first-1, 49), once, ""},
		"at the base":                       {state(1, 50, first, 50), once, ""},
		"ahead by unacknowledged entries":   {state(1, 53, first, 50), once, ""},
		"ahead by an acknowledged entry":    {state(1, 53, first, 51), once, "began with only 50"},
		"ahead in a later term":             {state(1, 53, first+1, 50), once, "began with only 50"},
		"unsettled in a later term":         {settling(state(1, 53, first+1, 50)), once, ""},
		"settled in a later term":           {settling(state(1, 53, first+1, 51)), once, "began with only 50"},
		"unsettled in an earlier term":      {settling(state(1, 53, first-1, 0)), once, "began with only 50"},
		"unsettled, but it was forced":      {settling(state(1, 41, first, 0)), recovered(forcedAt40), "began with only 40"},
		"its generation settled nothing":    {settling(state(2, 53, second, 50)), recovered(at50, at50), ""},
		"its generation was forgotten":      {settling(state(2, 53, second, 51)), recovered(at50, at50), "began without them"},
		"its generation was given up":       {settling(state(2, 51, second, 0)), skipped, "began without them"},
		"ahead of a forced recovery":        {state(1, 41, first, 0), recovered(forcedAt40), "began with only 40"},
		"behind a forced recovery":          {state(1, 39, first, 39), recovered(forcedAt40), ""},
		"another term at the base":          {state(1, 50, first-1, 0), once, "another branch"},
		"a later term behind the base":      {state(1, 45, first+1, 0), once, "another branch"},
		"behind, two recoveries ago":        {state(1, 49, first, 49), twice, ""},
		"ahead, two recoveries ago":         {state(1, 60, first, 60), twice, "generation 2 began with only 50"},
		"older than the record":             {state(1, 49, first, 49), forgetful, "does not say"},
		"at the start of the last one":      {state(2, 50, first, 50), forgetful, ""},
		"of a skipped generation":           {state(2, 51, second, 0), skipped, "began without them"},
		"between a base and a lower one":    {state(1, 45, first, 45), skipped, "generation 3 began with only 40"},
		"of a generation yet to come":       {state(3, 60, term(3, 1), 0), once, "only generation 2"},
		"of a generation formed twice":      {formedAgain, once, "another branch"},
		"never written":                     {&metapb.CopyState{Generation: 9, Empty: true}, once, ""},
		"unreadable in a running group":     {&metapb.CopyState{Generation: 2, Unreadable: true}, once, ""},
		"unreadable and left out":           {&metapb.CopyState{Generation: 1, Unreadable: true}, once, "unreadable"},
		"a void child that never served":    {state(2, 50, first, 50), voidChild, ""},
		"a void child with its own entries": {state(2, 52, second, 0), voidChild, "only generation 0"},
		"of an unknown shard":               {state(1, 5, first, 0), Others{}, "no shard"},
	} {
		if v := Judge(c.state, c.others); v.Covered != (c.reason == "") || !strings.Contains(v.Reason, c.reason) {
			t.Errorf("%s: got %+v, want the reason %q", name, v, c.reason)
		}
	}
}

func TestTheRecordOfEarlierGenerationsIsBounded(t *testing.T) {
	var formations []*metapb.Formation
	for g := uint32(1); g < 40; g++ {
		formations = append(formations, &metapb.Formation{BaseIndex: uint64(10 * g), BaseTerm: term(g, 1)})
	}
	for g := uint32(1); g < 40; g++ {
		if v := Judge(state(g, uint64(10*g), term(g, 1), 0), recovered(formations...)); v.Covered != (40-g <= 17) {
			t.Errorf("a copy that has missed %d recoveries: %+v", 40-g, v)
		}
	}
}
