package fsmtest

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/delta"
)

func (s *Store) heldCut(cut uint64) []*kvpb.CutPosition {
	s.takeStep(&kvpb.CutStepRequest{Cut: cut, HoldHistory: true}, 1)
	pin := s.takeStep(&kvpb.CutStepRequest{Cut: cut, Step: kvpb.CutStep_CUT_STEP_PIN}, 1)
	return []*kvpb.CutPosition{{Range: &metapb.HashRange{Last: math.MaxUint32}, Position: pin.Position}}
}

func TestPagesOfChangesHaveEachKeyOnceAndExpiredOnesAsDeleted(t *testing.T) {
	now := time.Now()
	s := NewStore(Options{Now: func() time.Time { return now }})
	s.Put("expires", "old")
	s.Put("deleted", "old")
	first := s.heldCut(1)
	for i := range 15 { // a page ends after 2 MiB
		s.Put(fmt.Sprint("large", i%5), strings.Repeat("v", command.MaxValue/4))
	}
	ttl := &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 5}}
	s.mustDo(&kvpb.Request{Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: []byte("expires"), Expiry: ttl}}})
	s.mustDo(&kvpb.Request{Call: &kvpb.Request_Delete{Delete: &kvpb.DeleteRequest{Key: []byte("deleted")}}})
	now = now.Add(time.Second)
	spans, err := delta.Spans(first, s.heldCut(2))
	var got string
	for span := spans[0]; err == nil && span.Next != nil; got += "| " {
		page := s.pins[2].changed(span.Next).GetPinPage()
		err = span.Accept(&kvpb.CutChangesResponse{Records: page.Records, Reached: page.Reached})
		for _, r := range page.Records {
			got += fmt.Sprintf("%s:%t ", r.Key, r.Deleted)
		}
	}
	if want := "large0:false large1:false | large2:false large3:false | large4:false expires:true deleted:true | "; got != want || err != nil {
		t.Errorf("the pages are %s(%v), want %s", got, err, want)
	}
}
