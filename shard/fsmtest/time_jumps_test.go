package fsmtest

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
)

const (
	day  = 24 * time.Hour
	year = 365 * day
)

// in returns the time that lies a duration after presentMs.
func in(d time.Duration) uint64 { return uint64(presentMs + d.Milliseconds()) }

func forTTL(ttl time.Duration) command.Expiry {
	return command.Expiry{Lifetime: command.For, Ms: uint64(ttl.Milliseconds())}
}

func until(ms uint64) command.Expiry { return command.Expiry{Lifetime: command.Until, Ms: ms} }

func (s *Shard) putWith(key string, e command.Expiry, nowMs uint64) {
	s.Apply(command.Command{Kind: command.Put, Key: []byte(key), Value: []byte("1"), Expiry: e}, nowMs)
}

func (s *Shard) putFor(key string, ttl time.Duration, nowMs uint64) {
	s.putWith(key, forTTL(ttl), nowMs)
}

func (s *Shard) runOp(key string, op collection.Op, nowMs uint64) {
	out := s.Apply(command.Command{Kind: command.Collection, Key: []byte(key), Value: collection.AppendOp(nil, &op)}, nowMs)
	invariant.True(out.Applied, "op %v on %s: %+v", op.Code, key, out)
}

func (s *Shard) setField(key, field string, nowMs uint64) {
	s.runOp(key, collection.Op{Code: collection.HSet, Args: [][]byte{[]byte(field), []byte("v")}}, nowMs)
}

func (s *Shard) expireField(key, field string, ttl time.Duration, nowMs uint64) {
	s.runOp(key, collection.Op{Code: collection.HExpire, Args: [][]byte{[]byte(field)}, Ints: []int64{ttl.Milliseconds()}}, nowMs)
}

// advance takes the shard to a time, and removes what has expired, as a leader does.
func (s *Shard) advance(nowMs uint64) {
	s.Apply(command.Command{Kind: command.Tick}, nowMs)
	due, err := s.machine.Due(s.machine.State().Time, 1)
	invariant.NoError(err, "find the expired keys")
	for _, c := range due.Commands {
		s.Apply(c, nowMs)
	}
}

// redate takes up to a number of steps of a new pass, as a leader does.
func (s *Shard) redate(steps int, nowMs uint64) {
	var cursor []byte
	for range steps {
		c, next, err := s.machine.PlanRedating(cursor)
		invariant.NoError(err, "plan the redating")
		if c != nil {
			s.Apply(*c, nowMs)
		}
		if next == nil {
			return
		}
		cursor = next
	}
}

func (s *Shard) repair(t *testing.T, nowMs uint64) {
	t.Helper()
	if !s.resetTo(nowMs) {
		t.Fatal("the reset had no effect")
	}
	s.redate(10, nowMs)
}

func (s *Shard) restart() {
	s.machine = fsm.NewMachine(s.id, 0, s.view, s.machine.State(), fsm.Configuration{})
	invariant.NoError(s.machine.Load(), "load the machine")
}

func (s *Shard) wantExpiries(t *testing.T, want map[string]uint64) {
	t.Helper()
	for key, ms := range want {
		if r := s.record([]byte(key)); r == nil || r.Expiry != ms {
			t.Errorf("%s is %+v, want the expiry %d", key, r, ms)
		}
	}
}

func (s *Shard) wantRedated(t *testing.T, changed, left uint64) {
	t.Helper()
	if got := s.machine.Timeline().Redating; got.Pending || got.Changed != changed || got.Left() != left {
		t.Errorf("the pass is %+v, want its end with %d keys changed and %d left", got, changed, left)
	}
}

func TestAResetSetsBackOnlyTheTTLsThatStartedInTheWrongTime(t *testing.T) {
	for _, step := range []time.Duration{20 * time.Minute, year} {
		s, lock := New(), step+5*time.Minute
		keep := func(prefix string, nowMs uint64) {
			s.Apply(command.Command{Kind: command.Increment, Key: []byte(prefix + "counter"), Number: 1}, nowMs)
			s.putWith(prefix+"kept", command.Expiry{Lifetime: command.AsBefore}, nowMs)
			s.setField(prefix+"hash", "other", nowMs)
			s.runOp("{"+prefix+"}new", renameFrom("{"+prefix+"}old"), nowMs)
		}
		create := func(prefix string, ttl time.Duration, nowMs uint64) {
			for _, key := range []string{"lock", "counter", "kept"} {
				s.putFor(prefix+key, ttl, nowMs)
			}
			for _, key := range []string{prefix + "hash", "{" + prefix + "}old"} {
				s.setField(key, "field", nowMs)
				s.Apply(command.Command{Kind: command.Expire, Key: []byte(key), Expiry: forTTL(ttl)}, nowMs)
			}
		}
		create("right", lock, presentMs)
		create("wrong", 2*year, in(step))
		keep("right", in(step))
		keep("wrong", in(step))
		s.putFor("absolute", time.Minute, in(step))
		s.putWith("absolute", until(in(lock)), in(step))
		s.putFor("standing", 2*time.Hour, in(time.Second))
		s.repair(t, in(3*time.Second))

		for prefix, want := range map[string]uint64{"right": in(lock), "wrong": in(3*time.Second + 2*year)} {
			s.wantExpiries(t, map[string]uint64{
				prefix + "lock": want, prefix + "counter": want, prefix + "kept": want, prefix + "hash": want, "{" + prefix + "}new": want,
			})
		}
		s.wantExpiries(t, map[string]uint64{"absolute": in(lock), "standing": in(3*time.Second + 2*time.Hour)})
		s.wantRedated(t, 6, 6)
	}
}

func TestNoTTLEndsEarlyAfterAPauseAndTwoJumps(t *testing.T) {
	s := New()
	s.putFor("before the pause", 3*year, in(-30*day))
	s.putFor("between", 2*year, in(time.Hour))
	s.putFor("after", time.Minute, in(year))
	s.repair(t, presentMs)
	s.wantExpiries(t, map[string]uint64{"before the pause": in(3*year - 30*day), "between": in(2 * year), "after": in(time.Minute)})
}

func TestAResetLeavesTheExpiriesThatItCannotJudge(t *testing.T) {
	s := newShard(1, fsm.NewState(1, past.TimeJumps-1, 0))
	s.putFor("right", 25*time.Minute, presentMs)
	s.putFor("wrong", time.Minute, in(20*time.Minute))
	if stored := s.record([]byte("wrong")); keys.AppendRecord(nil, *stored)[0] != 1 {
		t.Errorf("below the level, %+v has a new format", stored)
	}
	s.Apply(command.Command{Kind: command.RaiseLevel, Number: int64(past.TimeJumps)}, presentMs)
	s.setField("hash", "field", presentMs)
	s.expireField("hash", "field", time.Minute, presentMs)
	s.Apply(command.Command{Kind: command.Expire, Key: []byte("hash"), Expiry: forTTL(time.Hour)}, presentMs)
	s.repair(t, presentMs)
	s.wantExpiries(t, map[string]uint64{"right": in(25 * time.Minute), "wrong": in(21 * time.Minute), "hash": in(time.Hour)})
	if got := s.record([]byte("hash")).Due(); got != in(21*time.Minute) {
		t.Errorf("the field expires at %d, want %d", got, in(21*time.Minute))
	}
	s.wantRedated(t, 1, 2)
	if got := s.machine.Timeline().EarlyExpiries; len(got) != 1 || got[0].RightMs != 0 {
		t.Errorf("got %+v, want an early expiry of unknown time", got)
	}
}

func TestAStandbyKeepsItsExpiriesAndReportsNone(t *testing.T) {
	s := New()
	s.putFor("lost", time.Minute, presentMs)
	s.putFor("kept", time.Minute, futureMs)
	s.Apply(command.Command{Kind: command.SetMode, Value: command.Mode{Kind: command.Standby, Epoch: 1}.AppendTo(nil)}, futureMs)
	s.advance(futureMs)
	s.repair(t, presentMs)
	s.Apply(command.Command{Kind: command.Put, Key: []byte("kept"), Expiry: until(futureMs + 60_000), WriterEpoch: 1}, presentMs)
	s.wantExpiries(t, map[string]uint64{"kept": futureMs + 60_000})
	s.wantRedated(t, 0, 1)
	if got := s.machine.Timeline().EarlyExpiries; len(got) > 0 {
		t.Errorf("got %+v, want no early expiry", got)
	}
}

func TestThePassAndTheReportSurviveARestartAndASplit(t *testing.T) {
	const locks = fsm.MaxReap + 1
	s := New()
	s.putFor("lost", time.Hour, presentMs)
	s.advance(futureMs)
	for i := range locks {
		s.putFor(string(rune('A'+i)), time.Minute, futureMs)
	}
	s.resetTo(presentMs)
	s.redate(1, presentMs)

	child := New()
	b := s.engine.NewBatch()
	defer b.Release()
	space, err := s.engine.CreateSpace()
	invariant.NoError(err, "create a space")
	state, conf, err := s.machine.Inherit(b, space, nil)
	invariant.NoError(err, "inherit")
	invariant.NoError(s.engine.Commit(b, true), "commit")
	child.view, err = s.engine.View(space)
	invariant.NoError(err, "open the space")
	child.machine = fsm.NewMachine(2, 0, child.view, state, conf)

	for _, shard := range []*Shard{s, child} {
		shard.restart()
		if got := shard.machine.Timeline(); !got.Redating.Pending || len(got.EarlyExpiries) != 1 || got.EarlyExpiries[0].RightMs != presentMs {
			t.Errorf("got %+v, want a pending pass and an early expiry", got)
		}
	}
	s.Apply(command.Command{Kind: command.EndRedating, Number: futureMs - 1}, presentMs)
	if !s.machine.Timeline().Redating.Pending {
		t.Error("the end of another reset's pass has ended this one")
	}
	s.redate(10, presentMs)
	s.restart()
	s.wantRedated(t, locks, 0)
}

func TestThePassWaitsForATransactionFromTheWrongTime(t *testing.T) {
	s := New()
	s.advance(presentMs)
	attempt := &kvpb.TxnAttempt{Id: bytes.Repeat([]byte{1}, 16), LimitMs: futureMs + 5000}
	put := &kvpb.PutRequest{Key: []byte("k"), Expiry: &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 60_000}}}
	txn := &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{{Is: &kvpb.TxnOp_Write{Write: &kvpb.Write{Is: &kvpb.Write_Put{Put: put}}}}}}
	prepared := s.Do(&kvpb.Request{Call: &kvpb.Request_TxnPrepare{TxnPrepare: &kvpb.TxnPrepareRequest{Attempt: attempt, Part: &kvpb.TxnPart{Txn: txn}}}}, futureMs)
	if prepared.GetError() != nil {
		t.Fatal(prepared)
	}
	s.repair(t, presentMs)
	if !s.machine.Timeline().Redating.Pending {
		t.Fatal("the pass has ended before the transaction")
	}
	s.Do(&kvpb.Request{Call: &kvpb.Request_TxnFinish{TxnFinish: &kvpb.TxnFinishRequest{Attempt: attempt, Commit: true}}}, presentMs)
	s.redate(10, presentMs)
	s.wantExpiries(t, map[string]uint64{"k": in(time.Minute)})
}

func TestEarlyExpiriesAreRecordedWithTheLastRightTime(t *testing.T) {
	const step = 20 * time.Minute
	for name, c := range map[string]struct {
		fault func(s *Shard)
		want  []uint64
	}{
		"a TTL ends": {func(s *Shard) {
			s.putFor("lock", time.Minute, presentMs)
			s.advance(in(step))
		}, []uint64{presentMs}},
		"an expired key is overwritten": {func(s *Shard) {
			s.putFor("lock", time.Minute, presentMs)
			s.putFor("lock", time.Minute, in(step))
		}, []uint64{presentMs}},
		"a field expires": {func(s *Shard) {
			s.setField("hash", "field", presentMs)
			s.expireField("hash", "field", time.Minute, presentMs)
			s.advance(in(step))
		}, []uint64{presentMs}},
		"an absolute expiry counts as past": {func(s *Shard) { s.putWith("k", until(in(time.Minute)), in(step)) }, []uint64{presentMs}},
		"a TTL ends in the second of two jumps": {func(s *Shard) {
			s.putFor("lock", time.Hour, presentMs)
			s.advance(in(step))
			s.advance(in(day))
		}, []uint64{presentMs}},
		"many pauses follow the jump": {func(s *Shard) {
			s.putFor("lock", time.Hour, presentMs)
			for i := range 40 {
				s.advance(in(year + time.Duration(i)*10*time.Second))
			}
		}, []uint64{presentMs}},
		"a TTL outlasts the jump": {func(s *Shard) {
			s.putFor("lock", time.Hour, presentMs)
			s.advance(in(step))
		}, nil},
		"a TTL starts and ends in the wrong time": {func(s *Shard) {
			s.putFor("lock", time.Second, in(step))
			s.advance(in(step + time.Second))
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := New()
			s.putFor("ends in a pause", time.Minute, in(-10*time.Minute))
			s.advance(presentMs)
			c.fault(s)
			s.advance(in(7 * time.Minute))
			s.wantEarlyExpiries(t, c.want...)
			s.repair(t, in(8*time.Minute))
			s.wantEarlyExpiries(t, c.want...)
		})
	}
}

func (s *Shard) wantEarlyExpiries(t *testing.T, rightMs ...uint64) {
	t.Helper()
	if got := s.machine.Timeline().EarlyExpiries; !slices.EqualFunc(got, rightMs, func(e fsm.EarlyExpiry, ms uint64) bool { return e.RightMs == ms }) {
		t.Errorf("got the early expiries %+v, want those after %v", got, rightMs)
	}
}

func TestClocksThatFallBehindAreNoEarlyExpiry(t *testing.T) {
	s := New()
	s.putFor("lock", time.Minute, presentMs)
	s.advance(in(time.Hour))
	s.advance(in(-year))
	s.wantEarlyExpiries(t)
}

func TestAResetReportsAJumpThatALaterPauseHides(t *testing.T) {
	s := New()
	s.putFor("lock", time.Minute, presentMs)
	s.advance(in(20 * time.Minute))
	s.advance(in(time.Hour))
	s.repair(t, in(40*time.Minute))
	s.wantEarlyExpiries(t, presentMs)
}
