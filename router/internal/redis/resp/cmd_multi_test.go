package resp_test

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/shard/write"
)

func TestATransactionIsOneRequest(t *testing.T) {
	m := resptest.NewStore()
	resptest.Exchange(t, resptest.Dial(t, m, nil), "multi; set {t}a x; incr {t}a; incr {t}b; get {t}a; exec",
		"+OK +QUEUED +QUEUED +QUEUED +QUEUED *4 +OK -ERR :1 x")
	if m.Count() != 1 {
		t.Errorf("%d requests", m.Count())
	}
}

func TestNoCommandRunsBeforeExec(t *testing.T) {
	for _, c := range allCommands(t) {
		switch c.args[0] {
		case "multi", "exec", "discard", "reset", "quit":
			continue
		}
		m, queue := resptest.NewStore(), resptest.Commands("multi")+redistest.Encode(c.args...)
		if got := converse(t, m, byteByByte(queue+resptest.Commands("discard; ping"))); !strings.HasSuffix(got, "+OK\r\n+PONG\r\n") || m.Count() > 0 {
			t.Errorf("%q: %q, and %d requests", c.args, got, m.Count())
		}
		if err := redistest.WellFormed(strings.NewReader(converse(t, m, byteByByte(queue+resptest.Commands("exec"))))); err != nil {
			t.Errorf("%q: %v", c.args, err)
		}
	}
}

func TestACommandThatCannotBeQueuedDiscardsTheTransaction(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	resptest.Exchange(t, c, "multi; set a 1; client reply on; exec; dbsize", "+OK +QUEUED -ERR -EXECABORT :0")
}

func TestSplitMultiRunsOneTransactionForEachTag(t *testing.T) {
	c := resptest.Dial(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
		if string(write.TxnKey(r.GetTxn())) == "down" {
			return resptest.Refuse(kvpb.Reason_REASON_NO_QUORUM, "")
		}
		return nil
	}), func(c *resp.Config) { c.SplitMulti, c.Pipelines = true, resp.PipelinesConcurrent })
	resptest.Exchange(t, c, "multi; mset a 1 b 5; incr down; incr b; exec; get b", "+OK +QUEUED +QUEUED +QUEUED *3 +OK -CLUSTERDOWN :6 6")
	resptest.Exchange(t, c, "watch a; multi; incr b; incr down; exec", "+OK +OK +QUEUED +QUEUED *2 :7 :1") // never split
}

func TestExecFailsAfterAFailedWatch(t *testing.T) {
	c := resptest.Dial(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
		if r.GetGet() != nil {
			return resptest.Refuse(kvpb.Reason_REASON_BUSY, "")
		}
		return nil
	}), nil)
	resptest.Exchange(t, c, "watch a; multi; incr a; exec; multi; incr a; exec", "-TRYAGAIN +OK +QUEUED *-1 +OK +QUEUED *1 :1")
}

func TestATransactionMayHaveThousandsOfCommandsOnFewKeys(t *testing.T) {
	got := converse(t, resptest.NewStore(), strings.NewReader(resptest.Commands("multi; "+strings.Repeat("incr a; ", 3000)+"exec; get a")))
	if !strings.HasSuffix(got, ":3000\r\n$4\r\n3000\r\n") {
		t.Error(got[len(got)-200:])
	}
}

func TestAQueuedTransactionIsBoundedAndReleased(t *testing.T) {
	s, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) { c.MaxHeldBytes = 4 * resp.MaxCommandBytes })
	value := strings.Repeat("v", 1<<20)
	for _, end := range []string{"exec", "discard", "reset", "quit"} {
		c := redistest.Dial(t, addr)
		if resptest.Exchange(t, c, "multi; set a "+value, "+OK +QUEUED"); s.Held() == 0 {
			t.Error("a queued value is not charged")
		}
		c.Do(end)
		waittest.Until(t, "memory is released after "+end, func() bool { return s.Held() == 0 })
	}
	resptest.Exchange(t, redistest.Dial(t, addr), "multi; "+strings.Repeat("set b "+value+"; ", 17)+"exec; exists b",
		"+OK "+strings.Repeat("+QUEUED ", 15)+"-ERR +QUEUED -EXECABORT :0")
	if s.Held() != 0 {
		t.Errorf("%d bytes are held", s.Held())
	}
}

func TestPipelinedTransactionsAndScriptsKeepTheOrderOfEachKey(t *testing.T) {
	forms := []string{
		"incr K", "get K", "multi; incr {t}a; incr K; exec", "eval " + resptest.Increment + " 1 K", "eval " + resptest.Increment + " 1 K", "set K 7 ifne 8",
		"eval return(redis.call('incr','K')) 0", "eval return(redis.call('incr','K')) 1 {t}c", "multi; get K; eval " + resptest.Increment + " 1 K; exec",
		"mset K 1 d 2", "mget d K", "del d K", "msetnx d 3 K 4", "multi; incr d; incr K; exec", "copy K d replace", "eval " + resptest.Increment + " 2 K d",
	}
	r := rand.New(rand.NewPCG(1, 1))
	var input string
	for range 400 {
		key := []string{"{t}a", "{t}b", "c"}[r.IntN(3)]
		input += resptest.Commands(strings.NewReplacer("KEYS", "KEYS", "K", key).Replace(forms[r.IntN(len(forms))]))
	}
	shuffled := resptest.Intercept(resptest.NewStore(), func(*kvpb.Request) *kvpb.Response {
		time.Sleep(rand.N(200 * time.Microsecond)) // lets concurrent requests overtake each other
		return nil
	})
	if converse(t, shuffled, strings.NewReader(input)) != converse(t, resptest.NewStore(), byteByByte(input)) {
		t.Error("safety violation: a pipeline has other replies than its commands one by one")
	}
}

func TestConditionsOnValues(t *testing.T) {
	for _, form := range []string{"", "eval return(redis.pcall(unpack(ARGV))) 0 "} {
		c := resptest.Dial(t, resptest.NewStore(), nil)
		for _, s := range [][2]string{
			{"set a 1 ifeq 0; set a 1 ifne 0; set a 2 ifeq 0 get; set a 2 IFEQ 1; get a", "$-1 +OK 1 +OK 2"},
			{"set a 3 ifne 2; set a 3 ifne 2 get; set a 3 ifne 1 get; get a", "$-1 2 2 3"},
			{"set a 1 ifeq; set a 1 xx ifeq 3; set a 1 ifeq 3 xx; set a 1 ifeq 3 ifne 2; delex a ifeq; delex a if 3", "-ERR -ERR -ERR -ERR -ERR -ERR"},
			{"delifeq a 2; delex a ifeq 2; delex a ifne 3; delifeq a 3; delifeq a 3; delex a ifne 3", ":0 :0 :0 :1 :0 :0"},
			{"incr a; delex a ifeq 1; incr a; delex a ifne 2; incr a; delex a; exists a", ":1 :1 :1 :1 :1 :1 :0"},
		} {
			resptest.Exchange(t, c, form+strings.ReplaceAll(s[0], "; ", "; "+form), s[1])
		}
	}
}

func TestSlowLogKeepsCommandAndKeyButNoValue(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := resptest.Dial(t, resptest.Intercept(resptest.NewStore(), func(*kvpb.Request) *kvpb.Response {
			time.Sleep(11 * time.Millisecond) // a slow shard
			return nil
		}), resptest.Concurrent)
		resptest.Exchange(t, c, "ping; get a; set a secret; slowlog len", "+PONG $-1 +OK :2")
		if got := c.Do("slowlog", "get", "1"); !strings.HasPrefix(got, "*1\r\n*6\r\n:1\r\n") || !strings.Contains(got, redistest.Encode("SET", "a")) {
			t.Errorf("%q", got)
		}
		resptest.Exchange(t, c, "slowlog reset; slowlog get", "+OK *0")
	})
}
