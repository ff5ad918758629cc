package upkeep

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

const off, on, ending = command.MajorityOff, command.MajorityOn, command.MajorityEnding

// majorityScene is one leader, and its store's plan.
type majorityScene struct {
	*fakeReplica
	t     *testing.T
	wants bool
}

func newMajorityScene(t *testing.T, stage command.MajoritySync) *majorityScene {
	u, fakes := newRunner(1, 0)
	x := &majorityScene{fakeReplica: fakes[0], t: t}
	x.level, x.stage, x.term, x.applied, x.settled = level.MajoritySync, stage, 1, 10, 10
	u.config.WantsMajority = func() bool { return x.wants }
	return x
}

// expect lets a sweep pass, and checks which stages it has proposed.
func (x *majorityScene) expect(want ...command.MajoritySync) {
	x.t.Helper()
	before := len(x.proposals)
	x.Tick()
	x.runner.Tick(sweepTicks)
	var got []command.MajoritySync
	for _, p := range x.proposals[before:] {
		got = append(got, command.MajoritySync(p.Command.Number))
	}
	if !slices.Equal(got, want) {
		x.t.Fatalf("at the stage %v, the leader proposes %v, want %v", x.stage, got, want)
	}
}

func (f *fakeReplica) applyStage() {
	p := f.proposals[len(f.proposals)-1]
	f.stage, p.Outcome.Applied = command.MajoritySync(p.Command.Number), true
	f.applied++
	f.endProposal(nil)
}

func TestALeaderTurnsTheMajoritySyncOnOnceItsShardHasTheLevel(t *testing.T) {
	x := newMajorityScene(t, off)
	x.expect()
	x.wants, x.level = true, level.MajoritySync-1
	x.expect()
	x.level++
	x.expect(on)
	x.applyStage()
	x.expect()
	if x.NeedsTicks() {
		t.Error("the leader cannot quiesce")
	}
}

func TestALeaderStaysAwakeUntilEndingIsSettledAndThenRelaxes(t *testing.T) {
	x := newMajorityScene(t, on)
	x.expect(ending)
	x.applyStage()
	x.expect()
	if !x.NeedsTicks() {
		t.Error("the leader would quiesce, and hear of no syncs")
	}
	x.settled = x.applied
	x.applied += 5 // Later writes need not be settled.
	x.expect(off)
	x.applyStage()
	x.expect()
	if x.NeedsTicks() {
		t.Error("the leader cannot quiesce")
	}
}

func TestALeaderRelaxesOnlyAfterAnEndingOfItsOwnTerm(t *testing.T) {
	x := newMajorityScene(t, ending)
	x.expect(ending)
	x.applyStage()
	x.settled = x.applied
	x.term += 2
	x.expect(ending)
	x.endProposal(&kvpb.ErrorDetail{})
	x.expect(ending)
	x.applyStage()
	x.settled = x.applied
	x.expect(off)
}

func TestAnOnWithAnUnknownOutcomeVoidsTheEndingBeforeIt(t *testing.T) {
	x := newMajorityScene(t, on)
	x.expect(ending)
	x.applyStage()
	x.settled, x.wants = x.applied, true
	x.expect(on)
	x.endProposal(&kvpb.ErrorDetail{})
	x.wants = false
	x.expect(ending)
}

func TestASweepChangesTheMajoritySyncOfAFewShards(t *testing.T) {
	u, fakes := newRunner(5, 0)
	for _, f := range fakes {
		f.level, f.stage = level.MajoritySync, on
		f.Tick()
	}
	u.Tick(sweepTicks)
	wantProposals(t, fakes, 1, 1, 0, 0, 0)
	fakes[0].applyStage() // Its Ending does not settle, which holds back no other shard.
	u.Tick(2 * sweepTicks)
	wantProposals(t, fakes, 1, 1, 1, 1, 0)
}
