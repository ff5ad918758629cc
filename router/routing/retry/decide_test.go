package retry

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/routing/routes"
)

var (
	get = &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte("k")}}}
	put = &kvpb.Request{Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: []byte("k")}}}
)

// scene is one request to a shard on three stores.
type scene struct {
	Attempts
	config *Config
	age    time.Duration
}

// newScene lets store 1 lead, unless the term is zero.
func newScene(t *testing.T, r *kvpb.Request, term uint64) *scene {
	route := &pdpb.Route{Shard: 1, Range: &metapb.HashRange{Last: 1<<32 - 1}, Epoch: &metapb.Epoch{Generation: 1, Version: 1}, Term: term}
	for store := range uint64(3) {
		route.Peers = append(route.Peers,
			&metapb.Peer{Id: uint64(ident.NewPeerID(ident.StoreID(store+1), 1, 1)), Store: store + 1, Role: metapb.PeerRole_PEER_ROLE_VOTER})
	}
	if term > 0 {
		route.Leader = route.Peers[0].Id
	}
	random := rand.New(rand.NewPCG(1, 2))
	s := &scene{config: Config{Routes: &routes.Cache{}, Reachable: func(ident.StoreID) bool { return true }, Random: random.Uint64}.WithDefaults()}
	if err := s.config.Routes.Apply(&pdpb.RouteUpdate{Full: true, Version: &pdpb.RouteVersion{Revision: 1}, Routes: []*pdpb.Route{route}}); err != nil {
		t.Fatal(err)
	}
	s.Begin(r)
	return s
}

func (s *scene) answer(d *kvpb.ErrorDetail) Decision {
	s.Choose(s.config, s.config.Routes.Table().Shard(1))
	return s.AfterError(s.config, d, s.age)
}

// repeat answers so many attempts with an error, and returns the last decision.
func (s *scene) repeat(n int, reason kvpb.Reason) (last Decision) {
	for range n {
		last = s.answer(kvpb.Detail(reason, "scripted"))
	}
	return last
}

func TestOnlyAnOutcomeEndsADoubt(t *testing.T) {
	for reason, want := range map[kvpb.Reason]kvpb.Kind{
		kvpb.Reason_REASON_INVALID_ARGUMENT: kvpb.Kind_KIND_UNKNOWN,
		kvpb.Reason_REASON_CLOCK_SKEW:       kvpb.Kind_KIND_UNKNOWN,
		kvpb.Reason_REASON_OVERFLOW:         kvpb.Kind_KIND_REFUSED,
	} {
		s := newScene(t, put, 1)
		s.OwnSession = true
		s.repeat(1, kvpb.Reason_REASON_LEADERSHIP_LOST)
		if next := s.repeat(1, reason); next.Action != Fail {
			t.Errorf("after %v: %+v", reason, next)
		}
		if got := s.Failure(s.LastErr); got.Kind != want {
			t.Errorf("after %v the client gets %v", reason, got)
		}
	}
}

func TestOnlyRequestsThatDelayOthersGiveUpWithoutALeader(t *testing.T) {
	doubt := kvpb.Detail(kvpb.Reason_REASON_CONNECTION_LOST, "scripted")
	for name, c := range map[string]struct {
		holdsLocks, failFast bool
		doubt                *kvpb.ErrorDetail
		want                 Action
	}{
		"a plain write":           {false, false, nil, Later},
		"a commit":                {false, true, nil, GiveUp},
		"a commit in doubt":       {false, true, doubt, Later},
		"a step that holds locks": {true, false, doubt, GiveUp},
	} {
		s := newScene(t, put, 1)
		s.HoldsLocks, s.FailFast, s.Doubt = c.holdsLocks, c.failFast, c.doubt
		if next := s.repeat(3, kvpb.Reason_REASON_NOT_LEADER); next.Action != Later {
			t.Errorf("%s during an election: %+v", name, next)
		}
		s.age = s.config.LeaderlessAfter
		if next := s.repeat(1, kvpb.Reason_REASON_NOT_LEADER); next.Action != c.want {
			t.Errorf("%s: %+v", name, next)
		}
	}
}

// A leader transfer causes several redirects. They must not count as failures.
func TestLeaderHintsDoNotIncreaseBackoff(t *testing.T) {
	s := newScene(t, get, 1)
	for term := range uint64(maxFastRetries) {
		d := kvpb.Detail(kvpb.Reason_REASON_NOT_LEADER, "scripted")
		d.Leader = &kvpb.LeaderHint{Store: 2 + term%2, Generation: 1, Term: 2 + term}
		if next := s.answer(d); next.Action != Now {
			t.Fatalf("after a hint: %+v", next)
		}
	}
	if wait := s.repeat(1, kvpb.Reason_REASON_NOT_LEADER).Wait; wait > 2*s.config.FirstBackoff {
		t.Errorf("it pauses for %v", wait)
	}
}

func TestBackoffIsShortOnlyDuringAnElection(t *testing.T) {
	s := newScene(t, get, 1)
	long := s.config.MaxBackoff / 2
	if wait := s.repeat(electionBackoffs, kvpb.Reason_REASON_NOT_LEADER).Wait; wait >= long {
		t.Errorf("it pauses for %v during an election", wait)
	}
	if wait := s.repeat(1, kvpb.Reason_REASON_NOT_LEADER).Wait; wait < long {
		t.Errorf("it pauses for %v in a long outage", wait)
	}
	if wait := newScene(t, get, 1).repeat(electionBackoffs, kvpb.Reason_REASON_BUSY).Wait; wait < long {
		t.Errorf("it pauses for %v at a busy store", wait)
	}
}

func TestAShardWithoutItsFirstLeaderIsPolledQuicklyForAWhile(t *testing.T) {
	s := newScene(t, get, 0)
	for i := range maxShortBackoffs {
		if wait := s.repeat(1, kvpb.Reason_REASON_NO_SHARD).Wait; wait > 2*shortBackoff {
			t.Fatalf("backoff %d lasts %v", i, wait)
		}
	}
	if wait := s.repeat(electionBackoffs+1, kvpb.Reason_REASON_NO_SHARD).Wait; wait < s.config.MaxBackoff/2 {
		t.Errorf("it pauses for %v in a long outage", wait)
	}
}
