package store

import (
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
)

func leaseExpire(condition *kvpb.Condition, timeoutMs uint32) *Request {
	expiry := &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 10_000}, Lease: true}
	expire := &kvpb.ExpireRequest{Key: []byte("lock"), Expiry: expiry, Condition: condition}
	return &Request{Call: &kvpb.Request{TimeoutMs: timeoutMs, Call: &kvpb.Request_Expire{Expire: expire}}}
}

func TestOnlyAnOwnersRenewalPassesOtherRequests(t *testing.T) {
	for name, c := range map[string]struct {
		condition *kvpb.Condition
		want      bool
	}{
		"a value":   {&kvpb.Condition{Is: &kvpb.Condition_Value{Value: []byte("owner")}}, true},
		"a version": {&kvpb.Condition{Is: &kvpb.Condition_Version{Version: 7}}, true},
		"any key":   {&kvpb.Condition{Is: &kvpb.Condition_Present{Present: true}}, false},
		"nothing":   {nil, false},
	} {
		if got := leaseExpire(c.condition, 0).renewsLease(); got != c.want {
			t.Errorf("an Expire that expects %s counts as a renewal: %v", name, got)
		}
	}
}

func TestAShortTimeoutInterruptsNoLease(t *testing.T) {
	for _, c := range []struct {
		reason    kvpb.Reason
		timeoutMs uint32
		want      bool
	}{
		{kvpb.Reason_REASON_DEADLINE, 1, false},
		{kvpb.Reason_REASON_DEADLINE, 1000, true},
		{kvpb.Reason_REASON_BUSY, 1, true},
		{kvpb.Reason_REASON_NOT_LEADER, 1000, false},
	} {
		if got := leaseExpire(nil, c.timeoutMs).showsOverload(&kvpb.ErrorDetail{Reason: c.reason}); got != c.want {
			t.Errorf("%v with a timeout of %d ms shows an overload: %v", c.reason, c.timeoutMs, got)
		}
	}
}
