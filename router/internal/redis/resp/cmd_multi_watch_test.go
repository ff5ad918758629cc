package resp_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/shard/command"
)

func TestExecFailsIfAMissingKeyWasSeenAndIsGoneAgain(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	c, other := redistest.Dial(t, addr), redistest.Dial(t, addr)
	for look, seen := range map[string]string{
		"strlen a": ":1", "exists b a": ":1", "setnx a 2": ":0", "incr a": ":8", "incrby a 9223372036854775807": "-ERR",
		"eval return(redis.call('get','a')) 0": "7", "copy a {a}b": ":1", "delex a ifne 7": ":0", "set a 8 ifne 1": "+OK",
		"msetnx {a}c 1 a 1": ":0", "msetnx c 1 a 1": ":0", "mset c 1 a 1": "+OK", "mget none a": "*2 $-1 7", "keys a": "*1 a", "scan 0 match a": "*2 0 *1 a",
	} {
		t.Run(look, func(t *testing.T) {
			resptest.Exchange(t, c, "watch a", "+OK")
			resptest.Exchange(t, other, "set a 7", "+OK")
			resptest.Exchange(t, c, look, seen)
			resptest.Exchange(t, other, "del a", ":1")
			resptest.Exchange(t, c, "multi; set a 9; exec; del a", "+OK +QUEUED *-1 :0")
		})
	}
	resptest.Exchange(t, c, "watch a; eval return(redis.call('exists','a','{a}b')) 0; delex a ifne 7; msetnx a 1 {a}b 1; multi; exec", "+OK :1 :0 :0 +OK *0")
	resptest.Exchange(t, c, "watch a; set a 1; del a; multi; exec", "+OK +OK :1 +OK *-1")
	resptest.Exchange(t, c, "set a 1; del a; watch a; exists a; del a; incr b; multi; incr a; exec", "+OK :1 +OK :0 :0 :1 +OK +QUEUED *1 :1")
}

// Each of these transactions commits in another way.
var watchedTransactions = []string{
	"multi; exec", "multi; get b; exec", "multi; set {a}b 1; exec", "multi; set b 1; set c 1; exec", "multi; append b x; set c 1; exec",
	"multi; eval return(redis.call('incr','a')) 0; exec", "multi; eval return(1) 0; exec",
}

// execs runs a transaction, and reports whether it has committed.
func execs(c *redistest.Conn, transaction string) bool {
	var last string
	for line := range strings.SplitSeq(transaction, "; ") {
		last = c.Do(strings.Fields(line)...)
	}
	return last != "*-1\r\n" && last[0] == '*'
}

func TestExecFailsIfAnotherClientHasCreatedAndRemovedAMissingKey(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) { c.AllowFlush = true })
	c, other := redistest.Dial(t, addr), redistest.Dial(t, addr)
	for _, meanwhile := range []string{
		"set a 1; del a", "set a 1; flushdb", "set a 1; pexpireat a 1", "rpush a x; lpop a", "set {a}c 1; rename {a}c a; rename a {a}c",
		"multi; set a 1; del a; exec", "eval redis.call('set','a',1)redis.call('del','a') 0", "eval redis.call('sadd','a',1)redis.call('del','a') 0",
		"eval redis.call('sadd','a',1)redis.call('srem','a',1) 0",
	} {
		for _, transaction := range watchedTransactions {
			resptest.Exchange(t, c, "watch a", "+OK")
			execs(other, meanwhile)
			if execs(c, transaction) {
				t.Errorf("safety violation: %q commits after %q", transaction, meanwhile)
			}
			c.Do("del", "a")
		}
	}
}

func TestExecCommitsOnAMissingKeyHoweverBusyItsShardIs(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	c, other := redistest.Dial(t, addr), redistest.Dial(t, addr)
	keys := resptest.Numbered("k", 4000)
	for _, transaction := range watchedTransactions {
		resptest.Exchange(t, c, "watch a", "+OK")
		execs(other, "mset "+keys+"; del "+keys+"; del a; lpop a; set a 1 xx; watch a; unwatch")
		if !execs(c, transaction) {
			t.Errorf("%q fails", transaction)
		}
		c.Do("del", "a")
	}
}

func TestAConnectionWatchesALimitedNumberOfMissingKeys(t *testing.T) {
	c, most := resptest.Dial(t, resptest.NewStore(), nil), "watch "+resptest.Numbered("k", command.MaxAbsences)
	for range 3 {
		resptest.Exchange(t, c, most+"; multi; set a 1; exec", "+OK +OK +QUEUED *1 +OK")
	}
	resptest.Exchange(t, c, most+"; watch a; watch b; multi; exec", "+OK +OK -ERR +OK *-1")
}

func TestACommitInPiecesChecksAMissingKey(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	c, other := redistest.Dial(t, addr), redistest.Dial(t, addr)
	large := fmt.Sprintf("multi; mset {a}b %s {a}c %[1]s {a}d %[1]s; exec; dbsize", strings.Repeat("v", 3<<20))
	resptest.Exchange(t, c, "watch a", "+OK")
	resptest.Exchange(t, other, "set a 1; del a", "+OK :1")
	resptest.Exchange(t, c, large, "+OK +QUEUED *-1 :0")
	resptest.Exchange(t, c, "watch a; "+large, "+OK +OK +QUEUED *1 +OK :3")
}

func TestAScriptInExecFailsAtAChangedKeyBesideAMissingOne(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	for range 10 { // the order of the comparisons is random
		resptest.Exchange(t, c, "watch a b; incrby a 0; multi; eval return(1) 0; exec", "+OK :0 +OK +QUEUED *-1")
	}
}
