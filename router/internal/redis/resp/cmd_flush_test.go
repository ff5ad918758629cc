package resp_test

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// withoutRanges is a store whose scans and range deletions fail.
type withoutRanges struct{ *resptest.Store }

func (withoutRanges) Scan(context.Context, *kvpb.ScanRequest, func(*kvpb.Record) bool) error {
	return kvpb.Errorf(kvpb.Reason_REASON_BUSY, "too many scans")
}

func (withoutRanges) Flush(context.Context, []keyspace.Range) *kvpb.ErrorDetail {
	return kvpb.Detail(kvpb.Reason_REASON_DEADLINE_PASSED, "no answer")
}

func TestATransactionWhoseScanFailsWritesNothing(t *testing.T) {
	for commands, want := range map[string]string{
		"multi; set a 1; flushdb; set b 1; exec":               "+OK +QUEUED +QUEUED +QUEUED -TRYAGAIN",
		"eval redis.call('set','a',1)redis.call('dbsize') 0":   "-TRYAGAIN",
		"eval redis.pcall('flushdb')redis.call('set','a',1) 0": "-TRYAGAIN",
	} {
		m := resptest.NewStore()
		resptest.Exchange(t, resptest.Dial(t, withoutRanges{m}, resptest.InShop), commands, want)
		if got := m.Keys(); len(got) > 0 {
			t.Errorf("%s writes %q", commands, got)
		}
	}
}

func TestARefusedFlushFailsItsTransaction(t *testing.T) {
	m := resptest.NewStore()
	c := resptest.Dial(t, m, func(c *resp.Config) { c.AllowFlush = false })
	resptest.Exchange(t, c, "set old 1; multi; set a 1; flushdb; set b 1; exec", "+OK +OK +QUEUED +QUEUED +QUEUED -EXECABORT")
	if got := m.Keys(); !slices.Equal(got, []string{"old"}) {
		t.Errorf("the keys are %q", got)
	}
	resptest.Exchange(t, c, "multi; select 1; flushdb; exec", "+OK +QUEUED +QUEUED *2 +OK +OK")
}

func TestAFlushInAScriptDeletesAllKeysOrNone(t *testing.T) {
	const keys = optimistic.MaxKeys + 2
	m := resptest.NewStore()
	c := resptest.Dial(t, m, resptest.InShop)
	if got := c.Do("eval", "for i = 1, ARGV[1] do redis.call('set', i, '') end return 1", "0", strconv.Itoa(keys)); !strings.HasPrefix(got, ":1") {
		t.Fatal(got)
	}
	const refusal = "more than 16384 keys; nothing was written: send it outside"
	if got := c.Do("eval", "return redis.call('flushdb')", "0"); !strings.Contains(got, refusal) || len(m.Keys()) != keys {
		t.Errorf("%s, and %d keys are left", got, len(m.Keys()))
	}
}

// The flush could still commit, and delete an acknowledged write.
func TestNoOrderedCommandFollowsAFlushInDoubt(t *testing.T) {
	m := resptest.NewStore()
	c := resptest.Dial(t, withoutRanges{m}, resptest.InShop)
	c.Send(resptest.Commands("flushdb; set a 1"))
	if got := resptest.Brief(c.Answer()); got != "-UNKNOWN" {
		t.Errorf("the flush gets %s", got)
	}
	expectClosed(t, c)
	if got := m.Keys(); len(got) > 0 {
		t.Errorf("the keys are %q", got)
	}
}

func TestAScriptListsTheKeysThatItsUserMayRead(t *testing.T) {
	s := serveTenants(t, true)
	resptest.Run(s.dial("shop"), "mset own:a 1 other 1")
	resptest.Exchange(t, s.dial("clerk"), "eval return(redis.call('keys','*')) 0", "*1 own:a")
}
