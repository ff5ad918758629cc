package health

import (
	"fmt"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestRepeatedRefusalsOfAllRoutersAreANoticeWhileTheyAreReported(t *testing.T) {
	w := formed(t)
	refused := func(instance string, count, msAgo uint64) *pdpb.RouterState {
		return &pdpb.RouterState{Instance: instance, LimitRefusals: []*pdpb.LimitRefusals{
			{Namespace: "shop", Command: "set", Limit: "value", Count: count, LastMsAgo: msAgo},
		}}
	}
	a := w.attach(refused("a:1", 2, 9000))
	w.wants(len(w.status().Notices), 0)
	w.attach(refused("b:1", 1, 4000))
	w.wantsKinds()
	w.wants(len(w.status().Notices), 1)
	w.wants(w.status().Notices[0].What, "in namespace shop, set was refused 3 times at the limit on the size of a value, last 4 s ago")
	w.ApplyRouterState(a, &pdpb.RouterState{Instance: "a:1"}, w.now)
	w.wants(len(w.status().Notices), 0)
}

// L16
func TestARefusalThatWaitsForALevelNamesTheRaiseAndOnlyWhatBlocksIt(t *testing.T) {
	w := formed(t)
	for store := 1; store <= 3; store++ {
		upgraded := identity(store, 1)
		upgraded.NewestLevel = uint32(level.Newest)
		w.sessions[store], _ = w.Connect(upgraded)
		w.report(store, true, running(1, store, 1, 1), running(2, store, 2, 1))
	}
	report := func(router cluster.Attachment) string {
		w.ApplyRouterState(router, &pdpb.RouterState{LimitRefusals: []*pdpb.LimitRefusals{{Command: "zadd", Limit: "level", Count: 7}}}, w.now)
		notices := w.status().Notices
		return notices[slices.IndexFunc(notices, func(f *pdpb.Finding) bool { return f.Kind == pdpb.NoticeLimitRefusals })].Todo
	}
	router := w.attachAt(level.Newest)
	w.wantsPart(report(router), "run `miructl cluster level raise`, which nothing blocks")
	w.attachAt(level.Oldest)
	w.wantsPart(report(router), fmt.Sprintf("supports only level %d: upgrade it; then run `miructl cluster level raise`", level.Oldest))
	w.SetLevel(level.Newest)
	w.wantsPart(report(router), "the cluster has reached level")
}

func TestOnlyTheMostFrequentRefusalsAreNamed(t *testing.T) {
	w, state := formed(t), &pdpb.RouterState{}
	for i := range uint64(30) {
		state.LimitRefusals = append(state.LimitRefusals, &pdpb.LimitRefusals{Command: fmt.Sprint("c", i), Limit: "unknown", Count: 3 + i, LastMsAgo: 1000})
	}
	state.LimitRefusals = append(state.LimitRefusals, &pdpb.LimitRefusals{Namespace: "shop", Command: "set", Limit: "key", Count: 3, LastMsAgo: 1000})
	w.attach(state)
	notices := w.status().Notices
	w.wants(notices[0].What, "in the root, c29 was refused 32 times at the limit on a size or count, last 1 s ago")
	w.wants(notices[1].What, "in namespace shop, set was refused 3 times at the limit on the length of a key, last 1 s ago")
	w.wants(notices[len(notices)-1].What, "and 21 more commands refused at limits")
}
