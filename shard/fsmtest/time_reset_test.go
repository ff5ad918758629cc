package fsmtest

import (
	"bytes"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/internal/past"
)

const (
	presentMs = 1_700_000_000_000
	futureMs  = presentMs + 365*24*3600_000
)

func (s *Shard) resetTo(ms uint64) bool {
	return s.Apply(command.Command{Kind: command.ResetTime, Number: int64(ms)}, ms).Applied
}

func TestAResetWaitsUntilExpiredKeysAreRemoved(t *testing.T) {
	s, key := New(), []byte("lock")
	s.Apply(command.Command{Kind: command.RaiseFence, Fence: command.Fence{Term: 1}}, presentMs) // stores the configuration
	put := s.Apply(command.Command{Kind: command.Put, Key: key, Expiry: command.Expiry{Lifetime: command.For, Ms: 60_000}}, presentMs)
	s.Apply(command.Command{Kind: command.Tick}, futureMs)
	if s.resetTo(presentMs) {
		t.Fatal("the reset has brought an expired key back")
	}
	s.Apply(fsm.Reap(key, put.Version), presentMs)
	if s.resetTo(futureMs - command.MinResetMs + 1) {
		t.Fatal("the time was set back by less than requests can last")
	}
	if !s.resetTo(presentMs) {
		t.Fatal("the reset had no effect")
	}
	stored, _, err := fsm.Load(s.view)
	if want := (fsm.TimeReset{FromMs: futureMs, ToMs: presentMs, Version: put.Version + 1}); err != nil || stored.LastReset != want || stored.Time != presentMs {
		t.Errorf("stored %+v (%v), want %+v", stored, err, want)
	}
}

func TestAfterAResetNewWritesApplyAndOldOnesDoNot(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		s := New()
		increment := func(client, sentMs, nowMs uint64) effect.Outcome {
			session := command.Session{Client: client, Sequence: 1, FirstSent: sentMs}
			return s.Apply(command.Command{Kind: command.Increment, Key: []byte("n"), Number: 1, Session: session}, nowMs)
		}
		sentMs := []uint64{1: presentMs - 1000, 2: futureMs - 2*fsm.SessionRetention, 3: futureMs}
		for client := uint64(1); client <= 3; client++ {
			increment(client, sentMs[client], sentMs[client])
		}
		s.resetTo(presentMs)
		if restarts {
			s.machine = fsm.NewMachine(s.id, 0, s.view, s.machine.State(), fsm.Configuration{})
		}
		for client := uint64(1); client <= 3; client++ {
			if out := increment(client, sentMs[client], presentMs); out.Refusal != effect.SessionExpired {
				t.Errorf("the retry of client %d got %+v, want SessionExpired", client, out)
			}
		}
		for i := range uint64(3) {
			nowMs := presentMs + i*2*fsm.SessionRetention
			if out := increment(10+i, nowMs, nowMs); !out.Applied {
				t.Errorf("new write %d got %+v", i, out)
			}
		}
	}
}

func TestAnAbortedTransactionDoesNotCommitAfterAReset(t *testing.T) {
	s := New()
	attempt := &kvpb.TxnAttempt{Id: bytes.Repeat([]byte{1}, 16), LimitMs: futureMs}
	s.Do(&kvpb.Request{Call: &kvpb.Request_TxnAbort{TxnAbort: &kvpb.TxnAbortRequest{Attempt: attempt}}}, futureMs)
	s.resetTo(presentMs)
	put := &kvpb.TxnOp{Is: &kvpb.TxnOp_Write{Write: &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: []byte("k")}}}}}
	decide := &kvpb.TxnDecideRequest{Attempt: attempt, Part: &kvpb.TxnPart{Txn: &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{put}}}, Participants: []uint32{5}}
	session := &kvpb.Session{Client: 1, Sequence: 1, FirstSentMs: presentMs}
	got := s.Do(&kvpb.Request{Session: session, Call: &kvpb.Request_TxnDecide{TxnDecide: decide}}, presentMs)
	if got.GetTxnDecide() == nil || got.GetTxnDecide().Committed {
		t.Errorf("got %v, want an abort", got)
	}
}

func TestTheHistoryAgesFromAReset(t *testing.T) {
	s := New()
	s.Apply(command.Command{Kind: command.FeedSet, Number: futureMs + 1000}, futureMs)
	for range 100 {
		s.Apply(command.Command{Kind: command.Put, Key: []byte("k"), Value: make([]byte, 1000)}, futureMs)
	}
	s.resetTo(presentMs)
	if got := s.machine.History().HeldUntilMs; got != presentMs+1000 {
		t.Errorf("it is held until %d, want %d", got, presentMs+1000)
	}
	if plan, err := s.machine.PlanTrim(presentMs+1, 1<<30); err != nil || plan.Below == 0 {
		t.Errorf("got %+v (%v), want records to trim", plan, err)
	}
}

func TestACounterThatIsWrittenRightAfterAResetStillExpires(t *testing.T) {
	for at, want := range map[level.Level]uint64{past.TimeJumps - 1: presentMs + 60_000, past.TimeJumps: presentMs + 60_005} {
		s, key := newShard(1, fsm.NewState(1, at, 0)), []byte("rate")
		s.putFor("rate", time.Minute, futureMs)
		s.resetTo(presentMs)
		for range 2 {
			s.Apply(command.Command{Kind: command.Increment, Key: key, Number: 1}, presentMs+5)
			if got := s.record(key).Expiry; got != want {
				t.Errorf("level %d: it expires at %d, want %d", at, got, want)
			}
		}
	}
}

func TestTheOldestAcceptedWriteDoesNotApplyAgainAfterTheSmallestReset(t *testing.T) {
	s := New()
	session := command.Session{Client: 1, Sequence: 1, FirstSent: futureMs - fsm.SessionRetention/2}
	write := command.Command{Kind: command.Increment, Key: []byte("n"), Number: 1, Session: session}
	if !s.Apply(write, futureMs).Applied || !s.resetTo(futureMs-command.MinResetMs) {
		t.Fatal("the write or the reset had no effect")
	}
	if out := s.Apply(write, presentMs); out.Refusal != effect.SessionExpired {
		t.Errorf("the retry got %+v, want SessionExpired", out)
	}
}
