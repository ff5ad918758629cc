package resp_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func TestBlockedClientsAreServedInOrderByOneWait(t *testing.T) {
	s := newBlockScene(t, nil)
	first, second, third := s.block("blpop q 0"), s.block("brpoplpush q done 0"), s.block("blmpop 0 2 none q left")
	s.until("each key has one Wait", func() bool { return s.store.countWaits() == 2 })
	s.do("rpush q a b", ":2")
	resptest.ExpectPushes(t, first, "*2 q a")
	resptest.ExpectPushes(t, second, "b")
	s.settle(1)
	s.do("rpush q c d", ":2")
	resptest.ExpectPushes(t, third, "*2 q *1 c")
	s.until("all is released", func() bool { return s.store.countWaits() == 0 && s.server.Held() == 0 && s.server.AwaitedKeys() == 0 })
	s.do("lrange q 0 -1; lrange done 0 -1", "*1 d *1 b")
}

func TestAnEmptyPopCountsForItsWholeQueue(t *testing.T) {
	s := newBlockScene(t, nil)
	s.do("xgroup create s g $ mkstream", "+OK")
	for command, add := range map[string][2]string{"bzpopmin z 0": {"zadd z 1 a", ":1"}, "xreadgroup group g c block 0 streams s >": {"xadd s 1 f v", "1-0"}} {
		blocked := s.server.Blocked()
		for range 5 {
			s.block(command)
			s.settle(s.server.Blocked())
		}
		before := s.store.tries.Load()
		s.do(add[0], add[1])
		s.settle(blocked + 4)
		if tries := s.store.tries.Load() - before; tries != 2 {
			t.Errorf("%s: %d tries, want one that finds the element and one that finds nothing", command, tries)
		}
	}
}

func TestAWriteDuringTheFirstTryIsNotMissed(t *testing.T) {
	s := newBlockScene(t, nil)
	awaitHeld, release := s.holdTry(true)
	c := redistest.Dial(t, s.addr)
	c.Send(resptest.Commands("blpop q 0"))
	awaitHeld()
	s.do("rpush q a", ":1")
	release()
	resptest.ExpectPushes(t, c, "*2 q a")
}

func TestSeveralKeysBeginWithAPlainPopOfTheFirst(t *testing.T) {
	s := newBlockScene(t, nil)
	s.do("rpush a 1; zadd z 1 m; rpush b 2; blpop a b 0; bzmpop 0 2 z y min", ":1 :1 :1 *2 a 1 *2 z *1 *2 m 1")
	if s.server.Commits() != 0 {
		t.Error("a job has run")
	}
	s.do("blpop a b 0", "*2 b 2")
}

func TestTwoKeysThatWakeTogetherGiveOneElement(t *testing.T) {
	s := newBlockScene(t, nil)
	both, next := s.block("blpop a b 0; ping"), s.block("blpop b 0")
	s.until("each key has its Wait", func() bool { return s.store.countWaits() == 2 })
	awaitHeld, release := s.holdTry(true)
	s.do("rpush a 1", ":1")
	awaitHeld()
	s.do("rpush b 2; llen b", ":1 :1") // the queue of b waits for the try in flight
	release()
	resptest.ExpectPushes(t, both, "*2 a 1", "+PONG")
	resptest.ExpectPushes(t, next, "*2 b 2")
}

func TestAClientWokenByOneKeyOvertakesNoneOnAnother(t *testing.T) {
	for _, test := range []struct{ pushes, replies, later string }{
		{"rpush a 1; rpush b 2", ":1 :1", "*2 b 2"},
		{"rpush a 1 3; rpush b 2", ":2 :1", "*2 a 3"}, // its first key still comes first
	} {
		s := newBlockScene(t, nil)
		earlier, later := s.block("blpop a 0"), s.block("blpop a b 0")
		s.settle(2)
		s.until("each key has its Wait", func() bool { return s.store.countWaits() == 2 })
		resptest.Exchange(t, resptest.Dial(t, s.store.Store, nil), test.pushes, test.replies) // this ends no Wait
		s.store.endWaits(func(w *heldWait) (end, changed bool, version uint64) {
			return w.key == "b", true, s.store.version(w.key)
		})
		resptest.ExpectPushes(t, later, test.later)
		resptest.ExpectPushes(t, earlier, "*2 a 1")
	}
}

func TestAClientYieldsOnlyUntilAnEarlierOneFindsNothing(t *testing.T) {
	s := newBlockScene(t, nil)
	earlier, later := s.block("blpop a 0"), s.block("blpop a b 0")
	s.do("rpush b 2", ":1")
	resptest.ExpectPushes(t, later, "*2 b 2")
	s.do("rpush a 1", ":1")
	resptest.ExpectPushes(t, earlier, "*2 a 1")
}

func TestAnUnknownOutcomeEndsTheCommand(t *testing.T) {
	s := newBlockScene(t, nil)
	c := s.block("blpop q 0")
	s.store.intercept.Store(new(func(_ context.Context, run func() *kvpb.Response) *kvpb.Response {
		s.store.intercept.Store(nil)
		run()
		return resptest.Refuse(kvpb.Reason_REASON_DEADLINE_PASSED, "no answer")
	}))
	s.do("rpush q a b", ":2")
	resptest.ExpectPushes(t, c, "-UNKNOWN")
	s.do("lrange q 0 -1", "*1 b")
}

func TestLaterCommandsWaitAndEarlierOnesAreAnswered(t *testing.T) {
	s := newBlockScene(t, nil)
	c := s.block("set k 1; blpop q 0; set k 2")
	resptest.ExpectPushes(t, c, "+OK")
	s.do("get k; rpush q a", "1 :1")
	resptest.ExpectPushes(t, c, "*2 q a", "+OK")
}

func TestNothingBlocksInATransactionOrAScript(t *testing.T) {
	s := newBlockScene(t, nil)
	s.do("multi; blpop q 0; blmove q r left left 0; xread block 0 streams s $; exec; eval return(redis.call('blpop','q',0)) 1 q",
		"+OK +QUEUED +QUEUED +QUEUED *3 *-1 $-1 *-1 $-1")
}

func TestATimeoutGivesNullAndIsNotSlow(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newBlockScene(t, nil)
		s.do("blmove q r left left 0.001; xread block 1 streams s $; blpop q 0.25", "*-1 *-1 *-1")
		if slow := s.server.SlowTimes(); len(slow) > 0 {
			t.Errorf("the slow log has %v", slow)
		}
	})
}

func TestEveryReaderGetsTheEntriesAfterItsFirstTry(t *testing.T) {
	s := newBlockScene(t, nil)
	s.do("xadd s 1 f old; xgroup create s g $; xgroup create s h $", "1-0 +OK +OK")
	late := s.block("xread block 0 streams s 2")
	var readers []*redistest.Conn
	for _, command := range []string{
		"xread block 0 streams s $", "xread block 0 streams none s $ $", "xreadgroup group g c block 0 streams s >", "xreadgroup group h c block 0 streams s >",
	} {
		readers = append(readers, s.block(command))
	}
	s.do("xadd s 2 f new", "2-0")
	s.until("all readers have tried", func() bool { return s.server.Blocked() == 1 || s.server.Turns() == 0 })
	if blocked := s.server.Blocked(); blocked != 1 {
		t.Fatalf("safety violation: %d readers are blocked", blocked)
	}
	for _, c := range readers {
		resptest.ExpectPushes(t, c, "*1 *2 s *1 *2 2-0 *2 f new")
	}
	s.do("xadd s 3 f later", "3-0")
	resptest.ExpectPushes(t, late, "*1 *2 s *1 *2 3-0 *2 f later")
}

func TestReadersThatFindNothingDoNotWakeEachOther(t *testing.T) {
	s := newBlockScene(t, nil)
	s.do("xgroup create s g $ mkstream; xgroup create s h $", "+OK +OK")
	s.block("xreadgroup group g c block 0 streams s >")
	var writes atomic.Int64
	s.store.intercept.Store(new(func(_ context.Context, run func() *kvpb.Response) *kvpb.Response {
		before := s.store.version("s")
		response := run()
		if s.store.version("s") != before {
			writes.Add(1)
		}
		return response
	}))
	redistest.Dial(t, s.addr).Send(resptest.Commands("xreadgroup group h c block 0 streams s >"))
	s.until("the second reader has woken the first", func() bool { return (s.store.tries.Load() >= 3 && s.server.Turns() == 0) || writes.Load() > 2 })
	if writes.Load() > 2 {
		t.Fatal("safety violation: tries that find nothing write to the stream")
	}
}

func TestAnotherTypeEndsOnlyTheWaitOfAGroup(t *testing.T) {
	s := newBlockScene(t, nil)
	s.do("xgroup create s g $ mkstream; xgroup create t g $ mkstream; set text 1; blpop text 0", "+OK +OK +OK -WRONGTYPE")
	pop, read, move := s.block("blpop q 0"), s.block("xread block 0 streams s $"), s.block("blmove r text left left 0")
	replaced, destroyed := s.block("xreadgroup group g c block 0 streams s >"), s.block("xreadgroup group g c block 0 streams t >")
	s.do("set q 1; set s 1; xgroup destroy t g; rpush r a", "+OK +OK :1 :1")
	resptest.ExpectPushes(t, replaced, "-WRONGTYPE")
	resptest.ExpectPushes(t, destroyed, "-NOGROUP")
	resptest.ExpectPushes(t, move, "-WRONGTYPE")
	s.settle(2)
	s.do("del q s; rpush q a; xadd s 1 f v; llen r", ":2 :1 1-0 :1")
	resptest.ExpectPushes(t, pop, "*2 q a")
	resptest.ExpectPushes(t, read, "*1 *2 s *1 *2 1-0 *2 f v")
}

func TestAWaitThatRunsOutIsRenewedAndOneThatFailsBecomesPolling(t *testing.T) {
	s := newBlockScene(t, nil)
	c := s.block("blpop q 0")
	runOut := func(*heldWait) (bool, bool, uint64) { return true, false, 0 }
	s.store.endWaits(runOut)
	s.until("the Wait is renewed", func() bool { return s.store.countWaits() == 1 })
	if tries := s.store.tries.Load(); tries != 1 {
		t.Errorf("%d tries", tries)
	}
	s.store.waitErr.Store(kvpb.Detail(kvpb.Reason_REASON_BUSY, "too many"))
	s.store.endWaits(runOut)
	s.do("rpush q a", ":1")
	resptest.ExpectPushes(t, c, "*2 q a")
}

func TestManyConsumersGetEachElementOnce(t *testing.T) {
	s := newBlockScene(t, nil)
	const consumers, each = 6, 40
	var clients []*redistest.Conn
	for i := range consumers {
		command := []string{"blpop a 0", "brpop b a 0", "blpop a b 0"}[i%3]
		clients = append(clients, s.block(strings.Repeat(command+"; ", each-1)+command))
	}
	for i := range consumers * each {
		s.other.Do("rpush", "a", fmt.Sprint(i))
	}
	got := map[string]bool{}
	for _, c := range clients {
		for range each {
			got[c.Answer()] = true
		}
	}
	if len(got) != consumers*each {
		t.Fatalf("safety violation: %d different replies", len(got))
	}
}
