package store

import (
	"fmt"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

const shopPrefix = "{__ns:shop__}"

func countersCall(prefixes ...string) *kvpb.Request {
	ask := &kvpb.CountersRequest{}
	for _, prefix := range prefixes {
		ask.Namespaces = append(ask.Namespaces, []byte(prefix))
	}
	return &kvpb.Request{Call: &kvpb.Request_Counters{Counters: ask}}
}

// newRigWithUncountedKeys has just risen from a level without counters, with 40 keys.
func newRigWithUncountedKeys(t *testing.T, change func(*Config)) *txnRig {
	x := newRigAt(t, level.First, 1, change)
	for i := range 40 {
		x.logBelowFloor(putCall(fmt.Sprint(shopPrefix, "3:", 10+i), "value"))
	}
	x.rise()
	return x
}

func TestALeaderCountsOlderKeysOneStepInEachTick(t *testing.T) {
	x := newRigWithUncountedKeys(t, func(c *Config) { c.CountStepBytes = 1 })
	if x.must(countersCall(shopPrefix)).GetCounters().Complete {
		t.Fatal("40 steps have taken less than 40 ticks")
	}
	x.must(deleteCall(shopPrefix + "3:10"))
	x.must(deleteCall(shopPrefix + "3:49"))
	x.pass(45 * x.config.TickEvery)
	got := x.must(countersCall("__ns:other__:", shopPrefix)).GetCounters()
	if !got.Complete {
		t.Fatal("the count has not ended")
	}
	counters, err := keys.ParseCounters(got.Counters[1])
	if want := (keys.Amount{Keys: 38, Bytes: 38 * uint64(len(shopPrefix+"3:10value"))}); err != nil || counters[3] != want || len(got.Counters[0]) > 0 {
		t.Errorf("got %v and %q, want %v: %v", counters, got.Counters[0], want, err)
	}
	x.wantRefusal(x.send(countersCall("")), kvpb.Reason_REASON_INVALID_ARGUMENT, "prefixes")
	x.pass(3 * time.Second)
	if !x.driver.Quiesced(1) {
		t.Error("the group stays awake")
	}
}

// badBlockEngine has a block that scans meet while damaged is set.
type badBlockEngine struct {
	engine.Engine
	damaged *bool
}

type badBlockView struct {
	engine.View
	damaged *bool
}

func (e badBlockEngine) View(space engine.Space) (engine.View, error) {
	view, err := e.Engine.View(space)
	return badBlockView{view, e.damaged}, err
}

func (v badBlockView) Iterate(lower, upper []byte) (engine.Iterator, error) {
	if *v.damaged {
		return nil, engine.ErrDamaged
	}
	return v.View.Iterate(lower, upper)
}

// A Count that meets the damage stays in the log, and no later entry could ever be applied.
func TestADamagedOnlyCopyIsNotCountedAndKeepsServing(t *testing.T) {
	damaged := false
	x := newRigWithUncountedKeys(t, func(c *Config) { c.Engine = badBlockEngine{c.Engine, &damaged}; c.CountStepBytes = 1 })
	damaged = true
	x.noteDamagedSpace(x.handle().view.Space(), engine.ErrDamaged)
	for range 5 {
		x.pass(time.Second)
		x.must(putCall("key", "value"))
		x.must(getCall("key"))
	}
}
