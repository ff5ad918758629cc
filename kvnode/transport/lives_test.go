package transport_test

import (
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/peerpb"
)

func TestAStoreThatLacksWhatItsHeartbeatsReportedIsRefused(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two := start(t, 2)
		first := talk(t, two, hello(1, 2))
		beat := heartbeat(1, 2, 1)
		message := beat.Message.Marshal()
		reported := &peerpb.Envelope{From: uint64(beat.From), To: uint64(beat.To), Message: message, Nonce: 1, SyncedSequence: 100}
		if err := first.Send(&peerpb.Frame{Envelopes: []*peerpb.Envelope{reported}}); err != nil {
			t.Fatal(err)
		}
		if err := first.CloseSend(); err != nil {
			t.Fatal(err)
		}
		two.host.until(t, "the record of the sync", func() bool { return two.host.rememberedSequence == 100 })

		reverted := hello(1, 2)
		reverted.SyncedSequence = 99
		_, err := talk(t, two, reverted).Recv()
		wantRefusal(t, err, peerpb.Refusal_REFUSAL_STALE_BOOT)

		restarted := hello(1, 2)
		restarted.Boot = 2
		restarted.Ancestors = []*metapb.BootMark{{Boot: 1, Nonce: 1, Sequence: 99}}
		_, err = talk(t, two, restarted).Recv()
		wantRefusal(t, err, peerpb.Refusal_REFUSAL_STALE_BOOT)

		restarted.Ancestors[0].Sequence = 100
		if _, err := talk(t, two, restarted).Recv(); err != nil {
			t.Errorf("the current directory is refused: %v", err)
		}
	})
}

func TestACloneDoesNotDisplaceItsOriginal(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1), start(t, 2)
		two.knows(one)
		life := two.welcomed(t, one)
		clone := hello(1, 2)
		clone.Boot = uint64(life.Boot) + 1
		clone.Addr = one.address
		_, err := talk(t, two, clone).Recv()
		wantRefusal(t, err, peerpb.Refusal_REFUSAL_WRONG_STORE)

		one.stop()
		two.host.until(t, "the end of the stream", func() bool { return two.host.unreachable[1] > 0 })
		clone.Addr = "elsewhere:7610"
		_, err = talk(t, two, clone).Recv()
		wantRefusal(t, err, peerpb.Refusal_REFUSAL_WRONG_STORE)

		clone.Addr = one.address
		if _, err := talk(t, two, clone).Recv(); err != nil {
			t.Errorf("a restart at the listed address is refused: %v", err)
		}
	})
}
