package store

import (
	"fmt"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
)

// Each turn of the worker and the applier takes a long pipeline of writes, so a step of upkeep waits behind several.
func TestRemovalsKeepUpWithLongPipelines(t *testing.T) {
	const turns, perTurn = 40, 2 * fsm.MaxReap
	for prefix, write := range map[keys.Prefix]func(*txnRig, int){
		keys.Expiry: func(x *txnRig, turn int) {
			for i := range perTurn {
				x.submit(putFor(fmt.Sprint(turn, "/", i), "v", 1))
			}
		},
		keys.Nodes: func(x *txnRig, _ int) {
			x.submit(fillCall("h", 5000, "v")) // about perTurn nodes
			x.submit(deleteCall("h"))
		},
	} {
		x := newTxnRig(t, func(c *Config) { c.TurnBytes = 4 << 20 })
		for turn := range turns {
			write(x, turn)
			x.nowMs += 50
			x.driver.Tick()
			x.driver.Work(0)
			x.driver.Apply(0)
		}
		if left := stored(t, x.handle().view, prefix); left == 0 || left > turns*perTurn/4 {
			t.Errorf("%d of about %d records under %q are stored", left, turns*perTurn, prefix)
		}
		x.settle()
	}
}

func TestExpiredKeysThatStayAreAProblem(t *testing.T) {
	stalled := false
	x := newTxnRig(t, func(c *Config) { c.Stalled = func() bool { return stalled } })
	const written = 4 * fsm.MaxReap
	for i := range written {
		x.must(putFor(fmt.Sprint(i), "v", 1))
	}
	x.nowMs++
	x.driver.Tick()
	for stored(t, x.handle().view, keys.Expiry) == written {
		x.driver.Work(0)
		x.driver.Apply(0)
	}
	if left := stored(t, x.handle().view, keys.Expiry); left != written-fsm.MaxReap {
		t.Errorf("without writers, the first step has left %d keys", left)
	}
	stalled = true
	x.driver.Tick()
	expect := func(atLeast, atMost time.Duration, problem bool) {
		t.Helper()
		x.pass(2 * time.Second)
		if age := x.expiredAge(); age < atLeast || age > atMost || (&pdpb.StoreStats{Problems: x.Problems()}).HasProblem(pdpb.ProblemExpiryBehind) != problem {
			t.Fatalf("the age is %v, with the problems %v", age, x.Problems())
		}
	}
	expect(time.Second, 2*time.Second, false)
	x.nowMs += uint64((5 * time.Minute).Milliseconds())
	expect(5*time.Minute, 6*time.Minute, true)
	stalled = false
	expect(0, 0, false)
}
