package cluster

import (
	"reflect"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/partition"
)

// splitAtOnce records a split that is done, and has store 1 lead the children with the given sizes.
func (w *world) splitAtOnce(id, first ident.ShardID, bytes ...uint64) {
	parent := w.BeginSplit(id, first, SplitOrigin{}, w.now).Parent
	parent.Split.State, parent.Stores = metapb.SplitState_SPLIT_STATE_DONE, nil
	w.ApplyShard(parent, w.now)
	for i, c := range parent.Split.Children {
		r := running(int(c.Shard), 1, 1, 1)
		c.Members = r.Peers
		child := parent.BegunChild(c, 1, 1)
		w.ApplyShard(child, w.now)
		r.Epoch, r.Bytes = &metapb.Epoch{Generation: child.Generation, Version: child.Version}, bytes[i]
		w.report(1, false, r)
	}
}

func TestAChildIsComparedWithTheRestOfItsParentsRange(t *testing.T) {
	w := newWorld(t)
	w.form()
	r := running(1, 1, 1, 1)
	r.Bytes = 1000
	w.report(1, false, r)
	w.splitAtOnce(1, 3, 950, 50)
	w.splitAtOnce(4, 5, 30, 40)
	want := SplitInfo{Range: partition.Range{Last: 1<<30 - 1}, ParentBytes: 1000, SiblingBytes: 70, SiblingHashes: 1 << 30}
	if got := w.Survey(w.now).Shard(3).Split; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if why := w.WhyNoShard(4); !strings.Contains(why, "has split into shards 5 and 6") {
		t.Errorf("said %q", why)
	}
}

func TestAVoidAttemptIsKnownFromItsRecord(t *testing.T) {
	w := newWorld(t)
	w.form()
	step := w.BeginSplit(1, 3, SplitOrigin{}, w.now)
	for _, record := range append(step.Children, step.Parent) {
		w.ApplyShard(record, w.now)
	}
	if !w.Survey(w.now).Shard(1).Split.Running {
		t.Error("the split does not count as running")
	}
	w.ApplyShard(voided(step.Parent, voidMembers, w.now), w.now)
	got := w.Survey(w.now).Shard(1).Split
	if got.Running || got.Failures != 1 || !got.FailedAt.Equal(w.now) || got.Failure != voidMembers {
		t.Errorf("got %+v", got)
	}
	if why := w.WhyNoShard(3); !strings.Contains(why, "has never served") {
		t.Errorf("said %q", why)
	}
}
