package backup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/access"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/clustertest"
)

// pair is a primary with its follower, and the cluster of its standby.
type pair struct {
	*followed
	source *follower
	target clustertest.Cluster
}

func newPair(t *testing.T) *pair {
	x := &pair{followed: newFollowed(t), target: clustertest.New(t)}
	x.source = x.follower(FollowOptions{})
	x.fill(2100)
	x.step(x.source)
	return x
}

// process is what a start of miructl has.
func (x *pair) process() *Standby {
	return NewStandby(x.target.Client, x.at, StandbyOptions{
		Cluster: "c2", Report: func(context.Context, StandbyStatus) {},
		Attached: func(context.Context, Attachments, func() error) error { return nil },
	})
}

func (x *pair) catchUp(s *Standby) error {
	err := s.claim(x.t.Context(), false)
	for err == nil {
		err = s.advance(x.t.Context())
	}
	if errors.Is(err, ErrNoDelta) {
		return nil
	}
	return err
}

func (x *pair) must(err error) {
	x.t.Helper()
	if err != nil {
		x.t.Fatal(err)
	}
}

func (x *pair) change() *Delta {
	x.churn(200)
	return x.step(x.source)
}

func (x *pair) mustHold(d *Delta) {
	x.t.Helper()
	x.states[d.Number].compare(x.t, "the standby", x.target.Client)
}

// failMode refuses the standby's nth and later changes of a mode, as if its process had died there.
func (x *pair) failMode(n int64) {
	var seen atomic.Int64
	x.target.Stores.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		if r.GetSetMode().GetMode() == nil || seen.Add(1) < n {
			return nil, false
		}
		return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "planted")), true
	})
}

func TestAStandbyResumesWhereverItsProcessHasDied(t *testing.T) {
	x := newPair(t)
	for n := range int64(3 * len(x.target.Stores.Shards())) { // a claim, and the beginning and the end of a delta
		d := x.change()
		x.failMode(n + 1)
		if x.catchUp(x.process()) == nil {
			t.Fatalf("change %d of a mode has not failed", n+1)
		}
		x.target.Stores.Play(nil)
		x.must(x.catchUp(x.process()))
		x.mustHold(d)
	}
	first, second := x.target.Stores.Split(x.target.Stores.Shards()[0])
	x.target.Stores.Lead(first, 1)
	x.target.Stores.Lead(second, 1)
	x.target.Stores.Publish()
	d := x.change()
	x.must(x.catchUp(x.process()))
	x.mustHold(d)
}

func TestAStandbyRefusesTheWritesOfClients(t *testing.T) {
	x := newPair(t)
	x.must(x.catchUp(x.process()))
	ctx, redis := t.Context(), x.target.Redis
	for _, c := range [][]any{
		{"SET", "a", 1},
		{"MSET", "a", 1, "b", 2, "c", 3},
		{"LPOP", "list"},
		{"BLPOP", "list", 1},
		{"RENAME", "list", "other"},
		{"SUNIONSTORE", "a", "set"},
		{"EVAL", "return redis.call('INCR', KEYS[1])", 1, "a"},
		{"EXPIRE", "hash", 1},
	} {
		if err := redis.Do(ctx, c...).Err(); err == nil || !strings.HasPrefix(err.Error(), "READONLY ") {
			t.Errorf("%v: %v", c, err)
		}
	}
	for _, c := range [][]any{{"MGET", "a", "b", "c"}, {"SINTER", "set", "a"}, {"EVAL", "return redis.call('LLEN', KEYS[1])", 1, "list"}} {
		if err := redis.Do(ctx, c...).Err(); err != nil {
			t.Errorf("%v: %v", c, err)
		}
	}
	if err := ChangeMode(ctx, x.target.Client, kvpb.ModeKind_MODE_KIND_READ_WRITE); !errors.Is(err, ErrIsStandby) {
		t.Errorf("a change of the mode: %v", err)
	}
	x.mustHold(x.source.head)
}

func TestAnEarlierProcessWritesNothing(t *testing.T) {
	x := newPair(t)
	first, second := x.process(), x.process()
	x.must(x.catchUp(first))
	d := x.change()
	x.must(x.catchUp(second))
	if err := first.advance(t.Context()); !errors.Is(err, errModeDiffers) {
		t.Errorf("its next delta: %v", err)
	}
	outcomes, err := first.sink.BatchWrite(t.Context(), client.DeleteOp([]byte("list")))
	if err != nil || !hasReason(outcomes[0].Err, kvpb.Reason_REASON_READ_ONLY) {
		t.Errorf("its late write: %v, %v", outcomes, err)
	}
	if err := first.Follow(t.Context()); !errors.Is(err, ErrTakenOver) {
		t.Errorf("it has ended with %v", err)
	}
	x.mustHold(d)
}

func TestAWriteWithAnUnknownOutcomeEndsItsEpoch(t *testing.T) {
	x := newPair(t)
	s := x.process()
	x.must(x.catchUp(s))
	late := s.sink.StandbyWriter(s.sink.mode.Epoch)
	_, _ = s.sink.write(t.Context(), func(client.StandbyWriter) ([]client.Outcome, error) { return nil, client.ErrUnknown })
	retry, err := s.sink.BatchWrite(t.Context(), client.DeleteOp([]byte("absent")))
	x.must(errors.Join(err, retry[0].Err))
	if outcomes, err := late.BatchWrite(t.Context(), client.DeleteOp([]byte("list"))); err != nil || outcomes[0].Err == nil {
		t.Errorf("the first attempt has arrived with %v, %v", outcomes, err)
	}
}

func TestAnInterruptedPromotionIsFinishedWithoutAWrite(t *testing.T) {
	x := newPair(t)
	ctx, follower := t.Context(), x.process()
	x.must(x.catchUp(follower))
	x.failMode(int64(len(x.target.Stores.Shards()) + 2)) // one shard is opened
	if x.process().Promote(ctx, PromoteOptions{}) == nil {
		t.Fatal("the promotion has not failed")
	}
	x.target.Stores.Play(nil)
	promoted := x.source.head
	x.change()
	if err := follower.Follow(ctx); !errors.Is(err, ErrPromoted) {
		t.Errorf("the follower has ended with %v", err)
	}
	x.must(x.process().Promote(ctx, PromoteOptions{}))
	x.mustHold(promoted)
	x.must(x.target.Redis.MSet(ctx, "a", 1, "b", 2, "c", 3, "d", 4).Err())
}

func TestAPlannedSwitchWaitsForTheLastDelta(t *testing.T) {
	x := newPair(t)
	ctx := t.Context()
	x.must(x.catchUp(x.process()))
	old := x.source.head
	x.churn(200)
	x.must(ChangeMode(ctx, x.Client, kvpb.ModeKind_MODE_KIND_READ_ONLY))
	want := x.step(x.source)
	last, err := AwaitDelta(ctx, x.Client, x.at, old)
	if err != nil || last.Number != want.Number {
		t.Fatalf("awaited %+v: %v", last, err)
	}

	brief, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if x.process().Promote(brief, PromoteOptions{Delta: last.Number + 1}) == nil {
		t.Fatal("it was promoted without its delta")
	}
	x.must(x.catchUp(x.process())) // the failure has released the cluster
	x.must(x.process().Promote(ctx, PromoteOptions{Delta: last.Number}))
	x.mustHold(want)
}

func TestAStandbyStopsWhereItsChainEnds(t *testing.T) {
	x := newPair(t)
	ctx, s, last := t.Context(), x.process(), x.change()
	x.must(x.catchUp(s))
	x.Stores.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_HISTORY_GONE, "a shard lost writes")), r.GetPinPage().GetChangedAfter() != nil
	})
	x.change()
	var status StandbyStatus
	s.options.Report = func(_ context.Context, got StandbyStatus) { status = got }
	if err := s.Follow(ctx); !errors.Is(err, ErrChainEnded) || !status.Stopped || status.Delta != last.Number {
		t.Errorf("it has ended with %v and %+v", err, status)
	}
	if err := x.process().Promote(ctx, PromoteOptions{}); !errors.Is(err, ErrChainEnded) {
		t.Errorf("a promotion without force: %v", err)
	}
	x.must(x.process().Promote(ctx, PromoteOptions{Force: func(error) {}}))
	x.mustHold(last)
}

func TestAPromotionDoesNotPassOverADamagedDelta(t *testing.T) {
	x := newPair(t)
	x.must(x.catchUp(x.process()))
	d := x.change()
	x.must(os.WriteFile(filepath.Join(x.at.String(), d.link.Term, deltaName(d.Number)), []byte("{"), 0o600))
	if err := x.process().Promote(t.Context(), PromoteOptions{}); !errors.Is(err, ErrDamaged) {
		t.Errorf("got %v", err)
	}
}

func TestAClusterInUseIsNotMadeAStandby(t *testing.T) {
	x := newPair(t)
	ctx := t.Context()
	x.must(x.target.Redis.Set(ctx, "a", 1, 0).Err())
	for _, err := range []error{x.process().Follow(ctx), x.process().Promote(ctx, PromoteOptions{})} {
		if !errors.Is(err, ErrNoStandby) {
			t.Errorf("got %v", err)
		}
	}
	x.must(x.target.Redis.Set(ctx, "a", 2, 0).Err())
}

func TestAMirroredPolicyLosesWhatThePrimaryHasRemoved(t *testing.T) {
	secret := func(id string) []*pdpb.Secret { return []*pdpb.Secret{{Id: id}} }
	policy := &pdpb.AccessPolicy{
		Users:      []*pdpb.User{{Name: "admin", Tokens: secret("own")}, {Name: "gone"}, {Name: "kept", Tokens: secret("revoked")}},
		Roles:      []*pdpb.AccessRole{{Name: "gone"}},
		Namespaces: []*pdpb.Namespace{{Name: "again", Id: 1}, {Name: "gone", Id: 2}},
		Quota:      &pdpb.Quota{Keys: 1},
	}
	saved := &pdpb.AccessPolicy{
		Users:      []*pdpb.User{{Name: "admin", Tokens: secret("other")}, {Name: "kept", Tokens: secret("new")}, {Name: "tenant", Namespace: "again"}},
		Namespaces: []*pdpb.Namespace{{Name: "again", Id: 3}},
	}
	for complete, steps := false, 0; !complete; steps++ {
		before := proto.CloneOf(policy)
		_, complete = MirrorPolicy(policy, saved, true, Caller{User: "admin"})
		if err := access.ValidateChange(policy, before); err != nil || steps > 3 {
			t.Fatalf("step %d: %v", steps, err)
		}
	}
	saved.Users[0].Tokens = secret("own")
	if !proto.Equal(policy, saved) {
		t.Errorf("got %v, want %v", policy, saved)
	}
}
