package backup

import (
	"context"
	"flag"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// countTraffic sums up the bytes of the requests that the standby's stores get from now on.
func (x *pair) countTraffic() *atomic.Int64 {
	bytes := new(atomic.Int64)
	x.target.Stores.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		if r.GetSetMode() == nil {
			bytes.Add(int64(r.SizeVT()))
		}
		return nil, false
	})
	return bytes
}

func TestAStandbyChangesCollectionsInPlace(t *testing.T) {
	x := newIdlePair(t)
	x.fill(1100)
	x.step(x.source)
	s := x.process()
	x.must(x.catchUp(s))
	read := words("XREADGROUP", "GROUP", "group", "c", "COUNT", 2, "STREAMS", "stream", ">")
	for _, commands := range [][][]any{
		{{"HSET", "hash", "element-5", "x", "new", 1}, {"HDEL", "hash", "element-6"}, {"SADD", "set", "new"}, {"SPOP", "set"}},
		{{"ZADD", "zset", "inf", "element-5", 0.1, "new"}, {"ZPOPMIN", "zset"}, {"EXPIRE", "set", 3600}},
		{{"LPUSH", "list", "a", "b"}, {"RPOP", "list"}, {"LSET", "list", 500, "c"}, {"PERSIST", "set"}},
		{{"LREM", "list", 1, "element-3"}, {"LINSERT", "list", "AFTER", "element-1090", "d"}},
		{read, {"XDEL", "stream", "700-0"}},
		{read, {"XACK", "stream", "group", "1-0", "2-0", "3-0", "4-0"}, {"XTRIM", "stream", "MINID", 4}},
		{read, {"XACK", "stream", "group", "5-0", "6-0"}, {"XADD", "stream", "*", "f", 1}, {"XGROUP", "CREATE", "stream", "other", "$"}},
	} {
		x.do(commands...)
		d, traffic := x.step(x.source), x.countTraffic()
		x.must(s.advance(t.Context()))
		if traffic.Load() > 2000 { // each collection has over 12,000
			t.Errorf("%v took %d bytes", commands, traffic.Load())
		}
		x.mustHold(d)
	}
	for i := range *churnRounds {
		x.churn(5 + i%8*10)
		d := x.step(x.source)
		x.must(s.advance(t.Context()))
		x.mustHold(d)
	}
}

// failingEditor replaces the outcome of every other edit.
type failingEditor struct {
	Editor
	failure *client.Error
	applies bool
	calls   int
}

func (f *failingEditor) Edit(ctx context.Context, r *kvpb.StandbyEditRequest) (bool, error) {
	f.calls++
	if f.calls%2 == 0 {
		return f.Editor.Edit(ctx, r)
	}
	if f.applies {
		_, _ = f.Editor.Edit(ctx, r)
	}
	return false, f.failure
}

func TestAnEditIsAppliedOnceWhateverItsOutcome(t *testing.T) {
	x, push := newIdlePair(t), words("RPUSH", "list")
	for i := range 2100 { // several transactions
		push = append(push, fmt.Sprint("element-", i))
	}
	x.do(push)
	x.step(x.source)
	s := x.process()
	x.must(x.catchUp(s))
	unknown := &client.Error{Kind: kvpb.Kind_KIND_UNKNOWN, Reason: kvpb.Reason_REASON_DEADLINE_PASSED}
	invalid := &client.Error{Kind: kvpb.Kind_KIND_REFUSED, Reason: kvpb.Reason_REASON_INVALID_ARGUMENT}
	for _, editor := range []*failingEditor{{failure: unknown, applies: true}, {failure: unknown}, {failure: invalid}} {
		x.do(push, words("LPOP", "list", 2000))
		d := x.step(x.source)
		d.Batches = append(d.Batches, d.Batches...)
		editor.Editor = s.sink
		x.must((&Applier{To: s.sink, Editor: editor, applied: d.Previous}).Apply(t.Context(), d, new(bulk.Progress)))
		x.mustHold(d)
	}
}

func TestAStandbyFollowsLargeMembersAndTrimsInPlace(t *testing.T) {
	t.Cleanup(threshold.UseTiny())
	x, large := newIdlePair(t), strings.Repeat("m", collection.MaxName)
	x.fill(1100)
	x.step(x.source)
	s := x.process()
	x.must(x.catchUp(s))
	for _, command := range [][]any{{"ZREMRANGEBYRANK", "zset", 10, 500}, {"ZADD", "zset", 7, large}, {"ZREM", "zset", large}} {
		x.do(command)
		lost := &client.Error{Kind: kvpb.Kind_KIND_UNKNOWN, Reason: kvpb.Reason_REASON_DEADLINE_PASSED}
		d, editor := x.step(x.source), &failingEditor{Editor: s.sink, failure: lost, applies: true}
		x.must((&Applier{To: s.sink, Editor: editor, applied: d.Previous}).Apply(t.Context(), d, new(bulk.Progress)))
		x.mustHold(d)
		if editor.calls == 0 {
			t.Errorf("%s was not applied in place", command[0])
		}
	}
}

var churnRounds = flag.Int("rounds", 8, "of random commands in TestAStandbyChangesCollectionsInPlace")
