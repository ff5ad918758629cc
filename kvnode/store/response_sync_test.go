package store

import (
	"errors"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine/mem"
)

// syncedSteps make the four steps that must be durable before their responses.
var syncedSteps = map[string]func(*txnRig) *kvpb.Request{
	"prepare": func(x *txnRig) *kvpb.Request { return prepareCall(x.attempt(1), puts("k")) },
	"decide":  func(x *txnRig) *kvpb.Request { return decideCall(x.attempt(1), puts("k")) },
	"abort":   func(x *txnRig) *kvpb.Request { return abortCall(x.attempt(1)) },
	"finish":  func(x *txnRig) *kvpb.Request { return finishCall(x.prepare(1, "k"), true) },
}

func TestAStepAndItsRepeatAreAnsweredOnlyAfterASync(t *testing.T) {
	for name, step := range syncedSteps {
		t.Run(name, func(t *testing.T) {
			x := newTxnRig(t)
			call := step(x)
			call.Target = x.target()
			answered := 0
			for range 2 { // the second changes nothing, and reports what the first did
				x.Submit(&Request{Call: call, Respond: func(_ *Request, response *kvpb.Response) {
					answered++
					if unsynced := x.engine().Unsynced(); unsynced > 0 || response.GetError() != nil {
						t.Errorf("got %v while %d batches were not synced", response, unsynced)
					}
				}})
				x.runUntilIdle()
			}
			if answered > 0 || x.engine().Unsynced() == 0 {
				t.Fatalf("%d responses and %d unsynced batches before the syncer ran", answered, x.engine().Unsynced())
			}
			if x.driver.SyncResponses(); answered != 2 {
				t.Errorf("%d responses after one sync", answered)
			}
		})
	}
}

func TestEveryExpectedWriteArrives(t *testing.T) {
	x := newAlwaysRig(t)
	a := x.prepare(1, "k")
	x.send(prepareCall(x.attempt(2), puts("k"))) // these two meet the lock
	x.waits(putCall("k", "v"))
	x.must(putCall("other", "v"))
	x.must(finishCall(a, true))
	if n := x.responseSyncer.coming.Load(); n != 0 {
		t.Errorf("%d writes are coming after all were answered", n)
	}
}

func TestASyncWaitsOnlyForWritesThatAreComingAndNotBeyondItsLimit(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for arrival, want := range map[time.Duration]time.Duration{maxGather / 2: maxGather / 2, time.Hour: maxGather} {
			syncer, began := newResponseSyncer(nil), time.Now()
			syncer.gather(time.After(maxGather))
			syncer.expect()
			write := time.AfterFunc(arrival, syncer.arrive)
			syncer.gather(time.After(maxGather))
			write.Stop()
			if waited := time.Since(began); waited != want {
				t.Errorf("it waited %v for a write that took %v", waited, arrival)
			}
		}
	})
}

func TestOtherRequestsAndTheReleaseOfLocksDoNotWaitForTheSync(t *testing.T) {
	x := newTxnRig(t)
	a := x.prepare(1, "k")
	get := x.waits(getCall("k"))
	finish := x.submit(finishCall(a, true))
	others := []*pendingCall{get, x.submit(putCall("other", "v")), x.submit(forgetCall(x.attempt(2)))}
	x.runUntilIdle()
	for i, p := range others {
		if p.Response == nil || p.GetError() != nil {
			t.Errorf("request %d: %v", i, p.Response)
		}
	}
	if finish.Response != nil {
		t.Errorf("the step did not wait: %v", finish.Response)
	}
}

// Its transaction holds locks in other shards until the response arrives.
func TestARefusedStepDoesNotWaitForASync(t *testing.T) {
	x := newTxnRig(t)
	x.prepare(1, "k")
	p := x.submit(prepareCall(x.attempt(2), puts("k")))
	x.runUntilIdle()
	x.wantRefusal(p, reasonBusy, "holds a key")
}

func TestStepsDoNotWaitIfTheSettingIsOff(t *testing.T) {
	unsynced := newTxnRig(t)
	unsynced.SetTxnSync(false)
	if p := unsynced.apply(prepareCall(unsynced.attempt(1), puts("k"))); p.GetTxnPrepare() == nil {
		t.Errorf("with txn.sync off: %v", p.Response)
	}
	unsynced.SetTxnSync(true)
	p := unsynced.submit(abortCall(unsynced.attempt(2)))
	if unsynced.runUntilIdle(); p.Response != nil {
		t.Errorf("with txn.sync on again: %v", p.Response)
	}
}

func TestAStepIsUnknownIfItsSyncFails(t *testing.T) {
	var fault error
	x := newTxnRig(t, func(c *Config) { c.Fault = func(err error) { fault = err } })
	p := x.submit(decideCall(x.attempt(1), puts("k")))
	x.runUntilIdle()
	broken := errors.New("the disk is gone")
	x.engine().Inject(func(mem.Operation) mem.Fault { return mem.Fault{Err: broken} })
	x.driver.SyncResponses()
	if p.GetError().GetKind() != kvpb.Kind_KIND_UNKNOWN || !errors.Is(fault, broken) {
		t.Errorf("got %v, and the fault %v", p.Response, fault)
	}
}

func TestABackgroundFinishWaitsForASyncThatHasAnotherCause(t *testing.T) {
	for name, cause := range map[string]func(*txnRig){
		"a read of its key":  func(x *txnRig) { x.must(getCall("k")) },
		"a write of its key": func(x *txnRig) { x.must(putCall("k", "v")) },
		"the next part":      func(x *txnRig) { x.prepare(2, "k") },
		"its time limit":     func(x *txnRig) { x.pass(maxBackgroundWaitMs * time.Millisecond) },
		"a stop":             func(x *txnRig) { x.responseSyncer.flush() },
		"the state syncer": func(x *txnRig) {
			x.driver.Sync()
			x.pass(x.config.TickEvery)
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := newAlwaysRig(t)
			call := finishCall(x.prepare(1, "k"), true)
			call.GetTxnFinish().Background = true
			finish := x.waits(call)
			x.must(forgetCall(x.attempt(9)))
			x.must(getCall("other"))
			x.pass(x.config.TickEvery)
			if finish.Response != nil || x.engine().Unsynced() == 0 {
				t.Fatalf("before any cause: got %v with %d unsynced batches", finish.Response, x.engine().Unsynced())
			}
			cause(x)
			if finish.GetTxnFinish() == nil || x.engine().Unsynced() > 0 {
				t.Errorf("got %v with %d unsynced batches", finish.Response, x.engine().Unsynced())
			}
		})
	}
}
