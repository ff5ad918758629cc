package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/clustertest"
)

// pair is a primary with its backup process, and the cluster of its standby.
type pair struct {
	*followed
	source *backupProcess
	target clustertest.Cluster
}

// newIdlePair has no key and no delta yet.
func newIdlePair(t *testing.T) *pair {
	x := &pair{followed: newFollowed(t), target: clustertest.New(t)}
	x.source = x.backupProcess(FollowOptions{})
	return x
}

func newPair(t *testing.T) *pair {
	x := newIdlePair(t)
	x.fill(2100)
	x.step(x.source)
	return x
}

// process is what a start of miructl has.
func (x *pair) process() *Standby {
	return NewStandby(x.target.Client, x.at, StandbyOptions{
		Cluster: "c2", Report: func(context.Context, StandbyStatus) {},
		Attached: func(context.Context, Attachments, Phase, func() error) error { return nil },
	})
}

func (x *pair) catchUp(s *Standby) error {
	err := s.claim(x.t.Context(), false)
	for err == nil {
		err = s.advanceOrReload(x.t.Context())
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
	ctx, following := t.Context(), x.process()
	x.must(x.catchUp(following))
	x.failMode(int64(len(x.target.Stores.Shards()) + 2)) // one shard is opened
	if x.process().Promote(ctx, PromoteOptions{}) == nil {
		t.Fatal("the promotion has not failed")
	}
	x.target.Stores.Play(nil)
	promoted := x.source.head
	x.change()
	if err := following.Follow(ctx); !errors.Is(err, ErrPromoted) {
		t.Errorf("the follower has ended with %v", err)
	}
	x.must(x.process().Promote(ctx, PromoteOptions{}))
	x.mustHold(promoted)
	x.must(x.target.Redis.MSet(ctx, "a", 1, "b", 2, "c", 3, "d", 4).Err())
}

func TestAPlannedSwitchWaitsForTheLastDelta(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newPair(t)
		ctx := t.Context()
		x.must(x.catchUp(x.process()))
		x.source.options.AccessRevision = func() uint64 { return 5 }
		known := x.step(x.source)
		x.churn(200)
		x.must(ChangeMode(ctx, x.Client, kvpb.ModeKind_MODE_KIND_READ_ONLY))
		mustWait := func(lacking string, revision uint64) {
			brief, cancel := context.WithTimeout(ctx, switchPoll)
			defer cancel()
			if d, err := AwaitDelta(brief, x.Client, x.at, known, revision); err == nil {
				t.Fatalf("the switch accepts delta %d, which lacks %s", d.Number, lacking)
			}
		}
		mustWait("writes", 5)
		want := x.step(x.source)
		mustWait("a change of users", 6)
		last, err := AwaitDelta(ctx, x.Client, x.at, known, 5)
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
	})
}

func TestADeltaWithoutARevisionMustBeginAfterTheSwitch(t *testing.T) {
	for number, want := range map[uint64]bool{7: false, 8: false, 9: true} {
		if got := (&Delta{Number: number}).hasAccess(1, 7); got != want {
			t.Errorf("after delta 7, delta %d has the users: %v", number, got)
		}
	}
}

func TestAStandbyStopsIfItsPrimaryMayHaveLostWrites(t *testing.T) {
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
	x.must(os.WriteFile(filepath.Join(x.at.String(), d.link.Epoch, deltaName(d.Number)), []byte("{"), 0o600))
	if err := x.process().Promote(t.Context(), PromoteOptions{}); !errors.Is(err, ErrDamaged) {
		t.Errorf("got %v", err)
	}
}

func TestAStandbyNamesADamagedFileBeforeItsFirstWrite(t *testing.T) {
	x := newIdlePair(t)
	x.source.options.Attach = func(context.Context) Attachments {
		return Attachments{UsersAttachment: fmt.Append(nil, len(x.states))}
	}
	x.fill(1100)
	first := x.step(x.source)
	// failsWithout damages the last part that matches, and expects neither keys nor users to change.
	failsWithout := func(pattern string, want state) {
		t.Helper()
		paths, _ := filepath.Glob(filepath.Join(x.at.String(), "*", pattern))
		path := paths[len(paths)-1]
		whole, _ := os.ReadFile(path)
		x.must(os.WriteFile(path, append(bytes.Clone(whole[:len(whole)-1]), ^whole[len(whole)-1]), 0o600))
		s := x.process()
		s.options.Attached = func(context.Context, Attachments, Phase, func() error) error {
			return errors.New("it has copied the users")
		}
		if err := x.catchUp(s); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), path) {
			t.Errorf("with a damaged %s: %v", path, err)
		}
		want.compare(t, "with a damaged "+path, x.target.Client)
		x.must(os.WriteFile(path, whole, 0o600))
	}
	failsWithout("base-*/part-*", state{})
	s := x.process()
	x.must(x.catchUp(s))

	many := words("MSET")
	for i := range 2 * batchRecords { // they come before the edit, and fill a batch
		many = append(many, fmt.Sprint("a", i), i)
	}
	x.do(many, words("LPOP", "list"))
	d := x.step(x.source)
	failsWithout("delta-*.part-*", x.states[first.Number])
	x.must(s.claim(t.Context(), true))
	if s.note.Touched >= d.Number {
		t.Error("a damaged delta counts as partly applied")
	}
	x.must(s.touch(t.Context(), d, nil)) // the next process cannot know whether the list has its edit
	s.release(t.Context())
	failsWithout("base-*/part-*", x.states[first.Number])
	x.must(x.catchUp(x.process()))
	x.mustHold(d)
}

func TestAStandbyGivesHigherVersionsThanAPrimaryThatHasOvertakenIt(t *testing.T) {
	x := newIdlePair(t)
	ctx, key := t.Context(), []byte("key")
	x.step(x.source)
	s := x.process()
	x.must(x.catchUp(s))
	const farAhead = 1<<53 - 1<<40
	x.must(setMode(ctx, x.Client, &kvpb.Mode{Epoch: 1}, farAhead))
	given, err := x.Put(ctx, key, nil)
	x.must(err)
	x.step(x.source)
	x.must(s.advance(ctx))
	copied, _, err := x.target.Get(ctx, key)
	x.must(err)
	lost, err := x.Put(ctx, key, nil)
	x.must(err)
	x.must(s.Promote(ctx, PromoteOptions{}))
	next, err := x.target.Put(ctx, key, nil)
	x.must(err)
	if given.Version <= farAhead || copied.Version < given.Version || next.Version <= lost.Version {
		t.Errorf("version %d was copied as %d, and the lost %d is followed by %d", given.Version, copied.Version, lost.Version, next.Version)
	}
}

func TestAStandbyAppliesNoDeltaOfANewerRelease(t *testing.T) {
	x := newIdlePair(t)
	x.step(x.source)
	x.must(x.catchUp(x.process()))
	x.do(words("SET", "key", 1))
	d := x.step(x.source)
	d.Format = deltaFormat + 1
	text, err := d.encode(d.link.Epoch)
	x.must(err)
	x.must(os.WriteFile(filepath.Join(x.at.String(), d.link.Epoch, deltaName(d.Number)), text, 0o600))
	if err := x.catchUp(x.process()); errors.Is(err, ErrDamaged) || !strings.Contains(fmt.Sprint(err), "or a newer one") {
		t.Errorf("got %v", err)
	}
	state{}.compare(t, "the standby", x.target.Client)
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
