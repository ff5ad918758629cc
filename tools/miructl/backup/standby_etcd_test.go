package backup

import (
	"context"
	"errors"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// promoteByForce reports whether the promotion takes the keys for a mixture. It cannot read the backup.
func (x *pair) promoteByForce() (mixed bool) {
	x.t.Helper()
	x.at = Directory(x.t.TempDir())
	refusal := errors.New("the etcds cannot be closed")
	o := PromoteOptions{Force: func(error) {}, HalfLoaded: true, Mixed: func(context.Context, func() error) error { return refusal }}
	if err := x.process().Promote(x.t.Context(), o); !errors.Is(err, refusal) {
		x.must(err)
		return false
	}
	if _, err := x.target.Put(x.t.Context(), []byte("k"), nil); err == nil {
		x.t.Error("the cluster is writable before its etcds are closed")
	}
	o.Mixed = func(_ context.Context, confirm func() error) error { return confirm() }
	x.must(x.process().Promote(x.t.Context(), o))
	return true
}

func TestOnlyAPromotionWithKeysOfSeveralTimesClosesTheEtcds(t *testing.T) {
	interrupt := func(x *pair) {
		x.failWrite(int64(2*len(x.target.Stores.Shards()) + 2))
		if x.catchUp(x.process()) == nil {
			x.t.Fatal("the standby has not failed")
		}
		x.target.Stores.Play(nil)
	}
	for name, c := range map[string]struct {
		prepare func(*pair)
		mixed   bool
	}{
		"between deltas":   {func(x *pair) { x.turnOver() }, false},
		"after a reset":    {func(x *pair) { x.show(lossMarks{Resets: 1}, 0) }, false},
		"within a delta":   {func(x *pair) { x.turnOver(); interrupt(x) }, true},
		"within a reload":  {func(x *pair) { x.endChain(); interrupt(x) }, true},
		"after a recovery": {func(x *pair) { x.show(lossMarks{Recoveries: 1}, 0) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			x := newSmallPair(t)
			c.prepare(x)
			if got := x.promoteByForce(); got != c.mixed {
				t.Errorf("the keys count as mixed: %t", got)
			}
		})
	}
}

func TestAReloadDeletesTheHeadsOfEtcdsBeforeAnyOtherChange(t *testing.T) {
	x, ctx, create := newIdlePair(t), t.Context(), &kvpb.SetEtcdRequest{Namespace: "shop", Create: true}
	for _, kv := range []*client.Client{x.Client, x.target.Client} {
		_, err := kv.SetEtcd(ctx, create)
		x.must(err)
	}
	d := x.turnOver()
	x.must(ChangeMode(ctx, x.target.Client, kvpb.ModeKind_MODE_KIND_READ_ONLY))
	s := x.process()
	s.options.Etcds = func(context.Context) ([]string, error) { return []string{"shop"}, nil }
	x.target.Stores.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "planted")), r.GetScanPage() != nil
	})
	if s.Reload(ctx) == nil {
		t.Fatal("the search for obsolete keys has not failed")
	}
	x.target.Stores.Play(nil)
	_, found, err := x.target.Get(ctx, headOfEtcd("shop"))
	if x.must(err); found {
		t.Error("the former head is still there")
	}
	x.must(s.Reload(ctx))
	x.mustHold(d)
}
