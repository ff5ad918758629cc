package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
)

var (
	closedShop  = &kvpb.Gate{Prefix: []byte("{__ns:shop__}"), Kind: kvpb.GateKind_GATE_KIND_CLOSED, NamespaceId: 1}
	loadingShop = &kvpb.Gate{Prefix: []byte("__ns:shop__:"), Kind: kvpb.GateKind_GATE_KIND_LOADING, NamespaceId: 1}
)

type gatedCutter struct {
	gate *kvpb.Gate
	held int
}

func (c *gatedCutter) CreateCut(context.Context) (client.Cut, error) {
	c.held++
	return client.Cut{Gates: []*kvpb.Gate{c.gate}}, nil
}

func (c *gatedCutter) ReleaseCut(context.Context, []byte) error {
	c.held--
	return nil
}

func TestABackupNeverRecordsALayoutThatItsCutContradicts(t *testing.T) {
	shop := func(fields string) []byte { return []byte(`{"namespaces":[{"name":"shop","id":"1"` + fields + `}]}`) }
	waittest.InVirtualTime(t, func(t *testing.T) {
		for gate, current := range map[*kvpb.Gate]string{closedShop: `,"spread":true`, loadingShop: `,"spreading":{}`} {
			from, attached := &gatedCutter{gate: gate}, Attachments{NamespacesAttachment: shop("")}
			if _, err := MatchingCut(t.Context(), from, from.CreateCut, attached, nil, func() {}); !errors.Is(err, ErrLayoutUnknown) {
				t.Errorf("%v, and the policy stays old: %v", gate, err)
			}
			_, err := MatchingCut(t.Context(), from, from.CreateCut, attached, nil, func() { attached[NamespacesAttachment] = shop(current) })
			if err != nil || from.held != 1 {
				t.Errorf("%v, and the policy is read again: %v, with %d cuts", gate, err, from.held)
			}
		}
	})
}

func shopAttachment(spread bool) Attachments {
	return Attachments{NamespacesAttachment: fmt.Appendf(nil, `{"namespaces":[{"name":"shop","id":"1","spread":%v}]}`, spread)}
}

func unspreadShop(context.Context) []*pdpb.Namespace { return shopAttachment(false).namespaces() }

func TestABackupReadsTheLayoutsAgainAfterAReturnToVolumeSnapshots(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		from, attached := &gatedCutter{gate: &kvpb.Gate{}}, shopAttachment(true)
		_, err := MatchingCut(t.Context(), from, from.CreateCut, attached, unspreadShop, func() { maps.Copy(attached, shopAttachment(false)) })
		if err != nil || from.held != 1 || attached.namespaces()[0].Spread {
			t.Errorf("a single backup has %d cuts and %s: %v", from.held, attached, err)
		}
	})

	x := newIdlePair(t)
	x.source.options.Attach = func(context.Context) Attachments { return shopAttachment(true) }
	x.step(x.source)
	x.source.options.Namespaces, x.source.options.Excluded = unspreadShop, []string{"other"} // The second one ends the chain.
	if err := x.source.step(t.Context()); !errors.Is(err, errLayoutsOutdated) {
		t.Errorf("a new chain has begun with %v", err)
	}
	x.source.options.Attach = func(context.Context) Attachments { return shopAttachment(false) }
	x.step(x.source)
}

func TestABackupProcessRetriesAFirstDeltaWhoseLayoutsAreOutdated(t *testing.T) {
	x := newFollowed(t)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var attempts []Status
	err := Follow(ctx, x.Client, x.at, FollowOptions{
		Every: minEvery, Namespaces: unspreadShop,
		Attach: func(context.Context) Attachments { return shopAttachment(len(attempts) == 0) },
		Report: func(_ context.Context, s Status) {
			if attempts = append(attempts, s); len(attempts) == 2 {
				stop()
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	if first, second := attempts[0], attempts[1]; !errors.Is(first.Err, errLayoutsOutdated) || first.Newest != nil || second.Newest == nil {
		t.Errorf("the attempts gave %+v, and then %+v", first, second)
	}
}

func TestACutHidesExactlyOneLayoutDuringASwitch(t *testing.T) {
	got := fmt.Sprint(hiddenLayouts([]*kvpb.Gate{closedShop, loadingShop}), hiddenLayouts([]*kvpb.Gate{closedShop}))
	if got != "[{shop true}] [{shop false}]" {
		t.Errorf("before and after the seal: %s", got)
	}
}

// One delta has a whole spreading, which also clears an abandoned copy. The standby fails before or after a change of its policy.
func TestAStandbyThatIsPromotedWithinASwitchKeepsItsKeys(t *testing.T) {
	for failAt := range 6 {
		x, ctx := newIdlePair(t), t.Context()
		delta := func(fields string, ops ...client.Op) {
			x.source.options.Attach = func(context.Context) Attachments {
				return Attachments{NamespacesAttachment: []byte(`{"namespaces":[{"name":"shop","id":"1"` + fields + `}]}`)}
			}
			_, err := x.BatchWrite(ctx, ops...)
			x.must(err)
			x.step(x.source)
		}
		old, copied, stale := []byte("{__ns:shop__}0:kept"), []byte("__ns:shop__:0:kept"), []byte("__ns:shop__:0:stale")
		delta("", client.PutOp(old, nil), client.PutOp(stale, nil))
		x.must(x.catchUp(x.process()))
		delta(`,"spread":true,"spreadAtMs":"1"`, client.DeleteOp(stale), client.PutOp(copied, nil), client.DeleteOp(old))

		s, own := x.process(), &pdpb.AccessPolicy{Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1}}}
		s.options.Attached = func(_ context.Context, changed Attachments, phase Phase, _ func() error) error {
			if failAt > 2*int(phase) {
				MirrorPolicy(own, phase.Policy(own, &pdpb.AccessPolicy{Namespaces: changed.namespaces()}), false, Caller{})
			}
			if failAt/2 == int(phase) {
				return errStopped
			}
			return nil
		}
		x.must(s.Promote(ctx, PromoteOptions{Force: func(error) {}}))
		n, keys := own.Namespaces[0], slices.Collect(maps.Keys(stateOf(t, x.target.Client)))
		prefix := string(access.NamespaceOf(n).Prefix())
		served := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !strings.HasPrefix(key, prefix) })
		if !slices.Equal(served, []string{prefix + "0:kept"}) || n.Spread != (failAt > 2) || (failAt > 0 && len(keys) > 1 && n.Spreading == nil) {
			t.Errorf("failure %d leaves %v with %q", failAt, n, keys)
		}
	}
}
