package resp_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// tenants is a server with the users of namespacePolicy.
type tenants struct {
	*fakeFeed
	t      *testing.T
	guard  *guard.Guard
	server *resp.Server
	addr   string
}

func serveTenants(t *testing.T, enabled bool) *tenants {
	s := &tenants{fakeFeed: newFakeFeed(), t: t, guard: guard.Open()}
	s.guard.Enforce(resptest.NamespacePolicy(enabled))
	s.server, s.addr = s.serve(t, func(c *resp.Config) { c.Guard, c.KeyspaceEvents, c.AllowFlush = s.guard, "KEA", false })
	return s
}

// serveTenantsWithHold is serveTenants without a feed. hold is that of fakeStore, and sees only writes.
func serveTenantsWithHold(t *testing.T, hold func(s *resptest.Store, carryOut func()) bool) *tenants {
	s := &tenants{fakeFeed: newFakeFeed(), t: t, guard: guard.Open()}
	s.guard.Enforce(resptest.NamespacePolicy(true))
	s.Hold = func(r *kvpb.Request, carryOut func()) bool {
		writes := slices.ContainsFunc(resptest.TxnOf(r).GetThenOps(), func(op *kvpb.TxnOp) bool { return op.GetWrite() != nil })
		return (writes || r.GetPut() != nil) && hold(s.Store, carryOut)
	}
	s.server, s.addr = resptest.Serve(t, s.Store, func(c *resp.Config) { c.Guard = s.guard })
	return s
}

func (s *tenants) dial(user string) *redistest.Conn {
	c := redistest.Dial(s.t, s.addr)
	resptest.Exchange(s.t, c, "auth "+user+" pw", "+OK")
	return c
}

// Every row of the table runs alone, in MULTI and in a script, with names that point at the neighbours.
// While authentication is off, no check of rights hides a key that was not translated.
func TestNoCommandCrossesTheBorderOfItsNamespace(t *testing.T) {
	slowtest.Skip(t)
	for n, enabled := range map[keyspace.Namespace]bool{resptest.Shop: false, resptest.Wiki: true} {
		t.Run(fmt.Sprintf("%s, authentication %v", n.Name, enabled), func(t *testing.T) {
			s := serveTenants(t, enabled)
			other := map[keyspace.Namespace]keyspace.Namespace{resptest.Shop: resptest.Wiki, resptest.Wiki: resptest.Shop}[n]
			var listeners []*redistest.Conn
			for _, user := range []string{"root", other.Name} {
				resptest.Run(s.dial(user), "client setname secret; mset k secret secret 1; select 1; mset k secret secret 1")
				listeners = append(listeners, s.dial(user))
				resptest.Run(listeners[len(listeners)-1], "subscribe secret; psubscribe *; ssubscribe secret")
			}
			before := s.Data.Scan(&kvpb.ScanRequest{})
			s.Started = nil
			names := []string{"k", "*", string(other.Database(0).Key([]byte("k")))}
			for _, args := range formsOfEveryRow(names, enabled) {
				tryEveryWay(t, s.dial(n.Name), args, string(n.Prefix()))
			}
			resptest.ExpectOnlyKeysOf(t, s.Store, n)
			after := slices.DeleteFunc(s.Data.Scan(&kvpb.ScanRequest{}), func(r *kvpb.Record) bool { return n.Ranges()[0].Contains(r.Key) })
			if !slices.EqualFunc(before, after, func(a, b *kvpb.Record) bool { return bytes.Equal(a.Key, b.Key) && a.Version == b.Version }) {
				t.Errorf("the other keys were %v, and are %v", before, after)
			}
			for _, c := range listeners {
				resptest.Exchange(t, c, "ping", "*2 pong")
			}
		})
	}
}

// formsOfEveryRow puts each name into the keys of the rows that have some, and behind the others. Without
// authentication every client administers the cluster, so those rows are then left out.
func formsOfEveryRow(names []string, withAdministration bool) (forms [][]string) {
	rows := resp.RowsWithKeys()
	for _, command := range resp.CommandNames() {
		words := strings.Split(command, "|")
		at := slices.IndexFunc(rows, func(row resp.Row) bool { return row.Name == command })
		if command == "client|reply" || (!withAdministration && (words[0] == "acl" || command == "client|kill")) {
			continue
		}
		forms = append(forms, words, append(slices.Clone(words), "0"))
		for _, name := range names {
			if at < 0 {
				forms = append(forms, append(slices.Clone(words), name), append(slices.Clone(words), name, name))
				continue
			}
			form := slices.Clone(words)
			for _, arg := range rows[at].Args {
				form = append(form, strings.ReplaceAll(arg, "KEY", name))
			}
			if strings.HasPrefix(command, "b") && !strings.HasPrefix(command, "bit") { // it would block
				form = append([]string{"queued"}, form...)
			}
			forms = append(forms, form)
		}
	}
	return append(forms, strings.Fields("sort k by nosort get * get __db:1__:*"), strings.Fields("copy k k db 1"), strings.Fields("scan 0 match *"))
}

// tryEveryWay expects that no reply shows a secret, or the prefix of the connection's keys.
func tryEveryWay(t *testing.T, c *redistest.Conn, args []string, prefix string) {
	t.Helper()
	defer c.Close()
	ways := []string{"", redistest.Encode(args...)}
	if args[0] == "queued" {
		args, ways = args[1:], ways[:1]
	}
	ways[0] = resptest.Commands("del k; rpush k k; multi") + redistest.Encode(args...) + resptest.Commands("exec") +
		redistest.Encode(append([]string{"eval", "return redis.pcall(unpack(ARGV))", "0"}, args...)...)
	c.Send(strings.Join(ways, "") + resptest.Commands("quit"))
	for {
		reply, err := c.Read()
		if err != nil {
			return
		}
		if strings.Contains(reply, "secret") || strings.Contains(reply, prefix) {
			t.Errorf("%q shows %.300q", args, reply)
		}
	}
}

func TestDatabase0OfTheRootHidesTheOtherKeyspaces(t *testing.T) {
	store := resptest.NewStore()
	g := resptest.GuardWithNamespaces()
	_, addr := resptest.Serve(t, store, func(c *resp.Config) { c.Guard = g })
	c := redistest.Dial(t, addr)
	for _, user := range []string{"shop", "wiki"} {
		resptest.Run(redistest.Dial(t, addr), "auth "+user+" pw; mset a 1 b 1")
	}
	resptest.Exchange(t, c, "select 3; mset a 1 b 1; select 0; randomkey; dbsize", "+OK +OK +OK $-1 :0")
	resptest.Exchange(t, c, "get __db:3__:a; del __db:3__:a; set __db:3__:a 2; rpush {__ns:shop__}0:l a; watch __db:3__:a", "$-1 :0 -ERR -ERR +OK")
	resptest.Exchange(t, c, "mset A 1 __e 1 a 1 ~ 1; keys *; keys __*; dbsize", "+OK *4 A __e a ~ *1 __e :4")
	resptest.Exchange(t, c, "eval return(#redis.call('keys','*')) 0; flushdb; dbsize", ":4 +OK :0")
	if got := store.Keys(); len(got) != 6 {
		t.Errorf("FLUSHDB leaves %q", got)
	}
	resptest.Exchange(t, c, "flushall", "+OK")
	if got, want := store.Keys(), []string{"__ns:wiki__:0:a", "__ns:wiki__:0:b", "{__ns:shop__}0:a", "{__ns:shop__}0:b"}; !slices.Equal(got, want) {
		t.Errorf("FLUSHALL leaves %q", got)
	}
}

// Only database 0 of the root adds no prefix, so only there can a client spell the key of any libraries.
func TestNoCommandOnKeysChangesLibraries(t *testing.T) {
	const libraries = "__db:__functions__"
	store := resptest.NewStore()
	_, addr := resptest.Serve(t, store, func(c *resp.Config) { c.Guard, c.AllowFlush = resptest.GuardWithNamespaces(), true })
	c := redistest.Dial(t, addr)
	c.Do("function", "load", library("f", ""))
	version := func() uint64 {
		return store.Data.Do(&kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte(libraries)}}}).GetGet().GetVersion()
	}
	before, forms := version(), [][]string{{"flushdb"}, {"flushall"}, {"sort", "list", "store", libraries}}
	for _, row := range resp.RowsWithKeys() {
		for i, arg := range row.Args {
			if arg == "KEY" && row.Writes {
				args := strings.Fields(strings.ReplaceAll(strings.Join(row.Args, " "), "KEY", "list"))
				args[i] = libraries
				forms = append(forms, append(strings.Split(row.Name, "|"), args...))
			}
		}
	}
	for _, args := range forms {
		resptest.Run(c, "del list; rpush list 1 2 3; multi")
		c.Do(args...)
		c.Do("exec")
		c.Do(append([]string{"eval", "return redis.pcall(unpack(ARGV))", "0"}, args...)...)
		if !strings.HasPrefix(args[0], "b") || strings.HasPrefix(args[0], "bit") { // the others would block
			c.Do(args...)
		}
		if after := version(); after != before || after == 0 {
			t.Fatalf("%q has changed the libraries", args)
		}
	}
}

func TestUntilThePrefixesAreReservedDatabase0HasEveryKey(t *testing.T) {
	g := guard.Open()
	g.Enforce(&pdpb.AccessPolicy{Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_CHECKING})
	g.SetBlockingKey([]byte("__db:1__:a"))
	c := resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.Guard = g })
	resptest.Exchange(t, c, "set __db:1__:a old; keys *; select 1; move a 1; copy a b db 1; select 0", "+OK *1 __db:1__:a -ERR -ERR -ERR +OK")

	// A SELECT that cannot be judged yet must not leave its client in database 0.
	g.SetBlockingKey(nil)
	resptest.Exchange(t, c, "select 2; set a 1", "+OK -LOADING")
	g.Enforce(&pdpb.AccessPolicy{Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED})
	resptest.Exchange(t, c, "set a 1; select 0; keys *", "+OK +OK *0")
}

func TestRightsApplyToTheKeyThatTheClientSends(t *testing.T) {
	s := serveTenants(t, true)
	resptest.Run(s.dial("shop"), "select 4; mset own:a 1 other 1")
	c := s.dial("clerk")
	resptest.Exchange(t, c, "select 4; keys *; dbsize; move own:a 5; select 5; get own:a", "+OK *1 own:a :1 :1 +OK 1")
	resptest.Exchange(t, c, "flushdb; flushall; eval return(redis.pcall('flushdb')) 0; subscribe other", "-NOPERM -NOPERM -NOPERM -NOPERM")
	if got := c.Do("get", "other"); !strings.Contains(got, `on key "other"`) {
		t.Errorf("the refusal is %q", got)
	}
	resptest.Exchange(t, c, "psubscribe own:*", "*3 psubscribe own:* :1")

	// Only the root's database 0 needs the flag.
	resptest.Exchange(t, s.dial("root"), "flushdb; flushall; select 1; flushdb", "-ERR -ERR +OK +OK")
	resptest.Exchange(t, s.dial("shop"), "flushall; select 4; dbsize", "+OK +OK :0")
}

func TestEachNamespaceHasItsOwnChannels(t *testing.T) {
	s := serveTenants(t, true)
	listeners := map[string]*redistest.Conn{}
	for _, user := range []string{"root", "shop", "wiki"} {
		listeners[user] = s.dial(user)
		resptest.Run(listeners[user], "subscribe "+user+"; psubscribe *")
	}
	for user, listener := range listeners {
		resptest.Exchange(t, s.dial(user), "select 2; publish news "+user+"; pubsub channels; pubsub numpat; pubsub numsub "+user,
			fmt.Sprintf("+OK :1 *1 %s :1 *2 %s :1", user, user))
		resptest.ExpectPushes(t, listener, "*4 pmessage * news "+user)
	}
	listeners["shop"].Send(resptest.Commands("unsubscribe"))
	resptest.ExpectPushes(t, listeners["shop"], "*3 unsubscribe shop :1")
	resptest.Exchange(t, s.dial("root"), "publish {__ns:shop__}news x; psubscribe __ns:*; pubsub channels *shop*", "-ERR -ERR *0")
}

func TestEventsAndInvalidationsNameTheClientsKeys(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := serveTenants(t, true)
		events, caches := map[string]*redistest.Conn{}, map[string]*redistest.Conn{}
		for _, user := range []string{"root", "shop"} {
			events[user], caches[user] = s.dial(user), s.dial(user)
			resptest.Run(events[user], "psubscribe __keyspace@*")
			resptest.Run(caches[user], "hello 3; client tracking on bcast")
		}
		reader := s.dial("shop")
		resptest.Run(reader, "hello 3; select 3; client tracking on; get a")
		s.put("__ns:wiki__:0:w", "{__ns:shop__}3:a", "__db:12__:r")
		resptest.ExpectPushes(t, events["shop"], "*4 pmessage __keyspace@* __keyspace@3__:a set")
		resptest.ExpectPushes(t, events["root"], "*4 pmessage __keyspace@* __keyspace@12__:r set")
		resptest.ExpectPushes(t, caches["shop"], invalidation("a"))
		resptest.ExpectPushes(t, caches["root"], invalidation("r"))
		resptest.ExpectPushes(t, reader, invalidation("a"))
	})
}

func TestABlockedClientWaitsInItsOwnDatabase(t *testing.T) {
	s := newBlockScene(t, func(c *resp.Config) { c.Guard, c.Namespace = resptest.GuardWithNamespaces(), resptest.Shop.Name })
	waiter, pusher := redistest.Dial(t, s.addr), redistest.Dial(t, s.addr)
	waiter.Do("select", "2")
	waiter.Send(resptest.Commands("blpop none jobs 0"))
	waittest.Until(t, "the client is blocked", func() bool { return strings.Contains(pusher.Do("client", "list"), "flags=b db=2") })
	resptest.Exchange(t, pusher, "rpush jobs zero; select 2; rpush jobs two", ":1 +OK :1")
	if got := resptest.Brief(waiter.Answer()); got != "*2 jobs two" {
		t.Errorf("the waiter gets %q", got)
	}
}

func TestOnlyALoginOfAnUnusedConnectionChangesItsNamespace(t *testing.T) {
	s := serveTenants(t, true)
	c := s.dial("shop")
	resptest.Exchange(t, c, "select 1; set a shop; auth wiki pw; get a; watch a; auth shop pw; multi", "+OK +OK +OK $-1 +OK +OK -ERR")
	expectClosed(t, c)

	moved, policy := s.dial("shop"), resptest.NamespacePolicy(true)
	resptest.Exchange(t, moved, "get a", "$-1")
	policy.Users[1].Namespace = resptest.Wiki.Name
	policy.Users[1].Passwords = s.guard.Policy().User("shop").Record().Passwords
	s.guard.Enforce(policy)
	resptest.Exchange(t, moved, "set a 1", "-ERR")
	expectClosed(t, moved)
}

func TestAMissingDefaultNamespaceIsNotTheRoot(t *testing.T) {
	store := resptest.NewStore()
	resptest.Exchange(t, resptest.Dial(t, store, func(c *resp.Config) { c.Namespace = "absent" }), "set a 1", "-NOPERM")
}

// withoutShop is the policy that follows namespacePolicy when shop is being removed.
func withoutShop(enabled bool) *pdpb.AccessPolicy {
	policy := resptest.NamespacePolicy(enabled)
	policy.Revision, policy.Namespaces[0].Removing = 1, true
	policy.Users = slices.DeleteFunc(policy.Users, func(u *pdpb.User) bool { return u.Namespace == resptest.Shop.Name })
	return policy
}

func TestARemovalIsNotConfirmedWhileACommandIsUnderWay(t *testing.T) {
	for _, command := range []string{"set k v", resptest.CallArgs + "set k v"} {
		held := make(chan func(), 1)
		s := serveTenantsWithHold(t, func(_ *resptest.Store, carryOut func()) bool {
			held <- carryOut
			return true
		})
		resptest.Exchange(t, s.dial("shop"), "get idle", "$-1")
		s.dial("shop").Send(resptest.Commands(command))
		waittest.Until(t, "the write has reached the store", func() bool { return len(held) > 0 })
		carryOut := <-held
		s.guard.Enforce(withoutShop(true))
		if s.guard.SettledRevision() != 0 {
			t.Errorf("%s: the removal is confirmed before the write has ended", command)
		}
		carryOut()
		waittest.Until(t, "the removal is confirmed", func() bool { return s.guard.SettledRevision() == 1 })
	}
}

func TestARemovalEndsABlockedCommandWhileAuthenticationIsOff(t *testing.T) {
	g := resptest.GuardWithNamespaces()
	s := newBlockScene(t, func(c *resp.Config) { c.Guard = g })
	waiter, other := redistest.Dial(t, s.addr), redistest.Dial(t, s.addr)
	waiter.Do("auth", "shop", "pw")
	waiter.Send(resptest.Commands("blpop jobs 0"))
	waittest.Until(t, "the client is blocked", func() bool { return strings.Contains(other.Do("client", "list"), "flags=b") })
	g.Enforce(withoutShop(false))
	if got := waiter.Answer(); !strings.Contains(got, "namespace has changed") {
		t.Errorf("the waiter gets %q", got)
	}
	waittest.Until(t, "the removal is confirmed", func() bool { return g.SettledRevision() == 1 })
}

// A guess of the predecessor's value would cost a second commit, and MONITOR could show it.
func TestAScriptGuessesNothingFromAnEarlierNamespaceWithItsName(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var commits atomic.Int64
		s := serveTenantsWithHold(t, func(*resptest.Store, func()) bool {
			commits.Add(1)
			return false
		})
		resptest.Exchange(t, s.dial("shop"), resptest.CallArgs+"incr k", ":1")
		resptest.Exchange(t, s.dial("shop"), "del k", ":1")
		policy := resptest.NamespacePolicy(true)
		policy.Revision, policy.Namespaces[0].Id = 1, 3
		s.guard.Enforce(policy)
		commits.Store(0)
		resptest.Exchange(t, s.dial("shop"), resptest.CallArgs+"incr k", ":1")
		if got := commits.Load(); got != 1 {
			t.Errorf("%d commits", got)
		}
	})
}
