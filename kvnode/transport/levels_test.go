package transport_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/peerpb"
)

func supports(l level.Level) configure { return func(c *transport.Config) { c.Newest = l } }

func inClusterAt(l level.Level) configure {
	return func(c *transport.Config) { c.ClusterLevel = func() level.Level { return l } }
}

func TestStoresLearnEachOthersNewestLevel(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		old, upgraded := start(t, 1, supports(level.Oldest)), start(t, 2)
		if l := old.PeerLevel(2); l != 0 {
			t.Errorf("level %d before the handshake", l)
		}
		old.knows(upgraded)
		upgraded.knows(old)
		old.welcomed(t, upgraded)
		upgraded.welcomed(t, old)
		if a, b := upgraded.PeerLevel(1), old.PeerLevel(2); a != level.Oldest || b != level.Newest {
			t.Errorf("levels %d and %d", a, b)
		}
	})
}

func TestAStoreThatIsTooOldIsRefusedInBothDirections(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		old := start(t, 1, supports(level.Oldest-1), inClusterAt(level.First))
		raised := start(t, 2, func(c *transport.Config) {
			c.Exit = func(err error) { t.Errorf("the newer store exits: %v", err) }
		})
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

// L20.
func TestBelowTheFloorTheNewStoreExitsAndRefusesNobody(t *testing.T) {
	for name, meet := range map[string]func(t *testing.T, old, upgraded *node){
		"it calls": func(_ *testing.T, old, upgraded *node) { upgraded.knows(old) },
		"it is called": func(t *testing.T, old, upgraded *node) {
			old.knows(upgraded)
			old.host.until(t, "the call fails", func() bool { return old.host.unreachable[2] > 0 })
			if trouble := old.Peers()[0].Trouble; status.Code(trouble) != codes.Unavailable || len(status.Convert(trouble).Details()) > 0 {
				t.Errorf("the old store gets %v", trouble)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				var exit atomic.Pointer[error]
				old := start(t, 1, supports(level.Oldest-1), inClusterAt(level.First))
				upgraded := start(t, 2, inClusterAt(level.Oldest-1), func(c *transport.Config) { c.Exit = func(err error) { exit.Store(&err) } })
				meet(t, old, upgraded)
				waittest.Until(t, "the new store exits", func() bool { return exit.Load() != nil })
				if err := *exit.Load(); !errors.Is(err, level.ErrBelowFloor) || !strings.HasPrefix(err.Error(), "store 1 supports only") {
					t.Errorf("it exits with %v", err)
				}
				if _, accepted := upgraded.Handshaken(1); accepted || len(upgraded.Witnessed()) > 0 {
					t.Error("the new store has accepted the old one")
				}
			})
		})
	}
}
