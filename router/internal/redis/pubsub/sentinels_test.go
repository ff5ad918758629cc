package pubsub

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/relaypb"
)

func TestChoicesTravelOnlyWhenTheyChange(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a, b := startRouter(t, time.Hour, time.Hour), startRouter(t, time.Hour, time.Hour)
		var choices atomic.Pointer[relaypb.Choices]
		b.OfferSentinel(func() *relaypb.Sentinel { return &relaypb.Sentinel{} }, choices.Load)
		b.list(a, b)
		a.list(a, b)
		heard := func() *relaypb.Choices {
			a.awaitSubscribers(t, 2) // a request to b
			var all []Sentinel
			waittest.Until(t, "b serves", func() bool {
				all, _ = a.Sentinels()
				return len(all) == 1
			})
			return all[0].Choices
		}
		for _, version := range []uint64{1, 2} {
			choices.Store(&relaypb.Choices{Version: version})
			if first, again := heard(), heard(); first.GetVersion() != version || again != first {
				t.Errorf("heard %v and then %v, want one copy of version %d", first, again, version)
			}
		}
	})
}

func TestAThawedRouterProbesAgainBeforeItJudges(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		frozenAt := time.Now().Add(-time.Minute)
		p := &peer{servesRedis: true, askedAt: frozenAt, sentinel: &relaypb.Sentinel{}}
		m := &Mesh{peers: map[string]*peer{"p": p}}
		m.sentinel.awake.since, m.sentinel.awake.last = frozenAt, frozenAt
		p.recordResponse(nil) // the request has timed out during the freeze
		if _, current := m.Sentinels(); current {
			t.Error("a request from before the freeze counts")
		}
		waittest.Until(t, "a new probe counts", func() bool {
			p.recordRequest()
			p.recordResponse(&relaypb.ForwardResponse{Sentinel: &relaypb.Sentinel{}})
			all, current := m.Sentinels()
			return current && len(all) == 1
		})
	})
}
