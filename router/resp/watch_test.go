package resp_test

import (
	"testing"

	"github.com/miruvor/miruvor/internal/redistest"
)

func TestExecFailsIfAMissingKeyWasSeenAndIsGoneAgain(t *testing.T) {
	_, addr := serve(t, newModel(), nil)
	c, other := redistest.Dial(t, addr), redistest.Dial(t, addr)
	for look, seen := range map[string]string{"strlen a": ":1", "exists b a": ":1", "setnx a 2": ":0", "incr a": ":8"} {
		exchange(t, c, "watch a", "+OK")
		exchange(t, other, "set a 7", "+OK")
		exchange(t, c, look, seen)
		exchange(t, other, "del a", ":1")
		exchange(t, c, "multi; set a 9; exec; del a", "+OK +QUEUED *-1 :0")
	}
	exchange(t, c, "watch a; set a 1; del a; multi; exec", "+OK +OK :1 +OK *-1")
	exchange(t, c, "set a 1; del a; watch a; exists a; del a; incr b; multi; incr a; exec", "+OK :1 +OK :0 :0 :1 +OK +QUEUED *1 :1")
}
