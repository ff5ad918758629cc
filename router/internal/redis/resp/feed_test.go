package resp_test

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// fakeFeed is a store whose changes arrive when the test says so.
type fakeFeed struct {
	*resptest.Store
	// afterRead, if set, runs between a read and its response.
	afterRead func(key string)

	following sync.Mutex
	followers map[chan error]func([]*kvpb.Change)
	refusal   error
}

func newFakeFeed() *fakeFeed {
	return &fakeFeed{Store: resptest.NewStore(), followers: map[chan error]func([]*kvpb.Change){}}
}

// serve starts a server on the feed.
func (f *fakeFeed) serve(t *testing.T, change func(*resp.Config)) (*resp.Server, string) {
	return resptest.Serve(t, f, func(c *resp.Config) {
		c.Feed = f.follow
		if change != nil {
			change(c)
		}
	})
}

func (f *fakeFeed) Start(_ context.Context, r *kvpb.Request, respond func(*kvpb.Response)) {
	f.StartInternal(r, transact.Options{}, respond)
}

func (f *fakeFeed) StartInternal(r *kvpb.Request, o transact.Options, respond func(*kvpb.Response)) {
	f.Store.StartInternal(r, o, func(response *kvpb.Response) {
		f.reportReads(r)
		respond(response)
	})
}

// reportReads calls afterRead for each key that a request has read.
func (f *fakeFeed) reportReads(r *kvpb.Request) {
	gets := []*kvpb.GetRequest{r.GetGet()}
	for _, op := range resptest.TxnOf(r).GetThenOps() {
		gets = append(gets, op.GetGet())
	}
	for _, get := range gets {
		if get != nil && f.afterRead != nil {
			f.afterRead(string(get.Key))
		}
	}
}

func (f *fakeFeed) follow(ctx context.Context, n keyspace.Namespace, send func([]*kvpb.Change)) error {
	failed := make(chan error, 1)
	f.following.Lock()
	if f.refusal != nil {
		failed <- f.refusal
	} else {
		f.followers[failed] = func(changes []*kvpb.Change) {
			send(slices.DeleteFunc(slices.Clone(changes), func(c *kvpb.Change) bool {
				_, own := n.Cut(c.Key)
				return !own && !n.IsRoot() // The root gets all keys, as it does until namespaces are enabled.
			}))
		}
		send(nil)
	}
	f.following.Unlock()
	defer func() {
		f.following.Lock()
		defer f.following.Unlock()
		delete(f.followers, failed)
	}()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// refuse ends the feed and keeps it from starting, until it is called with nil.
func (f *fakeFeed) refuse(err error) {
	f.following.Lock()
	defer f.following.Unlock()
	f.refusal = err
	for failed := range f.followers {
		failed <- err
	}
	clear(f.followers)
}

func (f *fakeFeed) countFollowers() int {
	f.following.Lock()
	defer f.following.Unlock()
	return len(f.followers)
}

// change returns the last write of a key.
func (f *fakeFeed) change(key string) *kvpb.Change {
	got := f.Do(&kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte(key)}}}).GetGet()
	return &kvpb.Change{Kind: kvpb.ChangeKind_CHANGE_KIND_PUT, Cause: kvpb.ChangeCause_CHANGE_CAUSE_PUT, Key: []byte(key), Version: got.Version}
}

func (f *fakeFeed) deliver(changes ...*kvpb.Change) {
	f.following.Lock()
	defer f.following.Unlock()
	for _, send := range f.followers {
		send(changes)
	}
}

// put writes keys as a client of another router does, and delivers their changes together.
func (f *fakeFeed) put(keys ...string) {
	var changes []*kvpb.Change
	for _, key := range keys {
		f.Data.Put(key, "new")
		changes = append(changes, f.change(key))
	}
	f.deliver(changes...)
}

var errShardDown = kvpb.Errorf(kvpb.Reason_REASON_NO_QUORUM, "shard 1 has no quorum")

func expectClosed(t *testing.T, c *redistest.Conn) {
	t.Helper()
	if got, err := c.Read(); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("safety violation: the connection stays open: %q, %v", got, err)
	}
}

// guardWithReadable returns a guard whose anonymous user has all channels, and the function that
// replaces the prefixes which it may read.
func guardWithReadable(prefixes ...string) (*guard.Guard, func(prefixes ...string)) {
	g := guard.Open()
	secret, _ := access.HashPassword("secret", 1)
	grant := func(prefixes ...string) {
		grants := []*pdpb.Grant{{Channel: true, Read: true, Write: true}}
		for _, prefix := range prefixes {
			grants = append(grants, &pdpb.Grant{Prefix: []byte(prefix), Read: true})
		}
		g.Enforce(&pdpb.AccessPolicy{Enabled: true, Users: []*pdpb.User{
			{Name: access.DefaultUser, Anonymous: true, Grants: grants},
			{Name: "ann", Passwords: []*pdpb.Secret{secret}, Grants: grants[:1]},
		}})
	}
	grant(prefixes...)
	return g, grant
}

func TestTheFeedRunsOnlyWhileAConnectionNeedsIt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := newFakeFeed()
		s, addr := f.serve(t, withEvents("KEA"))
		expectFollowers := func(want int) {
			t.Helper()
			waittest.Until(t, "the feed starts or ends", func() bool { return f.countFollowers() == want })
		}
		c := redistest.Dial(t, addr)
		resptest.Exchange(t, c, "get a; psubscribe *; subscribe __key; ssubscribe __keyspace@0__:a; reset",
			"$-1 *3 psubscribe * :1 *3 subscribe __key :2 *3 ssubscribe __keyspace@0__:a :1 +RESET")
		for _, use := range [][2]string{
			{"client tracking on", "client tracking off"},
			{"client tracking on bcast prefix a", "reset"},
			{"subscribe __keyevent@0__:del", "unsubscribe"},
			{"psubscribe __key*", "reset"},
		} {
			expectFollowers(0)
			c.Do(strings.Fields(use[0])...)
			expectFollowers(1)
			c.Do(strings.Fields(use[1])...)
		}
		resptest.Exchange(t, c, "client tracking on; get a; subscribe __keyspace@0__:a", "+OK $-1 *3 subscribe __keyspace@0__:a :1")
		c.Close()
		expectFollowers(0)
		if got := s.Tracked(); got.Clients+got.Prefixes+got.Keys+got.Bytes != 0 {
			t.Errorf("the table keeps %+v", got)
		}
	})
}

func (f *fakeFeed) StartTxn(_ context.Context, r *kvpb.Request, o transact.Options, respond resptest.RespondFunc) {
	f.StartTxnInternal(r, o, respond)
}

func (f *fakeFeed) StartTxnInternal(r *kvpb.Request, o transact.Options, respond resptest.RespondFunc) {
	f.Coordinate(f.StartInternal, r, o, respond)
}
