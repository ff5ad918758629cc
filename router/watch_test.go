package router_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest"
)

// watching is a gRPC watch that fails its test if a key's versions do not grow.
type watching struct {
	t      *testing.T
	stream interface {
		Recv() (*kvpb.WatchResponse, error)
	}
	cancel   context.CancelFunc
	token    []byte
	changes  []*kvpb.Change
	versions map[string]uint64
}

func (h *fixture) beginWatch(ctx context.Context, t *testing.T, r *kvpb.WatchRequest) *watching {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	t.Cleanup(cancel)
	w := &watching{t: t, cancel: cancel, versions: map[string]uint64{}}
	if strings.HasPrefix(t.Name(), onSharedStream) {
		w.stream = h.openShared(ctx, t, &kvpb.WatchControl{Id: 1, Start: r})
		return w
	}
	stream, err := h.kv.Watch(ctx, r)
	if err != nil {
		t.Fatal(err)
	}
	w.stream = stream
	return w
}

// watch returns a watch that has sent its first token.
func (h *fixture) watch(t *testing.T, r *kvpb.WatchRequest) *watching {
	t.Helper()
	w := h.beginWatch(t.Context(), t, r)
	w.awaitToken()
	return w
}

func (w *watching) receive() (*kvpb.WatchResponse, error) {
	m, err := w.stream.Recv()
	for _, c := range m.GetChanges() {
		if c.Version <= w.versions[string(c.Key)] {
			w.t.Fatalf("%q has version %d after %d", c.Key, c.Version, w.versions[string(c.Key)])
		}
		w.versions[string(c.Key)] = c.Version
		w.changes, w.token = append(w.changes, c), nil
	}
	if len(m.GetResumeToken()) > 0 {
		w.token = m.ResumeToken
	}
	return m, err
}

func (w *watching) until(done func() bool) {
	w.t.Helper()
	for !done() {
		if _, err := w.receive(); err != nil {
			w.t.Fatalf("after %d changes: %v", len(w.changes), err)
		}
	}
}

// awaitToken waits for a token that follows all changes so far.
func (w *watching) awaitToken() {
	w.t.Helper()
	w.until(func() bool { return w.token != nil })
}

// want checks the next changes, as "key=value" or "-key", in any order of keys.
func (w *watching) want(changes ...string) {
	w.t.Helper()
	w.until(func() bool { return len(w.changes) >= len(changes) })
	var got []string
	for _, c := range w.changes {
		if c.Kind == kvpb.ChangeKind_CHANGE_KIND_PUT {
			got = append(got, string(c.Key)+"="+string(c.Value))
		} else {
			got = append(got, "-"+string(c.Key))
		}
	}
	slices.Sort(got)
	if w.changes = nil; !slices.Equal(got, slices.Sorted(slices.Values(changes))) {
		w.t.Fatalf("changes %.80q, want %.80q", got, changes)
	}
}

func (w *watching) wantEnd(reason kvpb.Reason, message string) {
	w.t.Helper()
	for {
		if _, err := w.receive(); err != nil {
			if reasonOf(w.t, err) != reason || !strings.Contains(err.Error(), message) {
				w.t.Fatalf("%v, want %v and %q", err, reason, message)
			}
			return
		}
	}
}

func TestAWatchGetsTheChangesOfItsKeysOnly(t *testing.T) {
	h := open(t, 8, router.Config{})
	h.put(t, "a/0", "before")
	watches := map[*watching][]string{
		h.watch(t, &kvpb.WatchRequest{Key: []byte("a/1")}):                      {"a/1=x", "-a/1"},
		h.watch(t, &kvpb.WatchRequest{Prefix: []byte("a/"), KeysOnly: true}):    {"a/1=", "a/12=", "-a/1"},
		h.watch(t, &kvpb.WatchRequest{Start: []byte("a/10"), End: []byte("c")}): {"a/12=x", "b=x"},
		h.watch(t, &kvpb.WatchRequest{Prefix: []byte("{t}")}):                   {"{t}1=x"},
		h.watch(t, &kvpb.WatchRequest{}):                                        {"a/1=x", "a/12=x", "b=x", "c=x", "{t}1=x", "-a/1"},
	}
	for _, key := range []string{"c", "a/1", "a/12", "b", "{t}1"} {
		h.put(t, key, "x")
	}
	if _, err := h.kv.Delete(t.Context(), &kvpb.DeleteRequest{Key: []byte("a/1")}); err != nil {
		t.Fatal(err)
	}
	for w, changes := range watches {
		w.want(changes...)
		w.cancel()
	}
	waittest.Until(t, "the watches have ended", func() bool { return h.metric(t, "miruvor_router_watches") == 0 })
}

// putMany writes n keys and returns them as watching.want takes them.
func (h *fixture) putMany(t *testing.T, prefix string, n int, value string) (changes []string) {
	for i := 0; i < n; {
		batch := &kvpb.BatchWriteRequest{}
		for ; i < n && len(batch.Writes) < 200; i++ {
			key := fmt.Sprint(prefix, i)
			batch.Writes = append(batch.Writes, &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: []byte(key), Value: []byte(value)}}})
			changes = append(changes, key+"="+value)
		}
		if _, err := h.kv.BatchWrite(t.Context(), batch); err != nil {
			t.Error(err)
		}
	}
	return changes
}

func TestATokenResumesAtAnotherRouter(t *testing.T) {
	h := open(t, 4, router.Config{})
	w := h.watch(t, &kvpb.WatchRequest{Prefix: []byte("k")})
	w.want(h.putMany(t, "k", 20, "1")...)
	h.stop()
	w.wantEnd(kvpb.Reason_REASON_SHUTTING_DOWN, "resume")

	h.serve(t, router.Config{Placement: routertest.Placement{Cluster: h.Cluster}})
	waittest.Until(t, "the router is ready", func() bool { return h.router.Ready() == nil })
	missed := h.putMany(t, "k", 3000, "2")
	w = h.beginWatch(t.Context(), t, &kvpb.WatchRequest{Prefix: []byte("k"), ResumeToken: w.token})
	w.want(missed...)
	h.Lead(1, 2)
	w.want(h.putMany(t, "k", 20, "3")...)
}

func TestAWatchThatIsNotReadMissesNothingAndHoldsUpNoOther(t *testing.T) {
	h := open(t, 2, router.Config{})
	slow := h.watch(t, &kvpb.WatchRequest{Prefix: []byte("k")})
	quick := h.watch(t, &kvpb.WatchRequest{Key: []byte("last")})
	var all []string
	for round := 0; h.metric(t, "miruvor_router_watch_overflows_total") == 0 || round < 10; round++ {
		all = append(all, h.putMany(t, fmt.Sprint("k", round, "/"), 5000, strings.Repeat("v", 250))...)
	}
	h.put(t, "last", "1")
	quick.want("last=1")
	slow.want(all...)
	slow.want(h.putMany(t, "k", 10, "live")...)
}

func TestTheStateAndTheChangesAddUpWhileKeysAreWritten(t *testing.T) {
	const keys, rounds = 1000, 20
	h := open(t, 4, router.Config{})
	h.putMany(t, "k", keys, "start")
	h.putMany(t, "kept", 10, "end")
	written := make(chan struct{})
	go func() {
		defer close(written)
		for round := range rounds {
			h.putMany(t, "k", keys, fmt.Sprint(round))
		}
		h.putMany(t, "k", keys, "end")
	}()
	w := h.beginWatch(t.Context(), t, &kvpb.WatchRequest{Prefix: []byte("k"), WithState: true})
	for first := true; w.token == nil; first = false {
		if m, err := w.receive(); err != nil || m.StateBegins != first || m.StateComplete != (w.token != nil) {
			t.Fatalf("begins %v, complete %v, %v", m.GetStateBegins(), m.GetStateComplete(), err)
		}
	}
	if len(w.versions) != keys+10 {
		t.Errorf("the complete state has %d keys", len(w.versions))
	}
	ended := 0
	w.until(func() bool {
		for _, c := range w.changes {
			if string(c.Value) == "end" {
				ended++
			}
		}
		w.changes = nil
		return ended == keys+10
	})
	<-written
}

func TestWritesAndWatchesWorkWithAWriteInterval(t *testing.T) {
	const interval, puts = 10 * time.Millisecond, 20
	h := open(t, 3, router.Config{WriteInterval: interval})
	w := h.watch(t, &kvpb.WatchRequest{Key: []byte("k")})
	began := time.Now()
	var changes []string
	for i := range puts {
		h.put(t, "k", fmt.Sprint(i))
		changes = append(changes, fmt.Sprint("k=", i))
	}
	// Some puts do not wait, because a message that is leaving anyway takes them along.
	if took := time.Since(began); took < puts/4*interval {
		t.Errorf("%d puts, one after the other, took only %v", puts, took)
	}
	w.want(changes...)
}

func TestBadWatchesAreRefusedWithTheRemedy(t *testing.T) {
	h := open(t, 2, router.Config{MaxWatches: 3})
	key := []byte("k")
	first := h.watch(t, &kvpb.WatchRequest{Key: key})
	damaged := bytes.Clone(first.token)
	damaged[len(damaged)/2]++
	for message, r := range map[string]*kvpb.WatchRequest{
		"malformed":  {Key: key, ResumeToken: damaged},
		"unchanged":  {Key: key, ResumeToken: []byte{1}},
		"other keys": {Prefix: key, ResumeToken: first.token},
		"key":        {Key: key, Prefix: key},
	} {
		h.beginWatch(t.Context(), t, r).wantEnd(kvpb.Reason_REASON_INVALID_ARGUMENT, message)
	}
	h.watch(t, &kvpb.WatchRequest{})
	h.watch(t, &kvpb.WatchRequest{})
	h.beginWatch(t.Context(), t, &kvpb.WatchRequest{}).wantEnd(kvpb.Reason_REASON_BUSY, "--max-watches")

	h.ForgetHistory("k", "1")
	first.wantEnd(kvpb.Reason_REASON_HISTORY_GONE, "")
	h.beginWatch(t.Context(), t, &kvpb.WatchRequest{Key: key, ResumeToken: first.token}).wantEnd(kvpb.Reason_REASON_HISTORY_GONE, "")
}

// changingPolicy enforces each policy that is sent to it.
type changingPolicy struct {
	fixedPolicy
	next chan *pdpb.AccessPolicy
}

func (p changingPolicy) WatchRoutesAndAccess(ctx context.Context, apply func(*pdpb.RouteUpdate), enforce func(*pdpb.AccessPolicy)) error {
	enforce(p.policy)
	go func() {
		for policy := range p.next {
			enforce(policy)
		}
	}()
	return p.WatchRoutes(ctx, apply)
}

func TestAWatchEndsWhenItsRightIsRevoked(t *testing.T) {
	token, secret := access.NewToken("ci")
	reading := func(revision uint64, prefix string) *pdpb.AccessPolicy {
		return &pdpb.AccessPolicy{Revision: revision, Enabled: true, Users: []*pdpb.User{
			{Name: "ann", Tokens: []*pdpb.Secret{secret}, Grants: []*pdpb.Grant{{Prefix: []byte(prefix), Read: true}}},
		}}
	}
	h := &fixture{Cluster: routertest.New(t, 3, 1)}
	pd := changingPolicy{fixedPolicy{routertest.Placement{Cluster: h.Cluster}, reading(1, "a")}, make(chan *pdpb.AccessPolicy)}
	defer close(pd.next)
	h.serve(t, router.Config{Placement: pd})
	waittest.Until(t, "the router is ready", func() bool { return h.router.Ready() == nil })

	ann := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+token)
	h.beginWatch(ann, t, &kvpb.WatchRequest{}).wantEnd(kvpb.Reason_REASON_PERMISSION_DENIED, "read")
	w := h.beginWatch(ann, t, &kvpb.WatchRequest{Prefix: []byte("a")})
	w.awaitToken()
	pd.next <- reading(2, "ab")
	if m, err := w.receive(); kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_PERMISSION_DENIED {
		t.Fatalf("after the revocation: %v, %v", m, err)
	}
}

func TestAUserAtItsQuotaLeavesWatchesForOthers(t *testing.T) {
	policy, as := &pdpb.AccessPolicy{Revision: 1, Enabled: true}, map[string]context.Context{}
	for _, name := range []string{"ann", "bob"} {
		token, secret := access.NewToken("ci")
		user := &pdpb.User{Name: name, Tokens: []*pdpb.Secret{secret}, Grants: []*pdpb.Grant{{Read: true}}, Quota: &pdpb.Quota{Watches: 2}}
		policy.Users = append(policy.Users, user)
		as[name] = metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+token)
	}
	h := &fixture{Cluster: routertest.New(t, 3, 1)}
	h.serve(t, router.Config{Placement: fixedPolicy{routertest.Placement{Cluster: h.Cluster}, policy}, MaxWatches: 3})
	waittest.Until(t, "the router is ready", func() bool { return h.router.Ready() == nil })
	begin := func(name string) *watching { return h.beginWatch(as[name], t, &kvpb.WatchRequest{}) }

	first := begin("ann")
	first.awaitToken()
	begin("ann").awaitToken()
	begin("ann").wantEnd(kvpb.Reason_REASON_BUSY, "user ann has reached its quota of 2 watches")
	begin("bob").awaitToken()
	for range 2 { // a refusal uses none of the quota
		begin("bob").wantEnd(kvpb.Reason_REASON_BUSY, "--max-watches")
	}
	first.cancel()
	waittest.Until(t, "the watch has ended", func() bool { return h.metric(t, "miruvor_router_watches") == 2 })
	begin("ann").awaitToken()
}

func TestAUserWithoutAQuotaLeavesWatchesForOthers(t *testing.T) {
	two := openTwo(t, router.Config{MaxWatches: 8})
	begin := func(name string) *watching {
		return two.a.beginWatch(two.as(name), t, &kvpb.WatchRequest{Prefix: []byte(name)})
	}
	for range 7 {
		begin("ann").awaitToken()
	}
	begin("ann").wantEnd(kvpb.Reason_REASON_BUSY, "the share of user ann is 7 watches")
	begin("bob").awaitToken()
}

func TestTheClientYieldsEachChangeOnceAcrossRouters(t *testing.T) {
	h := open(t, 4, router.Config{})
	other := &fixture{Cluster: h.Cluster}
	other.serve(t, router.Config{Placement: routertest.Placement{Cluster: h.Cluster}})
	waittest.Until(t, "the router is ready", func() bool { return other.router.Ready() == nil })
	kv, err := client.Open(t.Context(), h.router.Addr()+","+other.router.Addr(), client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer kv.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	next := map[string]int{}
	for e, err := range kv.Watch(ctx, client.Watch{}) {
		if err != nil {
			t.Fatal(err)
		}
		if e.Kind == client.EventReady {
			if other.metric(t, "miruvor_router_watches") == 1 {
				h, other = other, h
			}
			other.putMany(t, "k", 10, "0")
			h.stop()
			other.putMany(t, "k", 10, "1")
		}
		if e.Kind != client.EventPut {
			continue
		}
		if string(e.Value) != fmt.Sprint(next[string(e.Key)]) {
			t.Fatalf("%s is %s after %d changes", e.Key, e.Value, next[string(e.Key)])
		}
		if next[string(e.Key)]++; len(next) == 10 && slices.Min(slices.Collect(maps.Values(next))) == 2 {
			break
		}
	}
}

func TestTheClientStartsOverOnlyIfItWantsTheState(t *testing.T) {
	h := open(t, 1, router.Config{})
	kv, err := client.Open(t.Context(), h.router.Addr(), client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer kv.Close()
	for withState, want := range map[bool]string{true: "reset put ready reset put ready", false: "ready gone"} {
		h.put(t, "k", "1")
		var got []string
		for e, err := range kv.Watch(t.Context(), client.Watch{Key: []byte("k"), WithState: withState}) {
			if errors.Is(err, client.ErrHistoryGone) {
				got = append(got, "gone")
			} else if e.Kind != client.EventProgress {
				got = append(got, e.Kind.String())
			}
			if len(got) == len(strings.Fields(want)) {
				break
			}
			if e.Kind == client.EventReady {
				h.ForgetHistory("k", "2")
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("events %v, want %s", got, want)
		}
	}
}
