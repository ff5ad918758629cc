package events

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// The stored data of the end-to-end tests cannot show this, because its events are too old to be listed.
func TestAStoredEventOpensWhole(t *testing.T) {
	const stored = `{"topic":1,"subject":2,"event":{"id":7,"type":"issue","kind":"k","what":"w","began_ms":1799999990000,"ended_ms":1799999995000,` +
		`"end_estimated":true,"count":3,"failed":1,"failure":"f","outage":true,"action_required":true,"store":4,"shard":5}}`
	want := &pdpb.Event{
		Id: 7, Type: pdpb.EventIssue, Kind: "k", What: "w", BeganMs: 1799999990000, EndedMs: 1799999995000,
		EndEstimated: true, Count: 3, Failed: 1, Failure: "f", Outage: true, ActionRequired: true, Store: 4, Shard: 5,
	}
	var log Log
	log.Load(map[uint64][]byte{7: []byte(stored)}, epoch)
	if got := log.List(epoch); len(got) != 1 || !proto.Equal(got[0], want) {
		t.Fatalf("the list is %v, want %v", got, want)
	}
	if got := log.entries[0].identity; got != (identity{Topic: 1, Subject: 2}) {
		t.Errorf("the identity is %+v", got)
	}
}
