package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// newSmallPair has a standby that is current.
func newSmallPair(t *testing.T) *pair {
	x := newIdlePair(t)
	x.turnOver()
	x.must(x.catchUp(x.process()))
	return x
}

// turnOver writes a delta that adds, changes and deletes keys.
func (x *pair) turnOver() *Delta {
	n := len(x.states)
	x.do(words("DEL", fmt.Sprint("key", n-1)), words("MSET", fmt.Sprint("key", n), n, "same", n), words("RPUSH", "list", n))
	return x.step(x.source)
}

// endChain begins a new chain without a loss of writes.
func (x *pair) endChain() *Delta {
	x.Stores.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_HISTORY_GONE, "trimmed")), r.GetPinPage().GetChangedAfter() != nil
	})
	defer x.Stores.Play(nil)
	return x.turnOver()
}

// failWrite refuses the standby's nth and later changes of a mode or a key.
func (x *pair) failWrite(n int64) {
	var seen atomic.Int64
	x.target.Stores.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		writes := r.GetSetMode().GetMode() != nil || r.StandbyEpoch != 0
		return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "planted")), writes && seen.Add(1) >= n
	})
}

func TestAReloadIsWholeOrMarkedWhereverItsProcessHasDied(t *testing.T) {
	x, marked := newSmallPair(t), 0
	for n := int64(1); ; n++ {
		d := x.endChain()
		x.failWrite(n)
		if x.catchUp(x.process()) == nil {
			x.mustHold(d)
			break
		}
		x.target.Stores.Play(nil)
		mode, err := ReadMode(t.Context(), x.target.Client)
		x.must(err)
		if mode.Standby.Reloading {
			marked++
		} else {
			x.states[mode.Standby.Delta].compare(t, "without a mark", x.target.Client)
		}
		d = x.endChain() // the next attempt loads another state
		x.must(x.catchUp(x.process()))
		x.mustHold(d)
	}
	if marked == 0 {
		t.Error("no reload was interrupted")
	}
}

func TestAReloadFromManyFilesDeletesTheKeysBetweenThem(t *testing.T) {
	x := newIdlePair(t)
	x.source = x.backupProcess(FollowOptions{Options: Options{PartBytes: 1}})
	for i := range 40 {
		x.do(words("SET", fmt.Sprintf("k%02d", i), i))
	}
	x.step(x.source)
	x.must(x.catchUp(x.process()))
	for i := 0; i < 40; i += 2 {
		x.do(words("DEL", fmt.Sprintf("k%02d", i)))
	}
	d := x.endChain()
	x.must(x.catchUp(x.process()))
	x.mustHold(d)
}

func TestAHalfLoadedStandbyIsPromotedOnlyOnRequest(t *testing.T) {
	x := newSmallPair(t)
	x.endChain()
	x.failWrite(int64(2*len(x.target.Stores.Shards()) + 2))
	if x.catchUp(x.process()) == nil {
		t.Fatal("the reload has not failed")
	}
	x.target.Stores.Play(nil)
	x.at = Directory(t.TempDir())
	s, o := x.process(), PromoteOptions{Force: func(error) {}}
	if err := s.Promote(t.Context(), o); err == nil || !s.Status().Reloading {
		t.Fatalf("a forced promotion: %v, %+v", err, s.Status())
	}
	o.HalfLoaded = true
	for range 2 {
		s = x.process()
		if err := s.Promote(t.Context(), o); err != nil || !s.Status().Reloading {
			t.Errorf("on request: %v, %+v", err, s.Status())
		}
	}
}

func TestAStandbyNamesALostDeltaAndPassesItWithTheNextBase(t *testing.T) {
	x := newSmallPair(t)
	s, before := x.process(), x.source.head
	x.must(x.catchUp(s))
	lost := x.turnOver()
	x.turnOver()
	x.must(os.Remove(filepath.Join(x.at.String(), lost.link.Epoch, deltaName(lost.Number))))
	err := ErrNoDelta
	for i := 0; i < missesPerListing && errors.Is(err, ErrNoDelta); i++ {
		err = s.advanceOrReload(t.Context())
	}
	if !strings.Contains(fmt.Sprint(err), deltaName(lost.Number)) {
		t.Fatalf("without a newer base: %v", err)
	}
	x.mustHold(before)
	_, err = s.sink.Load(t.Context(), []byte("half"), client.Piece{Type: client.TypeList, Elements: []client.Element{{{1}}}})
	x.must(err)
	x.source.maintenance.baseTime = time.Time{}
	x.turnOver()
	d := x.turnOver()
	x.must(x.process().Promote(t.Context(), PromoteOptions{}))
	x.mustHold(d)
	x.must(x.target.Redis.RPush(t.Context(), "half", 1).Err())
}

func TestARecordThatExpiresDuringAReloadLeavesNoOlderValue(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSmallPair(t)
		x.do(words("SET", "brief", "old"))
		x.turnOver()
		s := x.process()
		x.must(x.catchUp(s))
		expiry := time.Now().Add(time.Second)
		x.do(words("SET", "brief", "new", "PXAT", expiry.UnixMilli()))
		x.source.options.Attach = someUsers
		x.endChain()
		s.options.Attached = func(ctx context.Context, _ Attachments, _ Phase, _ func() error) error {
			sleep(ctx, time.Until(expiry))
			return nil
		}
		x.must(x.catchUp(s))
		if got, found, err := x.target.Get(t.Context(), []byte("brief")); found || err != nil {
			t.Errorf("got %q, %v", got.Value, err)
		}
	})
}

func TestARecoveryBehindAnotherCauseStopsTheStandbyUntilItIsReloaded(t *testing.T) {
	x := newSmallPair(t)
	before := x.source.head
	d := x.endChain()
	d.Positions[0][2]++
	text, err := d.encode(d.link.Epoch)
	x.must(err)
	x.must(os.WriteFile(filepath.Join(x.at.String(), d.link.Epoch, deltaName(d.Number)), text, 0o600))
	if err := x.catchUp(x.process()); !errors.Is(err, ErrDiverged) {
		t.Fatalf("got %v", err)
	}
	x.mustHold(before)
	x.must(x.process().Reload(t.Context()))
	x.mustHold(d)
}

func TestASplitIsNoRecovery(t *testing.T) {
	parent := Delta{Positions: [][4]uint64{{0, 1000, 3}}}
	for _, positions := range [][][4]uint64{{{0, 500, 4}, {501, 1000, 4}}, {{0, 900, 4}, {901, 910, 5}, {911, 1000, 5}}} {
		children := Delta{Positions: positions}
		if parent.recoveries() != children.recoveries() {
			t.Errorf("%v count as recovered", positions)
		}
		positions[1][2]++
		if parent.recoveries() == children.recoveries() {
			t.Errorf("%v do not count as recovered", positions)
		}
	}
}

func TestAPromotedClusterBecomesAStandbyOnlyByAReloadWhileReadOnly(t *testing.T) {
	x, ctx := newSmallPair(t), t.Context()
	for n, done := int64(1), false; !done; n++ {
		x.must(x.process().Promote(ctx, PromoteOptions{}))
		x.must(x.target.Redis.Set(ctx, "own", 1, 0).Err())
		if err := x.process().Reload(ctx); !errors.Is(err, ErrNoStandby) {
			t.Fatalf("a reload of a writable cluster: %v", err)
		}
		x.must(ChangeMode(ctx, x.target.Client, kvpb.ModeKind_MODE_KIND_READ_ONLY))
		if err := x.catchUp(x.process()); !errors.Is(err, ErrPromoted) {
			t.Fatalf("a forgotten follower: %v", err)
		}
		x.failWrite(n)
		done = x.process().Reload(ctx) == nil
		x.target.Stores.Play(nil)
		x.must(x.process().Reload(ctx))
		d := x.turnOver()
		x.must(x.catchUp(x.process()))
		x.mustHold(d)
	}
}

func TestAStandbyDoesNotReloadFromAnotherCluster(t *testing.T) {
	x, other := newSmallPair(t), newFollowed(t)
	f := other.backupProcess(FollowOptions{})
	f.options.Cluster, f.maintenance.options.Cluster = "c3", "c3"
	other.step(f)
	x.at = other.at
	if err := x.catchUp(x.process()); !errors.Is(err, ErrNoStandby) {
		t.Errorf("got %v", err)
	}
	x.mustHold(x.source.head)
}
