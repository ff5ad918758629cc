package kvpb_test

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// FuzzRequests compares the generated decoder with Google's. They agree on input that both
// accept, and ours accepts all that Google's writes. Ours is stricter about wrong wire types.
// It accepts invalid UTF-8, which the consumer must reject, and mismatched groups, which no
// encoder writes.
func FuzzRequests(f *testing.F) {
	for _, r := range []*kvpb.Request{
		{Id: 1, TimeoutMs: 500, Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte("k")}}},
		{Id: 2, Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{
			Key: []byte("k"), Value: []byte("v"), Condition: &kvpb.Condition{Is: &kvpb.Condition_Version{Version: 9}},
			Expiry: &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 5}},
		}}, Session: &kvpb.Session{Client: 1, Sequence: 2}},
		{Id: 3, Call: &kvpb.Request_IncrementFloat{IncrementFloat: &kvpb.IncrementFloatRequest{Key: []byte("k"), Delta: "1.5"}}},
		{Id: 4, Call: &kvpb.Request_BatchWrite{BatchWrite: &kvpb.BatchWriteRequest{Writes: []*kvpb.Write{
			{Is: &kvpb.Write_Delete{Delete: &kvpb.DeleteRequest{Key: []byte("k")}}},
		}}}},
	} {
		whole, err := proto.Marshal(&kvpb.Requests{Requests: []*kvpb.Request{r}})
		if err != nil {
			f.Fatal(err)
		}
		f.Add(whole)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var ours, theirs, again kvpb.Requests
		err, want := ours.UnmarshalVT(data), proto.Unmarshal(data, &theirs)
		if want != nil {
			return // ours is laxer with text and with groups
		}
		known := proto.UnmarshalOptions{DiscardUnknown: true} // unknown ones are kept as they came, in either way
		if err := known.Unmarshal(data, &theirs); err != nil {
			t.Fatal(err)
		}
		if err == nil {
			wrote, err := ours.MarshalVT()
			if err != nil || known.Unmarshal(wrote, &ours) != nil || !proto.Equal(&ours, &theirs) {
				t.Fatalf("%v is read as %v", &theirs, &ours)
			}
		}
		written, err := proto.Marshal(&theirs)
		if err != nil {
			t.Fatal(err)
		}
		if err := again.UnmarshalVT(written); err != nil || !proto.Equal(&again, &theirs) {
			t.Fatalf("the contract writes %v, which is read as %v, %v", &theirs, &again, err)
		}
		wrote, err := again.MarshalVT()
		if err != nil || len(wrote) != again.SizeVT() {
			t.Fatalf("%d bytes were written and %d announced: %v", len(wrote), again.SizeVT(), err)
		}
		if err := proto.Unmarshal(wrote, &ours); err != nil || !proto.Equal(&ours, &again) {
			t.Fatalf("%v came back as %v, %v", &again, &ours, err)
		}
	})
}
