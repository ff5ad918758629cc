package session

import (
	"testing"
	"time"
)

func TestTheMarkFollowsTheOldestWrite(t *testing.T) {
	s := New(7)
	first, second, third := s.Begin(), s.Begin(), s.Begin()
	second.End()
	if got := third.Stamp(); got.Client != 7 || got.Sequence != 3 || got.AnsweredBelow != 1 {
		t.Errorf("with the first under way: %v", got)
	}
	first.End()
	fourth := s.Begin()
	if got := fourth.Stamp(); got.Sequence != 4 || got.AnsweredBelow != 3 {
		t.Errorf("with the third under way: %v", got)
	}
	third.End()
	fourth.End()
	if got := s.Begin().Stamp(); got.Sequence != 5 || got.AnsweredBelow != 5 {
		t.Errorf("with nothing under way: %v", got)
	}
}

// A write is stamped once; a store's time applies to all later writes.
func TestStamps(t *testing.T) {
	s := New(7)
	w := s.Begin()
	if first := w.Stamp(); w.Stamp() != first {
		t.Error("the second attempt has another stamp")
	}
	store := uint64(time.Now().Add(time.Hour).UnixMilli())
	w.Restamp(store)
	for _, w := range []*Write{w, s.Begin()} {
		if got := w.Stamp().FirstSentMs; got < store || got > store+60_000 {
			t.Errorf("stamped %d, the store's time was %d", got, store)
		}
	}
}

func TestARestampedWriteKeepsTheTimeOfItsOwnShard(t *testing.T) {
	s, now := New(7), time.Now()
	times := map[*Write]uint64{s.Begin(): uint64(now.UnixMilli()), s.Begin(): uint64(now.AddDate(1, 0, 0).UnixMilli())}
	for w, ms := range times {
		w.Restamp(ms)
	}
	for w, ms := range times {
		if got := w.Stamp().FirstSentMs; got != ms {
			t.Errorf("stamped %d, the shard's time was %d", got, ms)
		}
	}
}
