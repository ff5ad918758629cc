package job

import (
	"context"
	"errors"
	"maps"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/admin/admintest"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

var errKilled = errors.New("killed")

// gatedShard has the keys of one prefix, with their versions.
type gatedShard struct {
	keys                                  map[string]uint64
	kind                                  kvpb.GateKind
	epoch, deletionEpoch, version, losses uint64
}

// gatedShop is the namespace shop, with a shard for each layout.
type gatedShop struct {
	admintest.Cluster
	t      *testing.T
	shards map[bool]*gatedShard
	// before runs ahead of each call to a shard, which its error prevents.
	before func() error
}

const formerVersion = 1000

func newGatedShop(t *testing.T, spread bool) *gatedShop {
	return &gatedShop{
		Cluster: admintest.New(t, &pdpb.AccessPolicy{Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 2, Spread: spread}}}), t: t,
		shards: map[bool]*gatedShard{
			spread:  {keys: map[string]uint64{"newer": formerVersion}, version: formerVersion},
			!spread: {keys: map[string]uint64{}},
		},
		before: func() error { return nil },
	}
}

func (s *gatedShop) shardOf(g *kvpb.Gate) *gatedShard {
	return s.shards[!keyspace.InOneShard(g.Prefix)]
}

func (s *gatedShop) record() *pdpb.Namespace { return s.Driver.Policy().Namespaces[0] }

func (s *gatedShop) SetGate(_ context.Context, r *kvpb.SetGateRequest) (*kvpb.SetGateResponse, error) {
	if err := s.before(); err != nil {
		return nil, err
	}
	shard := s.shardOf(r.Gate)
	accepted := r.Gate.Epoch > shard.epoch
	if accepted {
		shard.kind, shard.epoch, shard.version = r.Gate.Kind, r.Gate.Epoch, max(shard.version, r.VersionFloor)
	}
	return &kvpb.SetGateResponse{Accepted: accepted, Version: shard.version, Losses: shard.losses}, nil
}

func (s *gatedShop) admit(shard *gatedShard, epoch uint64) error {
	err := s.before()
	if err == nil && (shard.kind == kvpb.GateKind_GATE_KIND_OPEN || shard.epoch != epoch) {
		return errors.New("fenced")
	}
	return err
}

func (s *gatedShop) DeleteGated(_ context.Context, g *kvpb.Gate, _ []byte, _ func(uint64)) (uint64, error) {
	shard := s.shardOf(g)
	err := s.admit(shard, g.Epoch)
	if err == nil {
		clear(shard.keys)
		shard.deletionEpoch = g.Epoch
	}
	return 0, err
}

// replace makes the key the only one of the namespace.
func (s *gatedShop) replace(key string, spread bool) error {
	r := &replacement{terminal: &admintest.Terminal{}, gates: s, to: keyspace.Namespace{Name: "shop", Spread: spread}}
	r.Cluster, r.Record = s.Admin, s.record()
	return r.run(s.t.Context(), func(_ context.Context, epoch uint64) error {
		shard := s.shards[spread]
		if err := s.admit(shard, epoch); err != nil {
			return err
		}
		if shard.deletionEpoch == epoch {
			s.t.Error("a delayed deletion could take the loaded keys")
		}
		shard.version++
		shard.keys[key] = shard.version
		return nil
	})
}

// at runs the function once, before the nth call to a shard.
func (s *gatedShop) at(n int, do func() error) {
	s.before = func() error {
		if n--; n == 0 {
			return do()
		}
		return nil
	}
}

func (s *gatedShop) expectOnly(key string, spread bool) {
	s.t.Helper()
	n, serving, other := s.record(), s.shards[spread], s.shards[!spread]
	if n.Restoring != 0 || n.Spread != spread || serving.kind != kvpb.GateKind_GATE_KIND_OPEN {
		s.t.Errorf("the namespace is %v, with the gate %v", n, serving.kind)
	}
	if len(serving.keys) != 1 || serving.keys[key] <= formerVersion || len(other.keys) > 0 {
		s.t.Errorf("it has %v, and %v in the other layout; want %s above version %d", serving.keys, other.keys, key, formerVersion)
	}
}

func TestAReplacementCanBeKilledAtEachStepAndRepeated(t *testing.T) {
	for _, c := range []struct{ from, first, second bool }{{}, {false, true, true}, {true, false, false}, {false, true, false}} {
		for step := 1; ; step++ {
			s := newGatedShop(t, c.from)
			s.at(step, func() error { return errKilled })
			err := s.replace("first", c.first)
			if err == nil {
				s.expectOnly("first", c.first)
				break
			}
			if !errors.Is(err, errKilled) || s.record().Restoring == 0 {
				t.Fatalf("%+v: step %d has left %v: %v", c, step, s.record(), err)
			}
			check(t, s.replace("second", c.second))
			s.expectOnly("second", c.second)
			if !c.from && !ordersPipelines(s.record()) {
				t.Errorf("%+v: the pipelines have lost their order", c)
			}
		}
	}
}

func TestAReplacementThatWasTakenOverChangesNothingMore(t *testing.T) {
	for step := 1; ; step++ {
		s := newGatedShop(t, false)
		var kept map[string]uint64
		s.at(step, func() error {
			check(t, s.replace("second", false))
			kept = maps.Clone(s.shards[false].keys)
			return nil
		})
		err := s.replace("first", false)
		if kept == nil {
			return
		}
		if s.expectOnly("second", false); !errors.Is(err, admin.ErrSuperseded) || !maps.Equal(kept, s.shards[false].keys) {
			t.Errorf("the run that was taken over at step %d has ended with %v", step, err)
		}
	}
}

func TestAReplacementStaysClosedIfAShardMayHaveLostKeys(t *testing.T) {
	s := newGatedShop(t, false)
	shard := s.shards[false]
	s.before = func() error {
		shard.losses += shard.keys["first"]
		return nil
	}
	if err := s.replace("first", false); !errors.Is(err, admin.ErrLostWrites) || s.record().Restoring == 0 || shard.kind == kvpb.GateKind_GATE_KIND_OPEN {
		t.Errorf("the namespace is %v, with the gate %v: %v", s.record(), shard.kind, err)
	}
}

func TestAReplacementOvertakesTheGateOfAnotherNamespace(t *testing.T) {
	s := newGatedShop(t, false)
	s.shards[false].epoch = command.GateEpoch(2, 1)
	check(t, s.replace("first", false))
	s.expectOnly("first", false)
}

func TestAReplacementIsRefusedBeforeAnyChange(t *testing.T) {
	for text, c := range map[string]struct {
		own  *pdpb.Namespace
		code int
	}{
		"leave out --replace": {&pdpb.Namespace{Name: "blog", Id: 1}, exit.CodeNo},
		"is being removed":    {&pdpb.Namespace{Name: "shop", Id: 2, Removing: true}, exit.CodeNo},
		"is being spread":     {&pdpb.Namespace{Name: "shop", Id: 2, Spreading: &pdpb.Spreading{Stage: access.Copying}}, exit.CodeNo},
	} {
		r, to := newRestore(t, twoTenants(), &pdpb.AccessPolicy{Namespaces: []*pdpb.Namespace{c.own}})
		r.Replace, r.Confirmed, r.Scope = true, true, Scope{Namespace: "shop", ToNamespace: "shop"}
		_, err := r.Run(t.Context())
		admintest.ExpectExit(t, err, c.code, text)
		if p := to.Driver.Policy(); p.Revision != 0 {
			t.Errorf("the policy has become %v", p)
		}
	}
}

func TestNoRestoreUsesTheKeysOfAHalfRestoredNamespace(t *testing.T) {
	saved := twoTenants()
	saved.Namespaces[1].Restoring = 5
	r, _ := newRestore(t, saved, nil)
	r.Scope = Scope{Namespace: "shop", ToNamespace: "copy"}
	_, err := r.Run(t.Context())
	admintest.ExpectExit(t, err, exit.CodeNo, "choose an earlier or a later one")

	r, to := newRestore(t, saved, nil)
	_, err = r.Run(t.Context())
	check(t, err)
	admintest.ExpectExit(t, r.CheckComplete(), exit.CodeIncomplete, "keys of namespace shop")
	expectCluster(t, to, "setting 7, keys [blog], namespaces [blog shop], users []")
}

func TestARestoreUnderAnotherNameKeepsTheOrderAndNamesWhatStays(t *testing.T) {
	own := twoTenants()
	own.Users = append(own.Users, &pdpb.User{
		Name: "worker", Tokens: []*pdpb.Secret{{Id: "jobs", Namespace: "shop"}}, Grants: []*pdpb.Grant{{Prefix: []byte("{__ns:shop__}0:"), Read: true}},
	})
	r, to := newRestore(t, twoTenants(), own)
	r.Scope = Scope{Namespace: "shop", ToNamespace: "copy", Spread: new(true)}
	got, err := r.Run(t.Context())
	check(t, errors.Join(err, r.CheckComplete()))
	if n := access.Find(to.Driver.Policy().Namespaces, "copy"); !n.GetSpread() || !n.GetOrderedPipelines() {
		t.Errorf("the copy is %v", n)
	}
	if last := got.Changes[len(got.Changes)-1]; !strings.Contains(last.Note, "user ann, token worker/jobs, a grant of user worker;") {
		t.Errorf("the restore reports %+v", got.Changes)
	}
}
