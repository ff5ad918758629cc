package rpc_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
	"github.com/miruvor/miruvor/router/routing/cut"
)

// fakePins plays the stores' part in cuts. A page has at most three records.
type fakePins struct {
	mu   sync.Mutex
	pins map[string][]*kvpb.Record // by store, shard and cut
	// refusals answer the next confirmations.
	refusals []kvpb.Reason
}

func playPins(c *routertest.Cluster, refusals ...kvpb.Reason) *fakePins {
	f := &fakePins{pins: map[string][]*kvpb.Record{}, refusals: refusals}
	c.Play(func(store ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
		f.mu.Lock()
		defer f.mu.Unlock()
		name := fmt.Sprint(store, r.Target.Shard, r.GetCutStep().GetCut()+r.GetPinPage().GetCut())
		switch {
		case r.GetPinPage() != nil:
			return f.page(name, r.GetPinPage().Page), true
		case r.GetCutStep() != nil:
			return f.step(name, store, r, apply), true
		}
		return nil, false
	})
	return f
}

func (f *fakePins) step(name string, store ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
	switch step := r.GetCutStep().Step; {
	case step == kvpb.CutStep_CUT_STEP_PIN:
		r.Call = &kvpb.Request_ScanPage{ScanPage: &kvpb.ScanPageRequest{Limit: 1000, MaxBytes: 1 << 20}}
		f.pins[name] = apply().GetScanPage().GetRecords()
	case step == kvpb.CutStep_CUT_STEP_RELEASE:
		delete(f.pins, name)
	case step == kvpb.CutStep_CUT_STEP_CONFIRM && len(f.refusals) > 0:
		reason := f.refusals[0]
		f.refusals = f.refusals[1:]
		return routertest.Refuse(kvpb.Detail(reason, "planted"))
	}
	return &kvpb.Response{Answer: &kvpb.Response_CutStep{CutStep: &kvpb.CutStepResponse{Store: uint64(store)}}}
}

func (f *fakePins) page(name string, ask *kvpb.ScanPageRequest) *kvpb.Response {
	all, found := f.pins[name]
	if !found {
		return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_CUT_LOST, "no pin"))
	}
	page := &kvpb.ScanPageResponse{}
	for _, r := range all {
		if bytes.Compare(r.Key, ask.Start) < 0 || (len(ask.End) > 0 && bytes.Compare(r.Key, ask.End) >= 0) {
			continue
		}
		if page.More = len(page.Records) == 3; page.More {
			break
		}
		page.Records, page.Last = append(page.Records, proto.CloneOf(r)), r.Key
	}
	return &kvpb.Response{Answer: &kvpb.Response_PinPage{PinPage: page}}
}

func (f *fakePins) held() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.pins)
}

func scanPairs(t *testing.T, kv *client.Client, r client.Range) (pairs []string, _ error) {
	for record, err := range kv.Scan(t.Context(), r) {
		if err != nil {
			return pairs, err
		}
		pairs = append(pairs, fmt.Sprintf("%s=%s", record.Key, record.Value))
	}
	return pairs, nil
}

func TestACutIsReadThroughAnyRouterAfterWritesElectionsAndSplits(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		pins := playPins(h.Cluster, kvpb.Reason_REASON_CUT_LOST) // the first attempt fails
		var want []string
		for i := range 40 {
			h.Put(t, fmt.Sprintf("{%02d}", i), "old")
			want = append(want, fmt.Sprintf("{%02d}=old", i))
		}
		made, err := h.Client(t, client.Options{}).CreateCut(t.Context())
		if err != nil || pins.held() != 4 || h.Metric(t, `miruvor_router_cuts_total{result="ok"}`) != 1 {
			t.Fatalf("%d pins are held: %v", pins.held(), err)
		}

		h.Put(t, "{07}", "new")
		h.Lead(1, 3)
		first, second := h.Split(2)
		h.Lead(first, 1)
		h.Lead(second, 1)
		h.Publish()
		other := &livetest.Fixture{Cluster: h.Cluster}
		other.Serve(t, router.Config{Placement: routertest.Placement{Cluster: h.Cluster}})
		waittest.Until(t, "the other router is ready", func() bool { return other.Router.Ready() == nil })
		kv := other.Client(t, client.Options{})
		if got, err := scanPairs(t, kv, client.Range{Cut: made.Token}); !slices.Equal(got, want) {
			t.Errorf("got %q: %v", got, err)
		}
		if got, err := scanPairs(t, kv, client.Range{Cut: made.Token, Prefix: []byte("{07}")}); !slices.Equal(got, want[7:8]) {
			t.Errorf("of one tag, got %q: %v", got, err)
		}

		if err := kv.ReleaseCut(t.Context(), made.Token); err != nil || pins.held() > 0 {
			t.Fatalf("%d pins are left: %v", pins.held(), err)
		}
		if got, err := scanPairs(t, kv, client.Range{Cut: made.Token}); !errors.Is(err, client.ErrCutLost) {
			t.Errorf("after the release, got %q: %v", got, err)
		}
	})
}

func TestAScanOfACutNamesItsFault(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 3, router.Config{DefaultTimeout: 300 * time.Millisecond})
		playPins(h.Cluster)
		kv := h.Client(t, client.Options{})
		made, err := kv.CreateCut(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		foreign, _ := cut.Parse(made.Token)
		foreign.Cluster++
		h.Stores[1].Kill()
		for want, r := range map[string]client.Range{
			"INVALID_ARGUMENT: the token of the cut is missing": {Cut: []byte{}},
			"INVALID_ARGUMENT: a scan of a cut cannot be stale": {Cut: made.Token, StaleBy: time.Second},
			"WRONG_CLUSTER": {Cut: foreign.Token()},
			"NO_QUORUM: only store 2 has shard 2 of the cut": {Cut: made.Token},
		} {
			if _, err := scanPairs(t, kv, r); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %s", err, want)
			}
		}
	})
}

func TestAStoreThatDoesNotKnowAStepEndsACutAtOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 3, router.Config{})
		h.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
			return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED, "this store does not know the call")), true
		})
		_, err := h.KV.CreateCut(t.Context(), &kvpb.CreateCutRequest{})
		if livetest.ReasonOf(t, err) != kvpb.Reason_REASON_UNIMPLEMENTED || h.Asked(1) != 1 {
			t.Errorf("after %d requests to store 1: %v", h.Asked(1), err)
		}
	})
}

func TestACutNeedsTheRightToReadAllKeysAndItsTokenGrantsNothing(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		policy, tokens := &pdpb.AccessPolicy{Enabled: true}, map[string]string{}
		for _, role := range []string{"readonly", "readwrite", "none"} {
			token, secret := access.NewToken("ci")
			user := &pdpb.User{Name: "user-" + role, Tokens: []*pdpb.Secret{secret}}
			if role != "none" {
				user.Roles = []string{role}
			}
			policy.Users, tokens[role] = append(policy.Users, user), token
		}
		h, audit := &livetest.Fixture{Cluster: routertest.New(t, 3, 2)}, filepath.Join(t.TempDir(), "audit")
		h.Serve(t, router.Config{Placement: livetest.FixedPolicy{Placement: routertest.Placement{Cluster: h.Cluster}, Policy: policy}, AuditLog: audit})
		waittest.Until(t, "the router is ready", func() bool { return h.Router.Ready() == nil })
		playPins(h.Cluster)
		as := func(role string) *client.Client { return h.Client(t, client.Options{Token: tokens[role]}) }

		made, err := as("readonly").CreateCut(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := scanPairs(t, as("readwrite"), client.Range{Cut: made.Token}); err != nil {
			t.Errorf("a reader's scan: %v", err)
		}
		_, creating := as("none").CreateCut(t.Context())
		_, holding := as("readwrite").CreateHeldCut(t.Context())
		_, scanning := scanPairs(t, as("none"), client.Range{Cut: made.Token})
		for call, err := range map[string]error{"create": creating, "hold": holding, "scan": scanning, "release": as("none").ReleaseCut(t.Context(), made.Token)} {
			if err == nil || !strings.Contains(err.Error(), "PERMISSION_DENIED") {
				t.Errorf("%s: %v", call, err)
			}
		}
		logged, _ := os.ReadFile(audit)
		if bytes.Count(logged, []byte(`"action":"create_cut"`)) != 3 || !bytes.Contains(logged, []byte(`"action":"release_cut"`)) {
			t.Errorf("the audit log has %s", logged)
		}
	})
}
