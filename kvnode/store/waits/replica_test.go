package waits

import (
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// rig is a leader that has room for two Waits.
type rig struct {
	*Replica
	nowMs     uint64
	notLeader *kvpb.ErrorDetail
	reads     []func(*kvpb.Response)
}

func newRig() *rig {
	x := &rig{}
	x.Replica = New(Config{MaxBytes: 200, Elapsed: func() uint64 { return x.nowMs }}).NewWorker().NewReplica(1, x)
	return x
}

func (x *rig) CheckLeader() *kvpb.ErrorDetail                  { return x.notLeader }
func (x *rig) ReadVersion(_ []byte, done func(*kvpb.Response)) { x.reads = append(x.reads, done) }

func (x *rig) wait(key string) *call {
	c := &call{}
	x.Begin(c, &kvpb.WaitRequest{Key: []byte(key), Id: 7, WaitMs: 2 * maxWaitMs}, 100)
	return c
}

type call struct {
	got  []*kvpb.Response
	gone bool
}

func (c *call) Respond(r *kvpb.Response)   { c.got = append(c.got, r) }
func (c *call) Refuse(d *kvpb.ErrorDetail) { c.Respond(kvpb.ErrorResponse(d)) }
func (c *call) WaitUntil(ms uint32) uint64 { return uint64(ms) }
func (c *call) Gone() bool                 { return c.gone }

func atVersion(version uint64) *kvpb.Response {
	return &kvpb.Response{Answer: &kvpb.Response_Get{Get: &kvpb.GetResponse{Version: version}}}
}

func TestAWriteDuringTheComparisonAnswersOnceWithTheNewestVersion(t *testing.T) {
	x := newRig()
	a, b := x.wait("a"), x.wait("b")
	if !x.Any() {
		t.Fatal("the applier would not report its writes")
	}
	x.Wake([]Write{WriteOf([]byte("a"), 4), WriteOf([]byte("a"), 5)})
	x.reads[0](atVersion(4))
	x.reads[1](atVersion(0))
	if len(a.got) != 1 || a.got[0].GetWait().Version != 5 || len(b.got) != 0 {
		t.Errorf("the changed key got %v, and the other %v", a.got, b.got)
	}
}

func TestEveryEndOfAWaitFreesItsMemory(t *testing.T) {
	for name, end := range map[string]func(*rig, *call){
		"write":         func(x *rig, _ *call) { x.Wake([]Write{WriteOf([]byte("a"), 1)}) },
		"earlier write": func(x *rig, _ *call) { x.reads[0](atVersion(1)) },
		"failed read":   func(x *rig, _ *call) { x.reads[0](kvpb.ErrorResponse(&kvpb.ErrorDetail{})) },
		"cancellation":  func(x *rig, _ *call) { x.Begin(&call{}, &kvpb.WaitRequest{Key: []byte("a"), Id: 7, Cancel: true}, 100) },
		"time":          func(x *rig, _ *call) { x.nowMs = maxWaitMs },
		"disconnection": func(_ *rig, c *call) { c.gone = true },
		"new leader":    func(x *rig, _ *call) { x.notLeader = &kvpb.ErrorDetail{} },
		"close":         func(x *rig, _ *call) { x.worker.Close() },
	} {
		x := newRig()
		c := x.wait("a")
		x.worker.Tick(expiryTicks)
		if len(c.got) != 0 {
			t.Fatalf("the Wait has ended without a cause: %v", c.got)
		}
		end(x, c)
		x.worker.Tick(expiryTicks)
		if len(c.got) != 1 || x.Any() || x.worker.service.Count() != 0 {
			t.Errorf("%s: got %v, and %d Waits are left", name, c.got, x.worker.service.Count())
		}
		x.notLeader = nil
		x.wait("a")
		if second, third := x.wait("b"), x.wait("c"); len(second.got) != 0 || len(third.got) != 1 {
			t.Errorf("%s: with room for two, the second Wait got %v and the third %v", name, second.got, third.got)
		}
	}
}
