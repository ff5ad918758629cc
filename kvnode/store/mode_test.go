package store

import (
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/fsm"
)

func modeCall(kind kvpb.ModeKind, epoch uint64) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_SetMode{SetMode: &kvpb.SetModeRequest{Mode: &kvpb.Mode{Kind: kind, Epoch: epoch}}}}
}

func TestAStoreServesReadsAndOnlyTheWritesOfTheStandbysEpoch(t *testing.T) {
	const readOnly = kvpb.Reason_REASON_READ_ONLY
	x := newTxnRig(t)
	copyAt := func(epoch uint64, value string) *kvpb.Request {
		r := putCall("a", value)
		r.StandbyEpoch = epoch
		return r
	}
	x.must(modeCall(kvpb.ModeKind_MODE_KIND_STANDBY, 2))
	x.must(copyAt(2, "copied"))
	x.wantRefusal(x.send(putCall("a", "client")), readOnly, "read-only standby")
	x.wantRefusal(x.send(copyAt(1, "late")), readOnly, "no writes of this epoch")
	if got := x.must(modeCall(kvpb.ModeKind_MODE_KIND_READ_WRITE, 2)).GetSetMode(); got.Kind != kvpb.ModeKind_MODE_KIND_STANDBY {
		t.Errorf("a mode of the same epoch has led to %v", got)
	}
	x.must(modeCall(kvpb.ModeKind_MODE_KIND_READ_ONLY, 3))
	x.wantRefusal(x.send(putCall("a", "client")), readOnly, "cluster mode read-write")
	if got := x.must(getCall("a")).GetGet().Value; string(got) != "copied" {
		t.Errorf("read %q", got)
	}
}

func TestTheAnswerToAModeHasTheSignsOfALoss(t *testing.T) {
	x := newTxnRig(t)
	if got := x.must(modeCall(kvpb.ModeKind_MODE_KIND_STANDBY, 1)).GetSetMode().LossSigns; got.GetTimeMs() == 0 || got.Resets != 0 || got.Recoveries != 0 {
		t.Errorf("got %v", got)
	}
}

func TestOnlyALossChangesTheSumsOfItsSigns(t *testing.T) {
	signsOf := func(first, last, lossy uint32) *kvpb.LossSigns {
		h := &replicaHandle{row: &metapb.Shard{Range: &metapb.HashRange{First: first, Last: last}, Formation: &metapb.Formation{LossyGeneration: lossy}}}
		h.reset.Store(&fsm.TimeReset{FromMs: 1_800_000_000_000})
		return h.lossSigns(1)
	}
	parent, left, right := signsOf(0, 99, 2), signsOf(0, 9, 2), signsOf(10, 99, 2)
	if parent.Resets == 0 || parent.Resets != left.Resets+right.Resets || parent.Recoveries != left.Recoveries+right.Recoveries {
		t.Errorf("%v is split into %v and %v", parent, left, right)
	}
	if signsOf(0, 99, 3).Recoveries == parent.Recoveries {
		t.Error("a recovery with a loss leaves no sign")
	}
}
