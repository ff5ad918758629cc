package transport_test

import (
	"testing"

	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// descendant introduces a boot of store 1 that descends from boot 1.
func descendant(boot, nonce uint64, uncontested bool) *peerpb.Hello {
	h := hello(1, 2)
	h.Boot, h.Nonce, h.Uncontested, h.Ancestors = boot, nonce, uncontested, []*metapb.BootMark{{Boot: 1, Nonce: 1, Sequence: 50}}
	return h
}

func wantAnswer(t *testing.T, witness *node, h *peerpb.Hello, want string) {
	t.Helper()
	_, err := talk(t, witness, h).Recv()
	got := "accepted"
	if err != nil {
		got = "refused"
	}
	for _, detail := range status.Convert(err).Details() {
		if detail.(*peerpb.Refused).OldCopy.GetProvisional() {
			got = "provisional"
		}
	}
	if got != want {
		t.Errorf("%v is %s, want %s: %v", h, got, want, err)
	}
}

func TestAWitnessGivesUpAPassiveBootForAnUncontestedOne(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two := start(t, 2, func(c *transport.Config) {
			c.Known = map[ident.StoreID]*metapb.BootMark{1: {Boot: 1, Nonce: 1, Sequence: 50}}
		})
		wantAnswer(t, two, descendant(5, 500, false), "accepted")

		older := descendant(3, 300, true)
		older.Ancestors[0].Sequence--
		wantAnswer(t, two, older, "refused")
		wantAnswer(t, two, descendant(3, 300, false), "provisional")
		wantAnswer(t, two, descendant(3, 300, true), "accepted")
	})
}

func TestAWitnessNeverGivesUpABootThatHasActed(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		ofFollower := heartbeat(1, 2, 1)
		ofFollower.Nonce, ofFollower.Synced = 200, 70
		for _, sign := range []transport.Envelope{appending(1, 2, 1, 1), ofFollower} {
			one, two := start(t, 1, boot(2, 200)), start(t, 2)
			one.knows(two)
			one.welcomed(t, two)
			one.Send(2, []transport.Envelope{sign})
			two.host.messages(t, 1)
			wantAnswer(t, two, descendant(3, 300, true), "refused")
		}
	})
}
