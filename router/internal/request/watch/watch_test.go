package watch_test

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

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestAWatchGetsTheChangesOfItsKeysOnly(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 8, router.Config{})
		h.Put(t, "a/0", "before")
		watches := map[*livetest.Watch][]string{
			h.Watch(t, &kvpb.WatchRequest{Key: []byte("a/1")}):                      {"a/1=x", "-a/1"},
			h.Watch(t, &kvpb.WatchRequest{Prefix: []byte("a/"), KeysOnly: true}):    {"a/1=", "a/12=", "-a/1"},
			h.Watch(t, &kvpb.WatchRequest{Start: []byte("a/10"), End: []byte("c")}): {"a/12=x", "b=x"},
			h.Watch(t, &kvpb.WatchRequest{Prefix: []byte("{t}")}):                   {"{t}1=x"},
			h.Watch(t, &kvpb.WatchRequest{}):                                        {"a/1=x", "a/12=x", "b=x", "c=x", "{t}1=x", "-a/1"},
		}
		for _, key := range []string{"c", "a/1", "a/12", "b", "{t}1"} {
			h.Put(t, key, "x")
		}
		if _, err := h.KV.Delete(t.Context(), &kvpb.DeleteRequest{Key: []byte("a/1")}); err != nil {
			t.Fatal(err)
		}
		for w, changes := range watches {
			w.Want(changes...)
			w.Cancel()
		}
		waittest.Until(t, "the watches have ended", func() bool { return h.Metric(t, "miruvor_router_watches") == 0 })
	})
}

func TestATokenResumesAtAnotherRouter(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		w := h.Watch(t, &kvpb.WatchRequest{Prefix: []byte("k")})
		w.Want(h.PutMany(t, "k", 20, "1")...)
		h.Stop()
		w.WantEnd(kvpb.Reason_REASON_SHUTTING_DOWN, "resume")

		h.Serve(t, router.Config{Placement: routertest.Placement{Cluster: h.Cluster}})
		waittest.Until(t, "the router is ready", func() bool { return h.Router.Ready() == nil })
		missed := h.PutMany(t, "k", 3000, "2")
		w = h.BeginWatch(t.Context(), t, &kvpb.WatchRequest{Prefix: []byte("k"), ResumeToken: w.Token})
		w.Want(missed...)
		h.Lead(1, 2)
		w.Want(h.PutMany(t, "k", 20, "3")...)
	})
}

func TestAWatchThatIsNotReadMissesNothingAndHoldsUpNoOther(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 2, router.Config{})
		slow := h.Watch(t, &kvpb.WatchRequest{Prefix: []byte("k")})
		quick := h.Watch(t, &kvpb.WatchRequest{Key: []byte("last")})
		var all []string
		for round := 0; h.Metric(t, "miruvor_router_watch_overflows_total") == 0 || round < 10; round++ {
			all = append(all, h.PutMany(t, fmt.Sprint("k", round, "/"), 5000, strings.Repeat("v", 250))...)
			h.Put(t, "last", fmt.Sprint(round))
			quick.Want(fmt.Sprint("last=", round))
		}
		slow.Want(all...)
		slow.Want(h.PutMany(t, "k", 10, "live")...)
	})
}

func TestTheStateAndTheChangesAddUpWhileKeysAreWritten(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const keys, rounds = 1000, 20
		h := livetest.Open(t, 4, router.Config{})
		h.PutMany(t, "k", keys, "start")
		h.PutMany(t, "kept", 10, "end")
		written := make(chan struct{})
		go func() {
			defer close(written)
			for round := range rounds {
				h.PutMany(t, "k", keys, fmt.Sprint(round))
			}
			h.PutMany(t, "k", keys, "end")
		}()
		w := h.BeginWatch(t.Context(), t, &kvpb.WatchRequest{Prefix: []byte("k"), WithState: true})
		for first := true; w.Token == nil; first = false {
			if m, err := w.Receive(); err != nil || m.StateBegins != first || m.StateComplete != (w.Token != nil) {
				t.Fatalf("begins %v, complete %v, %v", m.GetStateBegins(), m.GetStateComplete(), err)
			}
		}
		if len(w.Versions) != keys+10 {
			t.Errorf("the complete state has %d keys", len(w.Versions))
		}
		ended := 0
		w.Until(func() bool {
			for _, c := range w.Changes {
				if string(c.Value) == "end" {
					ended++
				}
			}
			w.Changes = nil
			return ended == keys+10
		})
		<-written
	})
}

func TestWritesAndWatchesWorkWithAWriteInterval(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const interval, maxPuts = 20 * time.Millisecond, 200
		h := livetest.Open(t, 3, router.Config{WriteInterval: interval})
		w := h.Watch(t, &kvpb.WatchRequest{Key: []byte("k")})
		var changes []string
		// A put does not wait if the stream's writer is still awake from the previous message. On a busy machine, that
		// can happen to many puts in a row.
		for i, waited := 0, 0; waited < 5; i++ {
			if i == maxPuts {
				t.Fatalf("only %d of %d puts have waited for the interval", waited, maxPuts)
			}
			began := time.Now()
			h.Put(t, "k", fmt.Sprint(i))
			changes = append(changes, fmt.Sprint("k=", i))
			if time.Since(began) >= interval/2 {
				waited++
			}
		}
		w.Want(changes...)
	})
}

func TestBadWatchesAreRefusedWithTheRemedy(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 2, router.Config{MaxWatches: 3})
		key := []byte("k")
		first := h.Watch(t, &kvpb.WatchRequest{Key: key})
		damaged := bytes.Clone(first.Token)
		damaged[len(damaged)/2]++
		for message, r := range map[string]*kvpb.WatchRequest{
			"malformed":  {Key: key, ResumeToken: damaged},
			"unchanged":  {Key: key, ResumeToken: []byte{1}},
			"other keys": {Prefix: key, ResumeToken: first.Token},
			"key":        {Key: key, Prefix: key},
		} {
			h.BeginWatch(t.Context(), t, r).WantEnd(kvpb.Reason_REASON_INVALID_ARGUMENT, message)
		}
		h.Watch(t, &kvpb.WatchRequest{})
		h.Watch(t, &kvpb.WatchRequest{})
		h.BeginWatch(t.Context(), t, &kvpb.WatchRequest{}).WantEnd(kvpb.Reason_REASON_BUSY, "--max-watches")

		h.ForgetHistory("k", "1")
		first.WantEnd(kvpb.Reason_REASON_HISTORY_GONE, "")
		h.BeginWatch(t.Context(), t, &kvpb.WatchRequest{Key: key, ResumeToken: first.Token}).WantEnd(kvpb.Reason_REASON_HISTORY_GONE, "")
	})
}

func TestAWatchEndsWhenItsRightIsRevoked(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		token, secret := access.NewToken("ci")
		reading := func(revision uint64, prefix string) *pdpb.AccessPolicy {
			return &pdpb.AccessPolicy{Revision: revision, Enabled: true, Users: []*pdpb.User{
				{Name: "ann", Tokens: []*pdpb.Secret{secret}, Grants: []*pdpb.Grant{{Prefix: []byte(prefix), Read: true}}},
			}}
		}
		h := &livetest.Fixture{Cluster: routertest.New(t, 3, 1)}
		pd := livetest.ChangingPolicy{
			FixedPolicy: livetest.FixedPolicy{Placement: routertest.Placement{Cluster: h.Cluster}, Policy: reading(1, "a")}, Next: make(chan *pdpb.AccessPolicy),
		}
		defer close(pd.Next)
		h.Serve(t, router.Config{Placement: pd})
		waittest.Until(t, "the router is ready", func() bool { return h.Router.Ready() == nil })

		ann := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+token)
		h.BeginWatch(ann, t, &kvpb.WatchRequest{}).WantEnd(kvpb.Reason_REASON_PERMISSION_DENIED, "read")
		w := h.BeginWatch(ann, t, &kvpb.WatchRequest{Prefix: []byte("a")})
		w.AwaitToken()
		pd.Next <- reading(2, "ab")
		if m, err := w.Receive(); kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_PERMISSION_DENIED {
			t.Fatalf("after the revocation: %v, %v", m, err)
		}
	})
}

func TestAUserAtItsQuotaLeavesWatchesForOthers(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		policy, as := &pdpb.AccessPolicy{Revision: 1, Enabled: true}, map[string]context.Context{}
		for _, name := range []string{"ann", "bob"} {
			token, secret := access.NewToken("ci")
			user := &pdpb.User{Name: name, Tokens: []*pdpb.Secret{secret}, Grants: []*pdpb.Grant{{Read: true}}, Quota: &pdpb.Quota{Watches: 2}}
			policy.Users = append(policy.Users, user)
			as[name] = metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+token)
		}
		h := &livetest.Fixture{Cluster: routertest.New(t, 3, 1)}
		h.Serve(t, router.Config{Placement: livetest.FixedPolicy{Placement: routertest.Placement{Cluster: h.Cluster}, Policy: policy}, MaxWatches: 3})
		waittest.Until(t, "the router is ready", func() bool { return h.Router.Ready() == nil })
		begin := func(name string) *livetest.Watch { return h.BeginWatch(as[name], t, &kvpb.WatchRequest{}) }

		first := begin("ann")
		first.AwaitToken()
		begin("ann").AwaitToken()
		begin("ann").WantEnd(kvpb.Reason_REASON_BUSY, "user ann has reached its quota of 2 watches")
		begin("bob").AwaitToken()
		for range 2 { // a refusal uses none of the quota
			begin("bob").WantEnd(kvpb.Reason_REASON_BUSY, "--max-watches")
		}
		first.Cancel()
		waittest.Until(t, "the watch has ended", func() bool { return h.Metric(t, "miruvor_router_watches") == 2 })
		begin("ann").AwaitToken()
	})
}

func TestAUserWithoutAQuotaLeavesWatchesForOthers(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two := livetest.OpenTwo(t, router.Config{MaxWatches: 8})
		begin := func(name string) *livetest.Watch {
			return two.A.BeginWatch(two.As(name), t, &kvpb.WatchRequest{Prefix: []byte(name)})
		}
		for range 7 {
			begin("ann").AwaitToken()
		}
		begin("ann").WantEnd(kvpb.Reason_REASON_BUSY, "the share of user ann is 7 watches")
		begin("bob").AwaitToken()
	})
}

func TestTheClientYieldsEachChangeOnceAcrossRouters(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		other := &livetest.Fixture{Cluster: h.Cluster}
		other.Serve(t, router.Config{Placement: routertest.Placement{Cluster: h.Cluster}})
		waittest.Until(t, "the router is ready", func() bool { return other.Router.Ready() == nil })
		kv, err := client.Open(dial.NewContext(t.Context(), nettest.Dial), h.Router.Addr()+","+other.Router.Addr(), client.Options{})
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
				if other.Metric(t, "miruvor_router_watches") == 1 {
					h, other = other, h
				}
				other.PutMany(t, "k", 10, "0")
				h.Stop()
				other.PutMany(t, "k", 10, "1")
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
	})
}

func TestTheClientStartsOverOnlyIfItWantsTheState(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		kv := h.Client(t, client.Options{})
		for withState, want := range map[bool]string{true: "reset put ready reset put ready", false: "ready gone"} {
			h.Put(t, "k", "1")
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
	})
}
