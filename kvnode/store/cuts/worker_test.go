package cuts

import (
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/engine"
)

const (
	drain   = kvpb.CutStep_CUT_STEP_DRAIN
	pin     = kvpb.CutStep_CUT_STEP_PIN
	confirm = kvpb.CutStep_CUT_STEP_CONFIRM
	release = kvpb.CutStep_CUT_STEP_RELEASE
)

// rig is a leader without open transactions, whose applier takes a pin when the test says so.
type rig struct {
	*Replica
	nowMs, applied                     uint64
	follows, diskLow, draining, paused bool
	snapshots                          int // taken and not released
	pinTaken                           func(*Pin, error)
}

func newRig() *rig {
	x := &rig{applied: 5}
	s := New(Config{
		MaxWait: time.Second, MaxPause: time.Second, PinLifetime: time.Minute, Log: slog.New(slog.DiscardHandler),
		Elapsed: func() uint64 { return x.nowMs }, DiskLow: func() bool { return x.diskLow }, DiskTight: func() bool { return x.diskLow },
	})
	x.Replica = s.NewWorker(func(engine.FixedView) { x.snapshots-- }).NewReplica(1, &metapb.Shard{}, x, nil)
	return x
}

func (x *rig) Leads() bool                            { return !x.follows }
func (x *rig) HoldHistory()                           {}
func (x *rig) PauseWrites()                           { x.paused = true }
func (x *rig) ResumeWrites()                          { x.paused = false }
func (x *rig) AppliedAll() (uint64, bool)             { return x.applied, true }
func (x *rig) TakePin(_ bool, done func(*Pin, error)) { x.pinTaken = done }

func (x *rig) Drain(done func(*kvpb.ErrorDetail)) func() {
	x.draining = true
	done(nil)
	return func() { x.draining = false }
}

func (x *rig) runApplier() {
	if done := x.pinTaken; done != nil {
		x.pinTaken = nil
		x.snapshots++
		done(&Pin{index: x.applied}, nil)
	}
}

func (x *rig) step(step kvpb.CutStep) *call {
	c := &call{}
	x.worker.Step(1, x.Replica, c, &kvpb.CutStepRequest{Cut: 7, Step: step})
	return c
}

func (x *rig) takePin() {
	x.step(drain)
	x.step(pin)
	x.runApplier()
}

// call records how it is answered.
type call struct{ trace string }

func (c *call) Admit() *kvpb.ErrorDetail       { return nil }
func (c *call) Respond(*kvpb.Response)         { c.trace += "ok" }
func (c *call) RespondIfLeader(*kvpb.Response) { c.trace += "round" }
func (c *call) Refuse(*kvpb.ErrorDetail)       { c.trace += "refused" }

func TestOnlyAnUnchangedShardConfirmsItsPinAndOnlyWithARound(t *testing.T) {
	for applied, want := range map[uint64]string{5: "round", 6: "refused"} {
		x := newRig()
		x.takePin()
		x.applied = applied
		got := x.step(confirm).trace
		p, _ := x.worker.use(1, 7, 5)
		if got != want || (p != nil) != (want == "round") || x.paused || x.draining {
			t.Errorf("at index %d: got %q and the pin %v, with %+v", applied, got, p, x)
		}
	}
}

func TestAnAttemptThatEndsEarlyLeavesNothingBehind(t *testing.T) {
	for name, end := range map[string]func(*rig){
		"timeout":    func(x *rig) { x.nowMs += 1000 },
		"new leader": func(x *rig) { x.follows = true },
		"release":    func(x *rig) { x.step(release) },
		"close":      func(x *rig) { x.worker.Close() },
	} {
		for takenBefore, want := range map[bool]string{true: "ok", false: "refused"} {
			x := newRig()
			x.step(drain)
			c := x.step(pin)
			if takenBefore {
				x.runApplier()
			}
			end(x)
			x.worker.Tick()
			x.runApplier()
			if c.trace != want || x.paused || x.draining || x.snapshots != 0 || x.step(confirm).trace != "refused" {
				t.Errorf("%s: got %q, want %q, with %+v", name, c.trace, want, x)
			}
		}
	}
}

func TestALostPinIsCountedByItsCause(t *testing.T) {
	for cause, lose := range map[string]func(*rig){
		"expired":  func(x *rig) { x.nowMs += 60_000 },
		"disk_low": func(x *rig) { x.diskLow = true },
	} {
		x := newRig()
		x.takePin()
		x.step(confirm)
		lose(x)
		x.worker.Tick()
		m := x.service.metrics
		if held, lost := testutil.ToFloat64(m.held), testutil.ToFloat64(m.lost.WithLabelValues(cause)); held != 0 || lost != 1 || x.snapshots != 0 {
			t.Errorf("%s: %v pins are held, %v are lost, and %d snapshots remain", cause, held, lost, x.snapshots)
		}
	}
}
