package resp_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// The fake store checks no rights. A form that is not legal gets another error, and has no effect either.
func TestEveryCommandNeedsTheRightsForItsKeys(t *testing.T) {
	m := resptest.NewStore()
	g := resptest.GuardWith(&pdpb.Grant{Prefix: []byte("public"), Read: true})
	g.SetBlockingKey([]byte("__db:")) // MOVE then fails with ERR, and does not wait for the check of the prefixes
	c := resptest.Dial(t, m, func(c *resp.Config) { c.Guard = g })
	refused, rows := 0, resp.RowsWithKeys()
	for _, row := range rows {
		for _, key := range []string{"secret", "public"} {
			onlyReads := !row.Writes || slices.Contains([]string{"getex", "sort", "bitfield", "georadius", "georadiusbymember"}, row.Name) // in the shortest form
			if key == "public" && onlyReads {
				continue
			}
			form := strings.ReplaceAll(strings.ReplaceAll(row.Name, "|", " ")+" "+strings.Join(row.Args, " "), "KEY", key)
			for _, command := range []string{form, resptest.CallArgs + form} {
				reply := c.Do(strings.Fields(command)...)
				if strings.HasPrefix(reply, "-NOPERM") {
					refused++
				} else if !strings.HasPrefix(reply, "-ERR") {
					t.Errorf("%s: %q", command, reply)
				}
			}
		}
	}
	if m.Count() > 0 || refused < 2*len(rows) {
		t.Errorf("%d requests reached the store, and %d calls of %d commands were refused", m.Count(), refused, len(rows))
	}
}

func TestAPopThatIsTooLargeForARetryRunsAsAJob(t *testing.T) {
	large := strings.Repeat("v", 70<<10)
	for commands, want := range map[string]string{
		"lpop l":                          large,
		"lpop l; lpop other; lpop l":      large + " $-1 a",
		"multi; lpop l; exec":             "+OK +QUEUED *1 " + large,
		"multi; lpop l; incr other; exec": "+OK +QUEUED +QUEUED *2 " + large + " :1",
	} {
		s, addr := resptest.Serve(t, resptest.WithSessions(), nil)
		c := redistest.Dial(t, addr)
		resptest.Exchange(t, c, "rpush l "+large+" a b", ":3")
		resptest.Exchange(t, c, commands, want)
		resptest.Exchange(t, c, "lindex l -1; lpos l "+large, "b $-1")
		if s.Commits() != 1 {
			t.Errorf("%s: %d commits of jobs", commands, s.Commits())
		}
	}
}

func TestPipelinedCommandsOnOneCollectionShareRequests(t *testing.T) {
	m := resptest.NewStore()
	c := resptest.Dial(t, m, resptest.Concurrent)
	resptest.Exchange(t, c, "hset h a 1", ":1")
	before := m.Count()
	resptest.Exchange(t, c, "hset h b 2; expire h 100; hdel h a; hget h a; hget h b; hlen h; del h; hlen h", ":1 :1 :1 $-1 2 :1 :1 :0")
	if requests := m.Count() - before; requests != 4 {
		t.Errorf("%d requests", requests)
	}
}

func TestPipelinedReadsThatExceedOneResponseRunOneByOne(t *testing.T) {
	c, large := resptest.Dial(t, resptest.NewStore(), nil), strings.Repeat("v", 3<<20)
	resptest.Exchange(t, c, "hset h a "+large, ":1")
	resptest.Exchange(t, c, "hget h a; hget h a; hlen h; hget h a", large+" "+large+" :1 "+large)
}

// holdCommit returns a store whose first commit of a job waits until release.
func holdCommit(t *testing.T) (store resptest.Intercepted, held <-chan struct{}, release func()) {
	released, release := context.WithCancel(t.Context())
	t.Cleanup(release)
	arrived := make(chan struct{})
	first := sync.OnceFunc(func() { close(arrived) })
	return resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
		if resptest.TxnOf(r) != nil {
			first()
			<-released.Done()
		}
		return nil
	}), arrived, release
}

func TestAPushJoinsTheQueueOfTheScriptsOnItsKey(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		store, held, release := holdCommit(t)
		s, addr := resptest.Serve(t, store, nil)
		scripted, plain := redistest.Dial(t, addr), redistest.Dial(t, addr)
		scripted.Send(resptest.Commands("eval return(redis.call('rpush',KEYS[1],'first')) 1 l"))
		<-held
		plain.Send(resptest.Commands("rpush l second"))
		waittest.Until(t, "the push is queued", func() bool { return s.Jobs() == 2 })
		release()
		if got := scripted.Answer() + plain.Answer(); got != ":1\r\n:2\r\n" || s.Conflicts() > 0 {
			t.Errorf("%q after %d conflicts", got, s.Conflicts())
		}
	})
}

func TestOpsHaveTheEventsOfTheirType(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := newFakeFeed()
		_, addr := f.serve(t, withEvents("Klg"))
		const channel = "__keyspace@0__:k"
		c := resptest.SubscribeTo(t, addr, channel)
		change := func(kind kvpb.ChangeKind, typ kvpb.ValueType, event string) *kvpb.Change {
			return &kvpb.Change{Kind: kind, Cause: kvpb.ChangeCause_CHANGE_CAUSE_COLLECTION, Key: []byte("k"), Type: typ, Event: event}
		}
		f.deliver(change(kvpb.ChangeKind_CHANGE_KIND_PUT, kvpb.ValueType_VALUE_TYPE_HASH, "hset"),
			change(kvpb.ChangeKind_CHANGE_KIND_PUT, kvpb.ValueType_VALUE_TYPE_LIST, "rpush"),
			change(kvpb.ChangeKind_CHANGE_KIND_DELETE, kvpb.ValueType_VALUE_TYPE_LIST, "lpop"))
		expectMessages(t, c, channel, "rpush", "lpop", "del")
	})
}

func TestReadsOfCollectionsAreTracked(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for read, want := range map[string]string{"scard k": ":0", "sintercard 2 other k": ":0", resptest.CallArgs + "sintercard 2 other k": ":0"} {
			f := newFakeFeed()
			_, addr := f.serve(t, nil)
			c := dialTracking(t, addr)
			resptest.Exchange(t, c, read, want)
			f.put("k")
			resptest.ExpectPushes(t, c, invalidation("k"))
		}
	})
}
