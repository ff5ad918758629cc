package store

import (
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/keys"
)

// F23 to F25.
func TestAShardKeepsValuesOnlyForAWhile(t *testing.T) {
	x := newTxnRig(t, func(c *Config) { c.FeedRetain = 2 * time.Second })
	ask := func(r *kvpb.FeedPageRequest) *kvpb.FeedPageResponse {
		t.Helper()
		return x.must(&kvpb.Request{Call: &kvpb.Request_FeedPage{FeedPage: r}}).GetFeedPage()
	}
	now := ask(&kvpb.FeedPageRequest{KeepValues: true})
	value := strings.Repeat("v", 2<<20)
	x.must(putCall("k", value))
	x.must(putCall("k", "replaced"))

	var c keys.Change
	page := keys.Page{Bytes: ask(&kvpb.FeedPageRequest{After: now.Reached}).Changes}
	if err := page.Next(&c); err != nil || !now.MarksCommits || c.Remaining != 1 {
		t.Fatalf("after %v, the first change is %+v: %v", now, c, err)
	}
	kept := &kvpb.KeptValue{Number: c.Kept, Version: page.Version, Length: uint32(c.Length)}
	if got := ask(&kvpb.FeedPageRequest{Value: kept}).Value; string(got) != value {
		t.Errorf("the kept value has %d bytes", len(got))
	}
	for range 5 {
		x.pass(time.Second)
		ask(&kvpb.FeedPageRequest{})
	}
	history := x.handle().machine.History()
	if got := ask(&kvpb.FeedPageRequest{Value: kept}).Value; len(got) > 0 || history.Values.Keeping || !history.Recording {
		t.Errorf("with only a plain watch, the value has %d bytes, and the history is %+v", len(got), history)
	}
}
