package resp_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func TestTransactionsThatBecomeJobsMatchRedis(t *testing.T) {
	m := resptest.NewStore()
	m.Locked.Store(true)
	s, addr := resptest.Serve(t, m, nil)
	theirs, ours := redistest.Dial(t, redistest.Redis70(t)), redistest.Dial(t, addr)
	redistest.Run(t, theirs, ours, redistest.Sequence(1, 1000))
	if s.Commits() == 0 {
		t.Error("no command ran as a job")
	}
	redistest.Run(t, theirs, ours, redistest.TransactionsOverAnyKeys(1, 1500))
}

func TestWritesToTheKeysOfAQueueShareItsCommit(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var calls []string
		for i := range 10 {
			calls = append(calls, fmt.Sprintf("mset {t}a %d b %[1]d", i), "multi; incr {t}a; incr b; exec")
		}
		m := resptest.NewStore()
		got, commits := resptest.InOneRound(t, m, append(calls, "del {t}a none")...)
		if want := "[" + strings.Repeat("+OK *2 ", 10) + ":1]"; fmt.Sprint(got) != want || commits > 10 || string(m.Data.Get("b").Value) != "10" {
			t.Errorf("%v in %d commits, and b is %v", got, commits, m.Data.Get("b"))
		}
	})
}

func TestATransactionThatBecomesAJobReportsTTLsByTheTimeOfTheShard(t *testing.T) {
	m := resptest.NewStore()
	m.Skew = time.Hour
	m.Locked.Store(true)
	c := resptest.Dial(t, m, nil)
	resptest.Exchange(t, c, "set a 1 ex 100; multi", "+OK +OK")
	c.Do("ttl", "a")
	c.Do("incr", "b")
	var ttl int
	if got := c.Do("exec"); !strings.HasPrefix(got, "*2") {
		t.Error(got)
	} else if fmt.Sscanf(got, "*2\r\n:%d", &ttl); ttl < 1 || ttl > 100 {
		t.Errorf("%q", got)
	}
}

func TestATransactionThatIsTooLargeForAJobStaysAtomic(t *testing.T) {
	m := resptest.NewStore()
	m.Locked.Store(true)
	s, addr := resptest.Serve(t, m, nil)
	value := strings.Repeat("v", 4<<20-1000)
	if resptest.Exchange(t, redistest.Dial(t, addr), "mset a "+value+" b "+value, "+OK"); s.Oversized() != 0 || m.Data.Len() != 2 {
		t.Errorf("%d commands count as too large, and there are %d keys", s.Oversized(), m.Data.Len())
	}
}

// dialLockedOnce connects to a store at which a lock aborts transactions until a job has read a key.
func dialLockedOnce(t *testing.T, m *resptest.Store, before func(*kvpb.Request) *kvpb.Response) *redistest.Conn {
	m.Locked.Store(true)
	return resptest.Dial(t, resptest.Intercept(m, func(r *kvpb.Request) *kvpb.Response {
		if r.GetGet() != nil {
			m.Locked.Store(false)
		}
		return before(r)
	}), nil)
}

func TestPlainWritesDoNotDefeatATransactionThatBecameAJob(t *testing.T) {
	for commands, want := range map[string]string{
		"mget a b":                    "*2 5 $-1",
		"del a b":                     ":1",
		"multi; incr a; incr b; exec": "+OK +QUEUED +QUEUED *2 :6 :1",
	} {
		t.Run(commands, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				m := resptest.NewStore()
				var defeats atomic.Int64
				c := dialLockedOnce(t, m, func(r *kvpb.Request) *kvpb.Response {
					if len(resptest.TxnOf(r).GetCompare()) > 0 {
						defeats.Add(1)
						m.Data.Put("a", "5")
					}
					return nil
				})
				if resptest.Exchange(t, c, commands, want); defeats.Load() > 10 {
					t.Errorf("it ran %d times as a job", defeats.Load())
				}
			})
		})
	}
}

// A job reads the values that it deletes, and shares its commit with writes that a low disk refuses.
func TestATransactionDoesNotFailForLackOfRoomForItsJob(t *testing.T) {
	m := resptest.NewStore()
	m.Data.Put("a", "1")
	c := dialLockedOnce(t, m, func(r *kvpb.Request) *kvpb.Response {
		if r.GetGet() != nil {
			return resptest.Refuse(kvpb.Reason_REASON_BUSY, "")
		}
		return nil
	})
	resptest.Exchange(t, c, "del a b", ":1")
}
