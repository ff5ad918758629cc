package feed

import (
	"fmt"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// rig leads a shard of generation 2, whose history has the versions above 10 up to 20.
type rig struct {
	*Replica
	nowMs     uint64
	notLeader *kvpb.ErrorDetail
	proposals []*fsm.Proposal
}

func newRig() *rig {
	x := &rig{nowMs: 1}
	s := New(Config{Workers: 1, Retain: time.Minute, Hold: time.Hour, ShardBytes: 1 << 20, Elapsed: x.Now})
	x.Replica = s.NewWorker(func(yield func(*Replica) bool) { yield(x.Replica) }).NewReplica(1, &metapb.Shard{Generation: 2}, x)
	x.NoteHistory(recordedUpTo(20))
	return x
}

func recordedUpTo(version uint64) *fsm.History {
	return &fsm.History{Recording: true, Floor: 10, Version: version}
}

func (x *rig) Serves() bool                   { return x.notLeader == nil }
func (x *rig) CheckLeader() *kvpb.ErrorDetail { return x.notLeader }
func (x *rig) Now() uint64                    { return x.nowMs }

func (x *rig) Propose(c command.Command, done func(*fsm.Proposal)) {
	x.proposals = append(x.proposals, &fsm.Proposal{Command: c, Done: done})
}

func (x *rig) pass(d time.Duration) {
	x.nowMs += uint64(d.Milliseconds())
	x.worker.Tick(reviewTicks, false)
}

func (x *rig) ask(after *kvpb.FeedPosition) *call {
	return x.askFor(&kvpb.FeedPageRequest{After: after, WaitMs: 1000})
}

func at(generation uint32, version uint64) *kvpb.FeedPosition {
	return &kvpb.FeedPosition{Generation: generation, Version: version}
}

// call records what happens to it. Its ReadIndex round succeeds at once.
type call struct {
	page  *Page
	trace string
}

func (c *call) Respond(r *kvpb.Response)   { c.trace += fmt.Sprint(r.GetFeedPage().Reached.Version) }
func (c *call) Refuse(d *kvpb.ErrorDetail) { c.trace += d.Reason.String() }
func (c *call) Fail(err error)             { c.trace += err.Error() }
func (c *call) PassToReader()              { c.trace += "reader" }
func (c *call) WaitUntil(ms uint32) uint64 { return uint64(ms) }
func (c *call) Late() bool                 { return false }

func (c *call) CheckTerm() {
	c.trace += "check, "
	c.page.Confirmed()
}

func (c *call) Confirm() {
	c.trace += "round, "
	c.page.Confirmed()
}

func TestThePositionDecidesWhatBecomesOfAPage(t *testing.T) {
	for after, want := range map[*kvpb.FeedPosition]string{
		nil:       "check, 20",
		at(2, 9):  "REASON_HISTORY_GONE",
		at(2, 10): "reader",
		at(1, 15): "reader",
		at(2, 20): "",
		at(2, 21): "round, REASON_HISTORY_GONE",
		at(3, 20): "round, REASON_HISTORY_GONE",
	} {
		if got := newRig().ask(after).trace; got != want {
			t.Errorf("after %v: got %q, want %q", after, got, want)
		}
	}
}

func TestAWaitingPageEndsWithAChangeItsTimeOrItsLeader(t *testing.T) {
	for want, end := range map[string]func(*rig){
		"reader":               func(x *rig) { x.NoteHistory(recordedUpTo(21)) },
		"20":                   func(x *rig) { x.pass(time.Second) },
		"REASON_NOT_LEADER":    func(x *rig) { x.notLeader = &kvpb.ErrorDetail{Reason: kvpb.Reason_REASON_NOT_LEADER} },
		"REASON_SHUTTING_DOWN": func(x *rig) { x.worker.Close() },
	} {
		// A page with a filter is parked. The rig has no change in memory, so the filter cannot exclude any.
		for _, filter := range []*kvpb.FeedFilter{nil, {Root: true}} {
			x := newRig()
			c := x.askFor(&kvpb.FeedPageRequest{After: at(2, 20), WaitMs: 1000, Cursor: 1, Filter: filter})
			end(x)
			x.pass(0)
			if waiting := x.service.waitingPages.Load(); c.trace != want || waiting != 0 {
				t.Errorf("with the filter %v: got %q, want %q; %d pages wait", filter, c.trace, want, waiting)
			}
		}
	}
}

func TestPagesShareOneProposalToRecordAndAreRefusedIfItFails(t *testing.T) {
	x := newRig()
	x.NoteHistory(&fsm.History{})
	first, second := x.ask(nil), x.ask(nil)
	x.proposals[0].Fail(&kvpb.ErrorDetail{})
	if len(x.proposals) != 1 || first.trace != "REASON_BUSY" || second.trace != "REASON_BUSY" {
		t.Errorf("after %d proposals the pages got %q and %q", len(x.proposals), first.trace, second.trace)
	}
}

func TestRecordingStopsOnceNoWatchAndNoBackupNeedsIt(t *testing.T) {
	for heldUntilMs, lasts := range map[uint64]time.Duration{0: time.Minute, 3_600_000: time.Hour} {
		x := newRig()
		x.NoteHistory(&fsm.History{Recording: true, HeldUntilMs: heldUntilMs})
		x.ask(nil)
		x.pass(lasts - time.Second)
		early := len(x.proposals)
		x.pass(time.Second)
		if early != 0 || len(x.proposals) != 1 || x.proposals[0].Command.Number != recordingOff {
			t.Errorf("%d proposals before %v, and %d then", early, lasts, len(x.proposals))
		}
	}
}

func (x *rig) askFor(r *kvpb.FeedPageRequest) *call {
	c := &call{}
	c.page = x.NewPage(c, r)
	c.page.Serve()
	return c
}

func keepingValues() *fsm.History {
	h := recordedUpTo(20)
	h.Values.Keeping = true
	return h
}

// F24.
func TestValuesAreKeptFromTheFirstRequestUntilNoneHasComeForAWhile(t *testing.T) {
	x := newRig()
	c := x.askFor(&kvpb.FeedPageRequest{KeepValues: true})
	if len(x.proposals) != 1 || x.proposals[0].Command.Kind != command.FeedKeepValues || c.trace != "" {
		t.Fatalf("%d proposals, and the request got %q", len(x.proposals), c.trace)
	}
	x.NoteHistory(keepingValues())
	x.proposals[0].Done(x.proposals[0])
	if c.trace != "check, 20" {
		t.Errorf("the request got %q", c.trace)
	}
	x.pass(time.Minute - time.Second)
	x.ask(nil)
	early := len(x.proposals)
	x.pass(time.Second)
	if last := x.proposals[len(x.proposals)-1].Command; early != 1 || last.Kind != command.FeedKeepValues || last.Number != recordingOff {
		t.Errorf("%d proposals before the time, and then %+v", early, last)
	}
}

// A new leader may not have applied the change yet.
func TestAValueOfAFutureVersionTakesARound(t *testing.T) {
	for version, want := range map[uint64]string{20: "reader", 21: "round, reader"} {
		c := newRig().askFor(&kvpb.FeedPageRequest{Value: &kvpb.KeptValue{Number: 1, Version: version, Length: 2 << 20}})
		if c.trace != want || c.page.MinBytes() != 2<<20 || c.page.MaxBytes() != 2<<20 {
			t.Errorf("version %d: %q, with %d to %d bytes", version, c.trace, c.page.MinBytes(), c.page.MaxBytes())
		}
	}
}

// F25.
func TestKeptValuesAreTrimmedAlsoWhileABackupHoldsTheHistory(t *testing.T) {
	x := newRig()
	x.NoteHistory(&fsm.History{Recording: true, HeldUntilMs: 1 << 40, Values: fsm.KeptValues{First: 1, Next: 9}})
	task := &trim{replica: x.Replica, values: schedule{plan: fsm.Trim{Below: 5, OldestMs: 1}}}
	commands := task.Commands()
	if !task.Due() || len(commands) != 1 || commands[0].Kind != command.FeedTrimValues || commands[0].Number != 5 {
		t.Fatalf("due: %v; commands: %+v", task.Due(), commands)
	}
	if again := task.Done(&fsm.Proposal{Command: commands[0]}); again || task.Due() {
		t.Error("the values are trimmed again at once")
	}
	if x.nowMs += 70_000; !task.Due() {
		t.Error("old values stay")
	}
}
