package calls_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/request/backend"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/routes"
)

// scene has a router without routes, and a user of the namespace shop who may read the prefix "r" and write the key "w".
type scene struct {
	calls.Port

	token string
}

func newScene(t *testing.T) scene {
	token, secret := access.NewToken("t")
	g := guard.Open()
	g.Enforce(&pdpb.AccessPolicy{
		Enabled: true, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED,
		Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1, Etcd: true}, {Name: "wiki", Id: 2, Etcd: true}},
		Users: []*pdpb.User{{
			Name: "ann", Namespace: "shop", Tokens: []*pdpb.Secret{secret},
			Grants: []*pdpb.Grant{{Prefix: []byte("r"), Read: true}, {Prefix: []byte("w"), Write: true, Exact: true}},
		}},
	})
	d := dispatch.New(dispatch.Config{
		Routes: &routes.Cache{}, Stores: &backend.Pool{}, Guard: g, MaxInflight: 1, MaxInflightBytes: 1 << 20, Metrics: prometheus.NewRegistry(),
	})
	t.Cleanup(d.Close)
	return scene{calls.Port{Protocol: protocol.Etcd, Guard: g, Calls: &calls.Runner{Dispatcher: d, DefaultTimeout: time.Hour}}, token}
}

func (s scene) newCall(t *testing.T) context.Context {
	return guard.With(t.Context(), s.Identify(&net.TCPAddr{}, nil, nil, "Bearer "+s.token))
}

func get(key []byte) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: key}}}
}

var withRanges = calls.Row[[]calls.Range]{Action: "test", Ranges: func(r []calls.Range) []calls.Range { return r }}

func TestTheRangesOfACallByLoginNeedTheGrantsOfDatabase0(t *testing.T) {
	s := newScene(t)
	for _, c := range []struct {
		right      access.Right
		start, end string
		allowed    bool
	}{
		{access.Read, "r", "s", true},
		{access.Write, "w", "w\x00", true},
		{access.Write, "r", "s", false},
		{access.Write, "w", "x", false},
		{access.Read, "r", "", false},
		{access.Read, "", "s", false},
	} {
		ranges := []calls.Range{
			{Right: access.Read, Span: guard.Span{Start: []byte("r1"), End: []byte("r2")}},
			{Right: c.right, Span: guard.Span{Start: []byte(c.start), End: []byte(c.end)}},
		}
		if _, d := withRanges.Admit(s.newCall(t), s.Calls, ranges); (d == nil) != c.allowed {
			t.Errorf("%v from %q to %q: %v, want it allowed: %v", c.right, c.start, c.end, d, c.allowed)
		}
	}
}

func TestOnlyARowWithRangesReachesTheRecordsOfItsNamespace(t *testing.T) {
	s := newScene(t)
	own, foreign := get(append(keyspace.EtcdPrefix("shop"), 'k')), get(append(keyspace.EtcdPrefix("wiki"), 'k'))
	call, d := withRanges.Admit(s.newCall(t), s.Calls, nil)
	if d != nil || call.Caller.Authorize("test", own) != nil {
		t.Fatalf("the call is refused, or cannot read its own records: %v", d)
	}
	if call.Caller.Authorize("test", foreign) == nil || call.Caller.Authorize("test", get([]byte("{__ns:shop__}0:secret"))) == nil {
		t.Error("the call can read more than its records")
	}
	call, d = (&calls.Row[any]{Action: "test"}).Admit(s.newCall(t), s.Calls, nil)
	if d != nil || call.Caller.Authorize("test", own) == nil {
		t.Errorf("a call that names no keys is refused, or can read the records: %v", d)
	}
}

func TestTheDispatcherRefusesACallThatNoRowHasAdmitted(t *testing.T) {
	s := newScene(t)
	ctx, r := s.newCall(t), get([]byte("{__ns:shop__}0:r"))
	if _, err := s.Calls.Await(ctx, r); kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_PERMISSION_DENIED {
		t.Errorf("before the admission: %v", err)
	}
	call, d := withRanges.Admit(ctx, s.Calls, nil)
	if d != nil {
		t.Fatal(d)
	}
	if _, err := s.Calls.Await(call.Context, r); kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_NOT_READY {
		t.Errorf("after the admission: %v, want it to lack only routes", err)
	}
}

func TestACallHoldsItsBytesUntilItIsDone(t *testing.T) {
	s := newScene(t)
	s.Calls.Held = &budget.Budget{Max: 8 << 20}
	var share budget.Share
	row := calls.Row[int]{Action: "test", Cost: func(bytes int) calls.Cost { return calls.Cost{Bytes: bytes, Share: &share} }}
	first, d := row.Admit(s.newCall(t), s.Calls, 5<<20)
	if d != nil {
		t.Fatal(d)
	}
	if _, d := row.Admit(s.newCall(t), s.Calls, 5<<20); d.GetReason() != kvpb.Reason_REASON_BUSY {
		t.Errorf("a second large call: %v", d)
	}
	if _, d := row.Admit(s.newCall(t), s.Calls, 100); d != nil {
		t.Errorf("a small call: %v", d)
	}
	first.Done(nil)
	first.Done(nil)
	if used := s.Calls.Held.Used(); used != 0 {
		t.Errorf("%d bytes are still held", used)
	}
}
