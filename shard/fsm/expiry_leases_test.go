package fsm

import (
	"math"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
)

// leaseScene is a shard with the lease "lock" and the plain key "cache", whose TTLs of a second have just run out.
type leaseScene struct {
	*harness
	t *testing.T
}

var (
	leaseOfASecond = command.Expiry{Lifetime: command.For, Ms: 1000, IsLease: true}
	justNow        = Interruption{Version: math.MaxUint64}
)

func newLeaseScene(t *testing.T) leaseScene {
	s := leaseScene{stepHarness(t), t}
	s.machine.state.Level = level.Leases
	s.do(command.Command{Kind: command.Put, Key: []byte("lock"), Expiry: leaseOfASecond},
		command.Command{Kind: command.Put, Key: []byte("cache"), Expiry: command.Expiry{Lifetime: command.For, Ms: 1000}})
	s.now += 1000
	return s
}

// reap does what a leader does after the given interruption.
func (s leaseScene) reap(last Interruption) {
	s.t.Helper()
	s.commit()
	due, err := s.machine.Due(s.now, 1)
	if err == nil {
		err = s.machine.AddGrace(due.Commands, last)
	}
	if err != nil || len(due.Commands) == 0 {
		s.t.Fatalf("%d commands are due: %v", len(due.Commands), err)
	}
	s.do(due.Commands...)
	s.commit()
}

func (s leaseScene) stored(key string) *keys.Record {
	s.t.Helper()
	r, err := s.machine.read([]byte(key))
	if err != nil {
		s.t.Fatal(err)
	}
	return r
}

func TestOnlyALeaseFromBeforeAnInterruptionGetsTheRestOfItsGracePeriod(t *testing.T) {
	for name, c := range map[string]struct {
		last   Interruption
		wantMs uint64
	}{
		"just now":           {justNow, 10_000},
		"in 20 s":            {Interruption{AgoMs: -20_000, Version: math.MaxUint64}, 30_000},
		"3 s ago":            {Interruption{AgoMs: 3000, Version: math.MaxUint64}, 7000},
		"10 s ago":           {Interruption{AgoMs: 10_000, Version: math.MaxUint64}, 0},
		"before the renewal": {Interruption{}, 0},
	} {
		s := newLeaseScene(t)
		before := *s.stored("lock")
		s.reap(c.last)
		switch lock := s.stored("lock"); {
		case s.stored("cache") != nil:
			t.Errorf("%s: the plain key has stayed", name)
		case (lock == nil) != (c.wantMs == 0), lock != nil && (lock.Expiry != s.now+c.wantMs || lock.Version != before.Version):
			t.Errorf("%s: at %d the lease %+v has become %+v", name, s.now, before, lock)
		}
	}
}

func TestALeaseIsHeldUntilItIsReaped(t *testing.T) {
	s := newLeaseScene(t)
	s.now += 60_000
	take := func(key string) bool {
		return s.do(command.Command{Kind: command.Put, Key: []byte(key), Condition: command.Condition{Guard: command.IfAbsent}})[0].Outcome.Applied
	}
	if take("lock") || !take("cache") {
		t.Error("only the plain key must be free")
	}
}

func TestEndlessInterruptionsEndALeaseUnlessItIsRenewed(t *testing.T) {
	s := newLeaseScene(t)
	extend := func() (extensions int) {
		for s.reap(justNow); s.stored("lock") != nil && extensions < 100; s.reap(justNow) {
			s.now = s.stored("lock").Expiry
			extensions++
		}
		return extensions
	}
	s.reap(justNow)
	s.do(command.Command{Kind: command.Expire, Key: []byte("lock"), Expiry: leaseOfASecond})
	s.now += 1000
	if n := extend(); n != 6 {
		t.Errorf("the lease was extended %d times after its renewal", n)
	}
}

func TestOtherKeysAreReapedWhileLeasesAreHeld(t *testing.T) {
	s := newLeaseScene(t)
	for _, wantCommands := range []int{1, 0} {
		s.commit()
		due, err := s.machine.Due(s.now, 1)
		if err == nil {
			due, err = s.machine.WithoutLeases(due)
		}
		if err != nil || len(due.Commands) != wantCommands {
			t.Fatalf("%d commands are due, want %d: %v", len(due.Commands), wantCommands, err)
		}
		if wantCommands > 0 {
			s.do(due.Commands...)
		}
	}
	if s.stored("cache") != nil || s.stored("lock") == nil {
		t.Error("only the plain key must be gone")
	}
	s.reap(Interruption{})
	if s.stored("lock") != nil {
		t.Error("the lease has not ended afterwards")
	}
}

func TestAReadOnlyShardEndsNoLease(t *testing.T) {
	s := newLeaseScene(t)
	s.do(command.Command{Kind: command.SetMode, Value: command.Mode{Kind: command.ReadOnly, Epoch: 1}.AppendTo(nil)})
	for range 10 {
		s.reap(Interruption{})
		lock := s.stored("lock")
		if lock == nil || lock.Extensions != 0 {
			t.Fatalf("the lease is %+v", lock)
		}
		s.now = lock.Expiry
	}
}

func TestBelowItsLevelAReapHasNoGracePeriod(t *testing.T) {
	s := newLeaseScene(t)
	s.machine.state.Level = level.Leases - 1
	due := []command.Command{{Kind: command.Batch, Writes: []command.Command{Reap([]byte("cache"), 1)}}}
	if err := s.machine.AddGrace(due, justNow); err != nil || due[0].Level() >= level.Leases {
		t.Errorf("the command needs level %d: %v", due[0].Level(), err)
	}
}
