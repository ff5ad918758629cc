package retry

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

var staleGet = &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte("k"), Stale: &kvpb.Stale{MaxAgeMs: 5000}}}}

func labelsOf(text string) map[string]string {
	labels := map[string]string{}
	for pair := range strings.FieldsSeq(text) {
		name, value, _ := strings.Cut(pair, "=")
		labels[name] = value
	}
	return labels
}

// place says where a router and three stores run. Store 1 leads.
type place struct {
	router  string
	inside  ident.StoreID
	stores  [3]string
	given   string // the labels that an administrator has given to store 3
	domains []string
	down    ident.StoreID
}

var threeZones = [3]string{"zone=a rack=1", "zone=b rack=1", "zone=c rack=1"}

func (p place) scene(t *testing.T) *scene {
	s := newScene(t, staleGet, 1)
	u := &pdpb.RouteUpdate{FailureDomains: p.domains}
	for i, text := range p.stores {
		u.Stores = append(u.Stores, &metapb.Store{Id: uint64(i + 1), Labels: labelsOf(text)})
	}
	u.Stores[2].GivenLabels = labelsOf(p.given)
	for _, update := range []*pdpb.RouteUpdate{u, {}} { // an update without stores keeps their labels
		if err := s.config.Routes.Apply(update); err != nil {
			t.Fatal(err)
		}
	}
	s.config.Reachable = func(id ident.StoreID) bool { return id != p.down }
	s.config.Origin = &Origin{
		Labels: labelsOf(p.router), Store: func() ident.StoreID { return p.inside }, Now: func() time.Time { return time.Time{}.Add(s.age) },
	}
	return s
}

// read begins another stale read, and returns the store of its first attempt.
func (s *scene) read() ident.StoreID {
	s.Attempts = Attempts{}
	s.Begin(staleGet)
	return s.next()
}

func (s *scene) next() ident.StoreID {
	s.Choose(s.config, s.config.Routes.Table().Shard(1))
	return s.Store
}

func TestAStaleReadGoesToTheNearestReplica(t *testing.T) {
	twoInB := [3]string{"zone=a rack=1", "zone=b rack=1", "zone=b rack=2"}
	for name, c := range map[string]struct {
		place
		want []ident.StoreID
	}{
		"a follower in the zone":        {place{router: "zone=b", stores: threeZones}, []ident.StoreID{2}},
		"the leader in the zone":        {place{router: "zone=a", stores: threeZones}, []ident.StoreID{1}},
		"two in the zone":               {place{router: "zone=b", stores: twoInB}, []ident.StoreID{2, 3}},
		"one of them in the rack":       {place{router: "zone=b rack=1", stores: twoInB}, []ident.StoreID{2}},
		"the one in the rack is down":   {place{router: "zone=b rack=1", stores: twoInB, down: 2}, []ident.StoreID{3}},
		"the one in the zone is down":   {place{router: "zone=b", stores: threeZones, down: 2}, []ident.StoreID{1}},
		"inside a store":                {place{inside: 3, stores: [3]string{"zone=a", "zone=b", "zone=b"}}, []ident.StoreID{3}},
		"a corrected label":             {place{router: "zone=d", stores: threeZones, given: "zone=d"}, []ident.StoreID{3}},
		"other names":                   {place{router: "dc=y", stores: [3]string{"dc=x", "dc=y"}, domains: []string{"dc"}}, []ident.StoreID{2}},
		"none in the zone":              {place{router: "zone=d rack=1", stores: threeZones}, []ident.StoreID{1, 2, 3}},
		"a router without labels":       {place{stores: threeZones}, []ident.StoreID{1, 2, 3}},
		"inside a store without labels": {place{inside: 2}, []ident.StoreID{1, 2, 3}},
	} {
		s, asked := c.scene(t), map[ident.StoreID]bool{}
		for range 50 {
			asked[s.read()] = true
		}
		if got := slices.Sorted(maps.Keys(asked)); !slices.Equal(got, c.want) {
			t.Errorf("%s: the reads went to %v, want %v", name, got, c.want)
		}
	}
}

func TestTheLeaderIsNextAfterANearFollower(t *testing.T) {
	s := place{router: "zone=c", stores: threeZones}.scene(t)
	check := func(what any, next Decision) {
		t.Helper()
		if store := s.next(); next.Action != Now || store != 1 {
			t.Errorf("after %v: %+v, at store %v", what, next, store)
		}
	}
	for _, reason := range []kvpb.Reason{
		kvpb.Reason_REASON_TOO_STALE, kvpb.Reason_REASON_BUSY, kvpb.Reason_REASON_NO_SHARD, kvpb.Reason_REASON_SHUTTING_DOWN, kvpb.Reason_REASON_FAULT,
	} {
		s.read()
		check(reason, s.AfterError(s.config, kvpb.Detail(reason, "scripted"), 0))
	}
	s.read()
	check("a loss", s.AfterLoss(s.config, kvpb.Detail(kvpb.Reason_REASON_CONNECTION_LOST, "scripted"), 0))
}

func TestASilentFollowerGetsOnlyProbesUntilItAnswers(t *testing.T) {
	s := place{router: "zone=b", stores: threeZones}.scene(t)
	want := func(when string, stores ...ident.StoreID) {
		t.Helper()
		for i, store := range stores {
			if got := s.read(); got != store {
				t.Fatalf("%s, read %d went to store %v, want %v", when, i, got, store)
			}
		}
	}
	silent := kvpb.Detail(kvpb.Reason_REASON_NO_QUORUM, "scripted")
	s.read()
	s.AfterSilence(s.config, silent, minSilence/2)
	want("after a short deadline", 2, 2)
	s.AfterSilence(s.config, silent, maxPatience)
	want("after the silence", 1, 1)
	s.age += probeEvery
	want("when a probe is due", 2, 1, 1)
	s.age += probeEvery
	want("when the next is due", 2)
	s.Succeeded(s.config, &kvpb.Response{})
	want("after an answer", 2, 2)
}
