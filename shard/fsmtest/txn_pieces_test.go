package fsmtest

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

const longKey, otherLongKey = "{__ns:a__}0:long", "{__ns:a__}1:long"

// longString has runs of zeros, which begin and end within pages.
func longString(seed byte, length int) []byte {
	value := make([]byte, length)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(value)
	clear(value[:100])
	clear(value[length/3 : length/2])
	clear(value[length-5000:])
	return value
}

func putRequest(key string, value []byte) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: []byte(key), Value: value}}}
}

// inPieces returns the commands of an atomic transaction, as a router sends them.
func inPieces(ops ...*kvpb.Request) (pieces []command.Command) {
	for r := range write.Pieces(&kvpb.LargeTxnRequest{Txn: txnRequest(ops...).GetTxn()}, 1, 0) {
		c, _ := write.CommandOf(r)
		pieces = append(pieces, c)
	}
	return pieces
}

func (s *scene) applyPieces(pieces ...command.Command) {
	s.t.Helper()
	for _, c := range pieces {
		s.must(c.Validate())
		if out := s.apply(c); !out.Applied || out.Else {
			s.t.Fatalf("piece %d has the outcome %+v", c.Number, out)
		}
	}
}

func (s *scene) expectString(key string, want []byte) {
	s.t.Helper()
	var got []byte
	for from := int64(0); from <= int64(len(want)); from += command.MaxValue {
		got = append(got, s.run(key, collection.Op{Code: collection.GetRange, Ints: []int64{from, from + command.MaxValue - 1}}).Bytes...)
	}
	if !bytes.Equal(got, want) {
		s.t.Errorf("%s has %d other bytes than the %d that were put", key, len(got), len(want))
	}
}

func (s *scene) expectNothingStored() {
	s.t.Helper()
	s.Reclaim()
	s.check()
	for _, kind := range []keys.Prefix{keys.Data, keys.Nodes, keys.Pieces, keys.Garbage} {
		if n := len(s.stored(kind)); n > 0 {
			s.t.Errorf("%d records of the kind %c are left", n, kind)
		}
	}
}

func TestNoEntryOfALongStringWritesMuchMoreThanItsPiece(t *testing.T) {
	s, value := newScene(t), longString(1, 12<<20)
	for range 2 { // The second put replaces a long string.
		for _, c := range inPieces(putRequest(longKey, value)) {
			out := s.applyOpen(c, s.nowMs)
			// A piece has about 1,000 pages, each of which weighs 2 KiB.
			if weight := s.machine.Weight(); !out.Applied || weight > 5<<19 || (c.Piece().Last && weight > 16<<10) {
				t.Fatalf("piece %d weighs %d KiB, and has the outcome %+v", c.Number, weight>>10, out)
			}
			s.commit(false)
		}
	}
	s.expectString(longKey, value)
}

func TestLongStringsAppearAtTheLastPieceWhereverBatchesEnd(t *testing.T) {
	first, second := longString(1, command.MaxValue+1), longString(2, 5<<20)
	tail := collection.Op{Code: collection.Append, Ints: []int64{5 << 20}, Args: [][]byte{[]byte("tail")}}
	pieces := inPieces(putRequest(longKey, second), putRequest(longKey, first), putRequest(otherLongKey, second), opRequest(otherLongKey, tail))
	leader, follower := newScene(t), newScene(t)
	follower.cache = fsm.NewCache(1 << 20)
	for i, c := range pieces {
		if n := len(leader.stored(keys.Data)); n > 0 {
			t.Fatalf("safety violation: %d keys are stored before piece %d", n, i)
		}
		c.Session = command.Session{Client: 1, Sequence: uint64(i + 1), FirstSent: leader.nowMs}
		for range 2 {
			leader.Apply(c, leader.nowMs)
			follower.applyOpen(c, leader.nowMs)
		}
		if i%4 == 2 {
			follower.commit(true)
		}
	}
	follower.commit(false)
	if !slices.Equal(leader.space(), follower.space()) || len(follower.stored(keys.Pieces)) > 0 {
		t.Error("safety violation: the follower has other records than the leader")
	}
	leader.expectString(longKey, first)
	leader.expectString(otherLongKey, append(second, "tail"...))
	leader.applyPieces(command.Command{Kind: command.Delete, Key: []byte(longKey)}, command.Command{Kind: command.Delete, Key: []byte(otherLongKey)})
	leader.expectNothingStored()
}

func TestALongStringThatNoKeyGetsIsReclaimed(t *testing.T) {
	value := longString(1, command.MaxValue+1)
	failing, expired := putRequest(longKey, value), putRequest(longKey, value)
	failing.GetPut().Condition = &kvpb.Condition{Is: &kvpb.Condition_Version{Version: 1 << 60}}
	expired.GetPut().Expiry = &kvpb.Expiry{Is: &kvpb.Expiry_AtMs{AtMs: 1}}
	whole := inPieces(putRequest(longKey, value))
	for name, pieces := range map[string][]command.Command{
		"a failed condition": inPieces(failing),
		"a rollback":         inPieces(putRequest(otherLongKey, value), failing),
		"a past expiry":      inPieces(expired),
		"no last piece":      whole[:len(whole)-1],
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene(t)
			for _, c := range pieces {
				s.Apply(c, s.nowMs)
			}
			s.commit(true)
			s.Apply(command.Command{Kind: command.Tick}, s.nowMs+60_000)
			s.expectNothingStored()
		})
	}
}

func TestALongStringFollowsItsHashInASplit(t *testing.T) {
	s, value := newScene(t), longString(1, command.MaxValue+1)
	pieces, hash := inPieces(putRequest(longKey, value)), partition.Of([]byte(longKey))
	s.applyPieces(pieces[:3]...)
	owner, other := newScene(t), newScene(t)
	owner.Shard, other.Shard = s.child(2, partition.Range{First: hash, Last: hash}), s.child(3, partition.Range{Last: hash - 1})
	owner.applyPieces(pieces[3:]...)
	owner.expectString(longKey, value)
	other.expectNothingStored()
}

func TestALongStringIsCountedWhereverTheScanMeetsIt(t *testing.T) {
	pieces := inPieces(putRequest(longKey, longString(1, command.MaxValue+1)))
	for _, steps := range []int{0, 1, 3, 1000} {
		s := uncountedScene(t)
		s.apply(command.Command{Kind: command.RaiseLevel, Number: int64(level.Newest)})
		s.run("{__ns:a__}0:list", push(100, 200))
		s.applyPieces(pieces[:3]...)
		for i := 0; i < steps && !s.machine.IsCounted(); i++ {
			s.Apply(command.Command{Kind: command.Count, Number: 1}, s.nowMs)
		}
		s.applyPieces(pieces[3:]...)
		s.apply(command.Command{Kind: command.Count, Number: 16 << 20})
	}
}

func TestALongStringStartsAgainIfTheLevelRisesInItsMiddle(t *testing.T) {
	s := newScene(t)
	s.Shard = newShard(1, fsm.NewState(1, level.StringDrafts-1, 0))
	pieces := inPieces(putRequest(longKey, longString(1, 6<<20)))
	pieces[1].ClearDraft()
	s.applyPieces(pieces[:2]...)
	s.apply(command.Command{Kind: command.RaiseLevel, Number: int64(level.StringDrafts)})
	s.applyPieces(pieces[2 : len(pieces)-1]...)
	if out := s.apply(pieces[len(pieces)-1]); !out.Else {
		t.Errorf("safety violation: the outcome is %+v", out)
	}
	s.expectNothingStored()
}
