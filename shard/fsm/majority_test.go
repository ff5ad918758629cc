package fsm

import (
	"bytes"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

func TestTheMajoritySyncGoesFromOnToOffOnlyThroughEnding(t *testing.T) {
	const off, on, ending = command.MajorityOff, command.MajorityOn, command.MajorityEnding
	x := newModeRig(t)
	x.set(command.Standby, 1, 0) // No mode holds the command back.
	version := x.state.Version()
	for i, step := range []struct{ set, want command.MajoritySync }{
		{off, off}, {on, on}, {on, on}, {off, on}, {ending, ending}, {on, on}, {ending, ending}, {ending, ending}, {off, off},
	} {
		applied := x.do(step.set.Command()).Applied
		x.restartAfter(0)
		if got := x.state.MajoritySync; got != step.want || applied != (step.set == step.want) {
			t.Errorf("step %d sets %v: the stage is %v, and the outcome says applied=%v", i, step.set, got, applied)
		}
	}
	if x.state.Version() != version {
		t.Error("the commands have used versions")
	}
}

func TestTheMajoritySyncNeedsItsLevel(t *testing.T) {
	x := newModeRig(t)
	x.state.Level = level.MajoritySync - 1
	if out := x.do(command.MajorityOn.Command()); out.Refusal != effect.AboveLevel || x.state.MajoritySync != command.MajorityOff {
		t.Errorf("the outcome is %+v, and the stage %v", out, x.state.MajoritySync)
	}
}

func TestChildrenAndLaterGenerationsKeepTheMajoritySync(t *testing.T) {
	for _, stage := range []command.MajoritySync{command.MajorityOn, command.MajorityEnding} {
		x := newModeRig(t)
		x.do(stage.Command())
		child, _, err := x.Inherit(x.engine.NewBatch(), x.Space(), nil)
		x.must(err)
		if recovered := x.state.InGeneration(3); child.MajoritySync != stage || recovered.MajoritySync != stage {
			t.Errorf("from %v, a child has %v, and a later generation %v", stage, child.MajoritySync, recovered.MajoritySync)
		}
	}
}

// Replicas of two releases compare the bytes of their states, so a shard without the rule must store what it did before.
func TestTheMajoritySyncPrecedesTheStateOfAnEarlierFormat(t *testing.T) {
	x := newModeRig(t)
	for _, change := range []func(){
		func() {},
		func() { x.gate(command.GateClosed, 1) },
		func() { x.freeze(1, "k", command.BeginFreeze) },
	} {
		change()
		s := x.State()
		without := s.encode()
		s.MajoritySync = command.MajorityEnding
		with := s.encode()
		if got, err := parseState(with); err != nil || got != s || without[0] > 7 || !bytes.Equal(with, append([]byte{8, 2}, without...)) {
			t.Errorf("%+v is stored as %x, and comes back as %+v, %v", s, with, got, err)
		}
		for _, prefix := range [][]byte{{8, 0}, {8, 3}, {8, 1, 8, 1}} {
			if _, err := parseState(append(prefix, without...)); err == nil {
				t.Errorf("a state is accepted after %x", prefix)
			}
		}
	}
}
