package resp_test

import (
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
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
