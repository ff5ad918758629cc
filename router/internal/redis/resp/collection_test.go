package resp_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

const callArgs = "eval return(redis.call(unpack(ARGV))) 0 "

func guardWith(grants ...*pdpb.Grant) *guard.Guard {
	g := guard.Open()
	g.Enforce(&pdpb.AccessPolicy{Revision: 1, Enabled: true, Users: []*pdpb.User{{Name: access.DefaultUser, Anonymous: true, Grants: grants}}})
	return g
}

// The fake store checks no rights. A form that is not legal gets another error, and has no effect either.
func TestEveryCommandNeedsTheRightsForItsKeys(t *testing.T) {
	m := newFakeStore()
	c := dialNew(t, m, func(c *resp.Config) { c.Guard = guardWith(&pdpb.Grant{Prefix: []byte("public"), Read: true}) })
	refused, rows := 0, resp.RowsWithKeys()
	for _, row := range rows {
		for _, key := range []string{"secret", "public"} {
			onlyReads := !row.Writes || slices.Contains([]string{"getex", "sort", "bitfield"}, row.Name) // in the shortest form
			if key == "public" && onlyReads {
				continue
			}
			form := strings.ReplaceAll(strings.ReplaceAll(row.Name, "|", " ")+" "+strings.Join(row.Args, " "), "KEY", key)
			for _, command := range []string{form, callArgs + form} {
				reply := c.Do(strings.Fields(command)...)
				if strings.HasPrefix(reply, "-NOPERM") {
					refused++
				} else if !strings.HasPrefix(reply, "-ERR") {
					t.Errorf("%s: %q", command, reply)
				}
			}
		}
	}
	if m.count() > 0 || refused < 2*len(rows) {
		t.Errorf("%d requests reached the store, and %d calls of %d commands were refused", m.count(), refused, len(rows))
	}
}

func TestAWriteThatReturnsElementsNeedsBothRights(t *testing.T) {
	c := dialNew(t, newFakeStore(), func(c *resp.Config) { c.Guard = guardWith(&pdpb.Grant{Prefix: []byte("in"), Write: true}) })
	exchange(t, c, "rpush in a; lpop in; llen in; "+callArgs+"lpop in; rpoplpush in in2; del in", ":1 -NOPERM -NOPERM -NOPERM -NOPERM :1")
}

func TestCommandsOnAnyKeyKnowTheTypes(t *testing.T) {
	c := dialNew(t, newFakeStore(), nil)
	exchange(t, c, "hset h f 1; rpush l a; set s 1; type h; type l; exists h l; mget h s", ":1 :1 +OK +hash +list :2 *2 $-1 1")
	exchange(t, c, "scan 0 type list; scan 0 type STRING; scan 0 type nosuch", "*2 0 *1 l *2 0 *1 s *2 0 *0")
	exchange(t, c, "mget h "+numbered("k", 17_000), "*17001"+strings.Repeat(" $-1", 17_001))
	for _, command := range []string{"get h", "strlen h", "getrange h 0 1", "incr h", "append h x", "getdel h", "getex h ex 0", "set h 1 get", "setrange h 0 x", "getbit h 0", "hget s f"} {
		exchange(t, c, command+"; "+callArgs+command+"; multi; "+command+"; exec", "-WRONGTYPE -WRONGTYPE +OK +QUEUED *1 -WRONGTYPE")
	}
	exchange(t, c, "expireat h 9999999999; hset h g 2; expiretime h; set h 1; type h; del l; llen l", ":1 :1 :9999999999 +OK +string :1 :0")
}

func TestAnInvalidKeyIsAnEmptyCollection(t *testing.T) {
	long := strings.Repeat("k", 5000)
	exchange(t, dialNew(t, newFakeStore(), nil), "llen "+long+"; lpop "+long+"; rpush "+long+" a; rpush l a; rpoplpush l "+long+"; llen l", ":0 $-1 -ERR :1 -ERR :1")
}

func TestRenameMovesALargeCollectionWithItsExpiry(t *testing.T) {
	m := newFakeStore()
	c := dialNew(t, m, nil)
	exchange(t, c, "rpush a "+numbered("element", 5000)+"; hset b f 1; expireat a 9999999999; rename a b; copy b c", ":5000 :1 :1 +OK :1")
	exchange(t, c, "exists a; llen b; expiretime b; lindex c 4999; expiretime c", ":0 :5000 :9999999999 element4999 :9999999999")
	if err := m.data.Check(); err != nil {
		t.Error(err)
	}
}

func TestAComposedCommandThatFailsChangesNothing(t *testing.T) {
	c := dialNew(t, newFakeStore(), nil)
	exchange(t, c, "rpush l "+numbered("element", 2000)+"; set s 1", ":2000 +OK")
	exchange(t, c, "multi; rpop l; rpoplpush l s; rpop l; exec; llen l", "+OK +QUEUED +QUEUED +QUEUED *3 element1999 -WRONGTYPE element1998 :1998")
}

// sessions gives each write a session, as a router does, so that the shard must keep its result.
type sessions struct {
	*fakeStore
	sequence uint64
}

func withSessions() intercepted {
	s := &sessions{fakeStore: newFakeStore()}
	var mu sync.Mutex
	return intercepted{s.fakeStore, func(r *kvpb.Request) *kvpb.Response {
		mu.Lock()
		defer mu.Unlock()
		s.sequence++
		r.Session = &kvpb.Session{Client: 1, Sequence: s.sequence, AnsweredBelow: s.sequence, FirstSentMs: uint64(time.Now().UnixMilli())}
		return s.do(r)
	}}
}

func TestAPopThatIsTooLargeForARetryRunsAsAJob(t *testing.T) {
	large := strings.Repeat("v", 70<<10)
	for commands, want := range map[string]string{
		"lpop l":                          large,
		"lpop l; lpop other; lpop l":      large + " $-1 a",
		"multi; lpop l; exec":             "+OK +QUEUED *1 " + large,
		"multi; lpop l; incr other; exec": "+OK +QUEUED +QUEUED *2 " + large + " :1",
	} {
		s, addr := serve(t, withSessions(), nil)
		c := redistest.Dial(t, addr)
		exchange(t, c, "rpush l "+large+" a b", ":3")
		exchange(t, c, commands, want)
		exchange(t, c, "lindex l -1; lpos l "+large, "b $-1")
		if s.Commits() != 1 {
			t.Errorf("%s: %d commits of jobs", commands, s.Commits())
		}
	}
}

func TestPipelinedCommandsOnOneCollectionShareRequests(t *testing.T) {
	m := newFakeStore()
	c := dialNew(t, m, nil)
	exchange(t, c, "hset h a 1", ":1")
	before := m.count()
	exchange(t, c, "hset h b 2; expire h 100; hdel h a; hget h a; hget h b; hlen h; del h; hlen h", ":1 :1 :1 $-1 2 :1 :1 :0")
	if requests := m.count() - before; requests != 4 {
		t.Errorf("%d requests", requests)
	}
}

func TestPipelinedReadsThatExceedOneResponseRunOneByOne(t *testing.T) {
	c, large := dialNew(t, newFakeStore(), nil), strings.Repeat("v", 3<<20)
	exchange(t, c, "hset h a "+large, ":1")
	exchange(t, c, "hget h a; hget h a; hlen h; hget h a", large+" "+large+" :1 "+large)
}

// holdCommit returns a store whose first commit of a job waits until release.
func holdCommit(t *testing.T) (store intercepted, held <-chan struct{}, release func()) {
	released, release := context.WithCancel(t.Context())
	t.Cleanup(release)
	arrived := make(chan struct{})
	first := sync.OnceFunc(func() { close(arrived) })
	return intercepted{newFakeStore(), func(r *kvpb.Request) *kvpb.Response {
		if txnOf(r) != nil {
			first()
			<-released.Done()
		}
		return nil
	}}, arrived, release
}

func TestAPushJoinsTheQueueOfTheScriptsOnItsKey(t *testing.T) {
	store, held, release := holdCommit(t)
	s, addr := serve(t, store, nil)
	scripted, plain := redistest.Dial(t, addr), redistest.Dial(t, addr)
	scripted.Send(script("eval return(redis.call('rpush',KEYS[1],'first')) 1 l"))
	<-held
	plain.Send(script("rpush l second"))
	waittest.Until(t, "the push is queued", func() bool { return s.Jobs() == 2 })
	release()
	if got := scripted.Answer() + plain.Answer(); got != ":1\r\n:2\r\n" || s.Conflicts() > 0 {
		t.Errorf("%q after %d conflicts", got, s.Conflicts())
	}
}

// On trial the derived key counts as absent, so the script takes a way that it never really takes.
func TestATrialLeavesNoTrace(t *testing.T) {
	const jobs = 20
	const source = `local v = redis.call('get', 'job' .. redis.call('incr', KEYS[1]))
		if v then return v end
		redis.call('publish', 'lost', 'x') redis.call('set', 'lost', 'x') redis.log(redis.LOG_WARNING, 'lost')
		return redis.call('get', 'secret')`
	m := newFakeStore()
	for i := range jobs + 1 {
		m.data.Put(fmt.Sprint("job", i+1), "found")
	}
	var log strings.Builder
	s, addr := serve(t, m, func(c *resp.Config) { c.Log = slog.New(slog.NewTextHandler(&log, nil)) })
	c, subscriber := redistest.Dial(t, addr), subscribeTo(t, addr, "lost")
	call := redistest.Encode("eval", source, "1", "next")
	c.Send(strings.Repeat(call, jobs+1))
	for range jobs + 1 {
		if got := briefReplies(c.Answer()); got != "found" {
			t.Fatal(got)
		}
	}
	exchange(t, c, "exists lost; get next", fmt.Sprint(":0 ", jobs+1))
	expectNoPush(t, subscriber)
	if s.Trials() == 0 || strings.Contains(log.String(), "lost") {
		t.Errorf("%d passes, and the log has %q", s.Trials(), log.String())
	}
}

func TestOpsHaveTheEventsOfTheirType(t *testing.T) {
	f := newFakeFeed()
	_, addr := f.serve(t, withEvents("Klg"))
	const channel = "__keyspace@0__:k"
	c := subscribeTo(t, addr, channel)
	change := func(kind kvpb.ChangeKind, typ kvpb.ValueType, event string) *kvpb.Change {
		return &kvpb.Change{Kind: kind, Cause: kvpb.ChangeCause_CHANGE_CAUSE_COLLECTION, Key: []byte("k"), Type: typ, Event: event}
	}
	f.deliver(change(kvpb.ChangeKind_CHANGE_KIND_PUT, kvpb.ValueType_VALUE_TYPE_HASH, "hset"),
		change(kvpb.ChangeKind_CHANGE_KIND_PUT, kvpb.ValueType_VALUE_TYPE_LIST, "rpush"),
		change(kvpb.ChangeKind_CHANGE_KIND_DELETE, kvpb.ValueType_VALUE_TYPE_LIST, "lpop"))
	expectMessages(t, c, channel, "rpush", "lpop", "del")
}

func TestReadsOfCollectionsAreTracked(t *testing.T) {
	for read, want := range map[string]string{"scard k": ":0", "sintercard 2 other k": ":0", callArgs + "sintercard 2 other k": ":0"} {
		f := newFakeFeed()
		_, addr := f.serve(t, nil)
		c := dialTracking(t, addr)
		exchange(t, c, read, want)
		f.put("k")
		expectPushes(t, c, invalidation("k"))
	}
}
