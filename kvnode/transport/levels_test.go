package transport_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/peerpb"
)

func olderRelease(c *transport.Config) { c.Newest = level.First }

func TestStoresLearnEachOthersNewestLevel(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		old, upgraded := start(t, 1, olderRelease), start(t, 2)
		if l := old.PeerLevel(2); l != 0 {
			t.Errorf("level %d before the handshake", l)
		}
		old.knows(upgraded)
		upgraded.knows(old)
		old.welcomed(t, upgraded)
		upgraded.welcomed(t, old)
		if a, b := upgraded.PeerLevel(1), old.PeerLevel(2); a != level.First || b != level.Newest {
			t.Errorf("levels %d and %d", a, b)
		}
	})
}

func TestAStoreThatIsTooOldIsRefusedInBothDirections(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		old := start(t, 1, olderRelease)
		raised := start(t, 2, func(c *transport.Config) { c.ClusterLevel = func() level.Level { return level.Newest } })
		old.knows(raised)
		raised.knows(old)

		old.host.until(t, "the hello is refused", func() bool {
			refused, ok := errors.AsType[*transport.Refused](old.host.replies[2])
			return ok && refused.Reason == peerpb.Refusal_REFUSAL_TOO_OLD
		})
		var refusal error
		raised.host.until(t, "the welcome is refused", func() bool {
			refusal = raised.host.replies[1]
			trouble := raised.Peers()[0].Trouble
			return raised.host.unreachable[1] > 0 && trouble != nil && strings.Contains(trouble.Error(), "store 1 is too old")
		})
		if refusal != nil {
			t.Errorf("the newer store would stop because of its own refusal: %v", refusal)
		}
	})
}
