package guard_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAnOutdatedPolicyAdmitsNoUserUntilItIsConfirmed(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		g, c := enforcing(policy("secret", nil))
		go g.LimitAge(t.Context(), time.Minute, slog.New(slog.DiscardHandler))
		after := func(d time.Duration, want kvpb.Reason) {
			t.Helper()
			time.Sleep(d) // virtual time
			if got := c.Authorize("get", get("r")).GetReason(); got != want {
				t.Errorf("at an age of %v: %v, want %v", g.Age(), got, want)
			}
		}
		after(time.Minute, allowed)
		after(2*time.Second, kvpb.Reason_REASON_NOT_READY)
		g.Enforce(nil)
		after(0, allowed)
		g.Enforce(&pdpb.AccessPolicy{})
		after(time.Hour, allowed) // an open cluster has nothing to revoke
	})
}
