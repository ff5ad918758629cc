package script

import (
	"context"
	"errors"
	"testing"
	"time"
)

// refusingPacer aborts a run at its tenth call.
type refusingPacer struct{ calls int }

var errRefused = errors.New("refused")

func (p *refusingPacer) Pace(<-chan struct{}) error {
	if p.calls++; p.calls == 10 {
		return errRefused
	}
	return nil
}

func (*refusingPacer) Blocked(wait func()) { wait() }

func (*refusingPacer) Computed() time.Duration { return 0 }

func TestEveryKindOfLoopReachesThePacerAndCannotCatchItsError(t *testing.T) {
	engine := NewEngine(Config{})
	for _, source := range []string{
		"while true do end",
		"while true do pcall(function() while true do end end) end",
		"while true do redis.call('ping') end",
		"return string.find(string.rep('a', 200), 'a*a*a*a*a*a*a*a*b')",
	} {
		script, err := Compile([]byte(source))
		if err != nil {
			t.Fatal(err)
		}
		pong := func([][]byte, int) ([]byte, error) { return []byte("+PONG\r\n"), nil }
		if _, err := engine.Run(context.Background(), script, Request{Proto: 2, Pacer: &refusingPacer{}, Call: pong}, nil); err != errRefused {
			t.Errorf("%s: %v", source, err)
		}
	}
}

func TestOneUserLeavesALargeRunToTheOthers(t *testing.T) {
	for owner, want := range map[string]int{"": maxLargeRuns, "ann": maxLargeRuns - 1} {
		var runs largeRuns
		admitted := 0
		for runs.take(owner) == nil {
			admitted++
		}
		if otherFits := runs.take("bob") == nil; admitted != want || otherFits != (owner != "") {
			t.Errorf("%q got %d runs; another user fits: %v", owner, admitted, otherFits)
		}
		freed := runs.take(owner)
		runs.release(owner)
		<-freed
	}
}
