package fsm

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/shard/command"
)

// R38. A follower may omit the trial of a part only if no later command depends on its work.
func TestTheTrialOfAPartUsesTheBudgetOfItsEntryOnFollowersToo(t *testing.T) {
	grow := command.Command{Kind: command.SetRange, Key: []byte("k"), Value: []byte("v"), Number: command.MaxValue - 1}
	h := stepHarness(t)
	h.entry = []*Proposal{
		{Command: prepareOf(1, slices.Repeat([]command.Command{grow}, command.MaxOutput/command.MaxValue)...)},
		{Command: command.Command{Kind: command.Append, Key: []byte("refused"), Value: []byte("v")}},
	}
	h.endEntry()
	h.entry = []*Proposal{{Command: prepareOf(2, incrementOf("untried"))}}
	h.endEntry()
	h.run.Bound = nil
	h.endRun()
	h.expect(0, finishOf(2, true))
	h.expectValue("refused", "")
	h.expectValue("untried", "1")
}

// R38. Followers omit the trial of plain writes, so it must not count on the leader either.
func TestLeaderAndFollowerCountTheSameWorkForAPart(t *testing.T) {
	guarded := plainPut("k")
	guarded.Condition.Guard = command.IfAbsent
	for _, op := range []command.Command{plainPut("k"), incrementOf("k"), guarded, readOf("k")} {
		var used []int
		for _, leads := range []bool{true, false} {
			h := stepHarness(t)
			h.expect(0, incrementOf("k"))
			h.entry = []*Proposal{{Command: prepareOf(1, incrementOf("n"), op)}, {Command: command.Command{Kind: command.Tick}}}
			h.endEntry()
			if !leads {
				h.run.Bound = nil
			}
			h.endRun()
			used = append(used, h.machine.evaluator.Work+h.machine.bytesReturned)
		}
		if used[0] != used[1] {
			t.Errorf("with an operation of kind %d, the leader counts %d bytes and a follower %d", op.Kind, used[0], used[1])
		}
	}
}

// R38. The same holds for a transaction that only validates reads.
func TestAValidationUsesTheBudgetOfItsEntryOnFollowersToo(t *testing.T) {
	var used []int
	for _, leads := range []bool{true, false} {
		h := rangesHarness(t)
		h.expect(0, plainPut("k"))
		h.entry = []*Proposal{{Command: largeTxnOf(countOf("a", "z", 1))}, {Command: command.Command{Kind: command.Tick}}}
		h.endEntry()
		if !leads {
			h.run.Bound = nil
		}
		h.endRun()
		used = append(used, h.machine.evaluator.Work)
	}
	if used[0] == 0 || used[0] != used[1] {
		t.Errorf("the leader counts %d bytes and a follower %d", used[0], used[1])
	}
}
