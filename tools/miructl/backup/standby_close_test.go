package backup

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestAClusterThatGetsAWriteWhileItClosesStaysWritable(t *testing.T) {
	x := newPair(t)
	// The write follows the first look for keys, and precedes the first change of a mode.
	s := x.process()
	var wrote atomic.Bool
	written := make(chan error, 1)
	x.target.Stores.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		if r.GetSetMode().GetMode() == nil || len(written) > 0 {
			return nil, false
		}
		if wrote.CompareAndSwap(false, true) {
			go func() {
				_, err := x.target.Put(t.Context(), []byte("late"), []byte("v"))
				written <- err
			}()
		}
		return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "the write comes first")), true
	})
	if err := x.catchUp(s); !errors.Is(err, ErrNoStandby) {
		t.Errorf("the standby has ended with %v", err)
	}
	x.target.Stores.Play(nil)
	x.must(<-written)
	if _, found, err := x.target.Get(t.Context(), []byte("late")); !found {
		t.Errorf("the write is gone: %v", err)
	}
	_, err := x.target.Put(t.Context(), []byte("later"), nil)
	x.must(err)
}

func TestACutOfAStandbyIsNeverAmidADelta(t *testing.T) {
	x := newPair(t)
	s := x.process()
	x.must(x.catchUp(s))
	_, err := CutBetweenDeltas(t.Context(), x.target.Client, x.target.CreateCut)
	x.must(err)

	x.must(s.touch(t.Context(), x.change(), nil))
	if _, err := cutIfSettled(t.Context(), x.target.Client, x.target.CreateCut); !errors.Is(err, errAmidDelta) {
		t.Errorf("a cut amid a delta has ended with %v", err)
	}
}
