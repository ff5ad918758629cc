package upkeep

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// fakeReplica is a leader whose searches and proposals end when the test says so.
type fakeReplica struct {
	*Replica
	follows, ended, oldMember bool
	level                     level.Level
	conditions                fitness.Conditions
	searches                  []func()
	proposals                 []*fsm.Proposal
	stage                     command.MajoritySync
	term, applied, settled    uint64
	jumpedMs                  uint64
	lastIndex, version        uint64
}

func (f *fakeReplica) Leads() bool                     { return !f.follows }
func (f *fakeReplica) Ended() bool                     { return f.ended }
func (f *fakeReplica) Conditions() fitness.Conditions  { return f.conditions }
func (f *fakeReplica) Now() uint64                     { return f.jumpedMs + f.runner.config.Elapsed() }
func (f *fakeReplica) NextExpiry() uint64              { return fsm.NoneDue }
func (f *fakeReplica) CountExpired(*fsm.Proposal)      {}
func (f *fakeReplica) ResetTarget() uint64             { return 0 }
func (f *fakeReplica) PendingReset() fsm.TimeReset     { return fsm.TimeReset{} }
func (f *fakeReplica) LacksEarlyExpiry() bool          { return false }
func (f *fakeReplica) Level() level.Level              { return f.level }
func (f *fakeReplica) MembersSupport(level.Level) bool { return !f.oldMember }

func (f *fakeReplica) MajoritySync() command.MajoritySync { return f.stage }
func (f *fakeReplica) Term() uint64                       { return f.term }
func (f *fakeReplica) Applied() uint64                    { return f.applied }
func (f *fakeReplica) LastIndex() uint64                  { return f.lastIndex }
func (f *fakeReplica) Version() uint64                    { return f.version }
func (f *fakeReplica) Settled() uint64                    { return f.settled }

func (f *fakeReplica) Search(_ string, _ Search, done func()) { f.searches = append(f.searches, done) }

func (f *fakeReplica) Propose(c command.Command, done func(*fsm.Proposal)) {
	f.proposals = append(f.proposals, &fsm.Proposal{Command: c, Done: done})
}

func (f *fakeReplica) endProposal(failure *kvpb.ErrorDetail) {
	p := f.proposals[len(f.proposals)-1]
	p.Failure = failure
	p.Done(p)
}

// fakeTask never runs out of work, if it has any.
type fakeTask struct{ due bool }

func (t fakeTask) Due() bool                 { return t.due }
func (fakeTask) Begin() Search               { return func(*fsm.Machine) error { return nil } }
func (fakeTask) Commands() []command.Command { return []command.Command{{Kind: command.Tick}} }
func (fakeTask) Done(*fsm.Proposal) bool     { return true }

func newRunner(replicas int, target level.Level) (*Runner, []*fakeReplica) {
	all, fakes := make([]*Replica, replicas), make([]*fakeReplica, replicas)
	u := NewRunner(Config{
		Replicas: slices.Values(all), Workers: maxRaises / 2,
		Elapsed: func() uint64 { return 1 }, TargetLevel: func() level.Level { return target },
		WantsMajority: func() bool { return false }, HasRouters: func() bool { return true },
	})
	for i := range all {
		f := &fakeReplica{level: level.Oldest}
		f.Replica = u.NewReplica(ident.ShardID(i+1), f, f, fakeTask{})
		f.reclaim.clean = true
		all[i], fakes[i] = f.Replica, f
	}
	return u, fakes
}

func wantProposals(t *testing.T, fakes []*fakeReplica, want ...int) {
	t.Helper()
	for i, f := range fakes {
		if len(f.proposals) != want[i] {
			t.Fatalf("replica %d has made %d proposals, want %d", i, len(f.proposals), want[i])
		}
	}
}

func TestAllKindsOfWorkHaveTheSameGuards(t *testing.T) {
	for name, c := range map[string]struct {
		follows, ended bool
		belowFloor     bool
		conditions     fitness.Conditions
		want           []kind
	}{
		"leader":   {want: []kind{expiring, reclaiming, trimming, counting, raising, settingMajority, resetting, redating}},
		"follower": {follows: true},
		"split":    {ended: true},
		"stopping": {conditions: fitness.Stopping},
		"damaged":  {conditions: fitness.Suspended, want: []kind{raising, settingMajority}},
		"stalled":  {conditions: fitness.WritesStalled, want: []kind{raising, settingMajority}},

		"below the floor":              {belowFloor: true, want: []kind{rising}},
		"below the floor, and damaged": {belowFloor: true, conditions: fitness.Suspended, want: []kind{rising}},
		"below the floor, and split":   {belowFloor: true, ended: true},
	} {
		for k := range kinds {
			u, fakes := newRunner(1, 0)
			f := fakes[0]
			f.follows, f.ended, f.conditions = c.follows, c.ended, c.conditions
			if c.belowFloor {
				f.level = level.Oldest - 1
			}
			f.tasks[k], u.countsDue = fakeTask{due: true}, true
			for range 2 { // the second round finds the task busy
				f.Tick()
				u.Tick(sweepTicks)
			}
			if steps := len(f.searches); steps > 1 || (steps == 1) != slices.Contains(c.want, k) {
				t.Errorf("%s: kind %d has begun %d steps", name, k, steps)
			}
		}
	}
}

func TestDamageThatIsFoundDuringASearchStopsTheProposal(t *testing.T) {
	_, fakes := newRunner(1, 0)
	f := fakes[0]
	f.tasks[expiring] = fakeTask{due: true}
	f.Tick()
	f.conditions = fitness.Suspended
	f.searches[0]()
	wantProposals(t, fakes, 0)
	f.conditions = 0
	f.Tick()
	f.searches[1]()
	wantProposals(t, fakes, 1)
}

func TestOnlyAnAppliedStepIsFollowedAtOnce(t *testing.T) {
	_, fakes := newRunner(1, 0)
	f := fakes[0]
	f.tasks[expiring] = fakeTask{due: true}
	f.Tick()
	f.searches[0]()
	f.endProposal(nil)
	f.searches[1]()
	f.endProposal(&kvpb.ErrorDetail{})
	if len(f.searches) != 2 || !f.NeedsTicks() {
		t.Errorf("after a failure: %d searches, needs ticks: %v", len(f.searches), f.NeedsTicks())
	}
}

func TestAWorkerCountsOneShardAtATimeAndReturnsToADamagedOne(t *testing.T) {
	u, fakes := newRunner(3, 0)
	for _, f := range fakes {
		f.NoteCounters(true)
	}
	fakes[0].conditions = fitness.Suspended
	u.Tick(1)
	u.Tick(2)
	fakes[1].endProposal(nil)
	wantProposals(t, fakes, 0, 1, 0)
	u.Tick(3)
	for _, f := range fakes[1:] { // after a shard's last step, the next shard needs no tick
		f.NoteCounters(false)
		f.endProposal(nil)
	}
	u.Tick(4)
	wantProposals(t, fakes, 0, 2, 1)
	fakes[0].conditions = 0
	u.Tick(5)
	wantProposals(t, fakes, 1, 2, 1)
}

func TestASweepRaisesAFewShardsWhoseMembersSupportTheLevel(t *testing.T) {
	u, fakes := newRunner(4, level.Oldest+1)
	fakes[0].oldMember = true
	u.Tick(sweepTicks)
	u.Tick(sweepTicks + 1)
	wantProposals(t, fakes, 0, 1, 1, 0)
	u.Tick(2 * sweepTicks)
	wantProposals(t, fakes, 0, 1, 1, 1)
}

func TestOneSweepRaisesAllShardsToTheFloorOnceTheClusterIsThere(t *testing.T) {
	for target, want := range map[level.Level]int{level.Oldest - 1: 0, level.Oldest: 1, level.Oldest + 1: 1} {
		u, fakes := newRunner(2*maxRaises, target)
		for i, f := range fakes {
			f.level, f.oldMember = level.First, i%2 == 0
		}
		u.Tick(sweepTicks)
		wantProposals(t, fakes, slices.Repeat([]int{want}, len(fakes))...)
		for _, p := range fakes[1].proposals {
			if p.Command.Kind != command.RaiseLevel || p.Command.Level() != level.Oldest {
				t.Errorf("in a cluster at level %d, a shard proposes %+v", target, p.Command)
			}
		}
	}
}
