package verdict_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

// events parses steps such as "reset; put a 1 x; delete a 2; ready". Keys that begin with n are counters.
func events(steps string) (all []client.Event) {
	for step := range strings.SplitSeq(steps, ";") {
		var e client.Event
		var kind string
		fmt.Sscan(step, &kind, &e.Key, &e.Version, &e.Value)
		for e.Kind = client.EventPut; e.Kind.String() != kind; {
			e.Kind++
		}
		e.ValueOmitted = string(e.Value) == "omitted"
		all = append(all, e)
	}
	return all
}

func mirrorOf(steps string) *verdict.Mirror {
	m := verdict.NewMirror("n")
	for _, e := range events(steps) {
		m.Apply(e)
	}
	return m
}

func expect(t *testing.T, what string, err error, says string) {
	t.Helper()
	if (err == nil) != (says == "") || (err != nil && !strings.Contains(err.Error(), says)) {
		t.Errorf("%s: got %v, want %q", what, err, says)
	}
}

func TestAMirrorFindsPlantedBugsInEvents(t *testing.T) {
	for steps, says := range map[string]string{
		"reset; put n 5 7; put n 4 6; put n 5 7; put n 6 8; ready; progress; put n 9 9; put n2 3 1": "",
		"reset; delete a 1; ready; put a 2 x; expire a 3; put a 4 y":                                "",
		"reset; put n 5 7; ready; reset; put n 50 70; ready":                                        "",

		"put a 1 x":                                   "before the state began",
		"reset; ready; put a 2 x; put a 2 x":          "version 2 follows version 2",
		"reset; put a 2 x; ready; put a 1 y":          "version 1 follows version 2",
		"reset; put n 5 7; ready; put n 9 9":          `from "7" to "9"`,
		"reset; put n 5 7; put n 9 9":                 `from "7" to "9"`,
		"reset; ready; put n 5 2":                     `from "" to "2"`,
		"reset; ready; delete a 1":                    "whose put is missing",
		"reset; ready; put a 1 omitted":               "left out",
		"reset; ready; put n 1 2; reset; ready":       "a gap",
		"reset; delete a 1; ready; delete a 3; ready": "whose put is missing",
	} {
		expect(t, steps, mirrorOf(steps).Violation(), says)
	}
}

func TestAMirrorFindsEachDifferenceFromTheEndState(t *testing.T) {
	end := []client.Record{{Key: []byte("a"), Value: []byte("x"), Version: 5}}
	for steps, says := range map[string]string{
		"reset; put b 1 y; ready; put a 5 x; delete b 6":   "",
		"reset; put b 1 y; ready; reset; put a 5 x; ready": "",
		"reset; put a 5 x":                   "not complete",
		"reset; ready":                       "lacks a",
		"reset; ready; put a 4 x":            "at version 4",
		"reset; ready; put a 5 y":            `as "y"`,
		"reset; put b 1 y; ready; put a 5 x": `still has ["b"]`,
	} {
		expect(t, steps, mirrorOf(steps).Equals(end), says)
	}
}

func TestOnlyAStateAfterACompleteOneCountsAsALostHistory(t *testing.T) {
	got := mirrorOf("reset; put a 1 x; reset; ready; put a 2 x; reset; reset; ready; put a 3 x").Counts()
	if want := (verdict.Counts{Changes: 2, HistoryGone: 1}); got != want {
		t.Errorf("counted %+v, want %+v", got, want)
	}
}

type claim struct {
	fence uint64
	err   error
}

func (c *claim) Fence() uint64 { return c.fence }
func (c *claim) Err() error    { return c.err }

func TestALockFindsPlantedBugsInGrants(t *testing.T) {
	ended := errors.New("ended")
	for name, c := range map[string]struct {
		firstThen error
		second    claim
		says      string
	}{
		"one after the other":         {ended, claim{fence: 6}, ""},
		"a late report of an old one": {nil, claim{fence: 4, err: ended}, ""},
		"two at once":                 {nil, claim{fence: 6}, "before the holder of 5 was told"},
		"the same number":             {ended, claim{fence: 5}, "5 follows 5"},
		"a lower number":              {ended, claim{fence: 4}, "4 follows 5"},
	} {
		var lock verdict.Lock
		first := &claim{fence: 5}
		lock.Grant(first)
		first.err = c.firstThen
		lock.Grant(&c.second)
		expect(t, name, lock.Violation(), c.says)
	}
}
