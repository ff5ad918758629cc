package transport_test

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/transport"
)

// restart ends the life of a node and begins another one at its address.
func restart(t *testing.T, n *node, changes ...configure) *node {
	t.Helper()
	n.stop()
	return newNodeAt(t, n.id, n.address, changes...).serve()
}

func TestAPeerRestartsWithAHigherBoot(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1), start(t, 2, boot(1, 10))
		one.knows(two)
		one.welcomed(t, two)

		two = restart(t, two, boot(2, 20))
		one.host.until(t, "the second welcome", func() bool { return one.host.welcomes[2] == 2 })
		if one.host.unreachable[2] == 0 {
			t.Error("the host was not told that the stream broke")
		}
		if life, _ := one.Handshaken(2); life != (transport.Life{Boot: 2, Nonce: 20}) {
			t.Errorf("store 2 welcomed in %v", life)
		}
		one.Send(2, beats(1, 2, 1))
		two.host.messages(t, 1)
		if n := one.metric(t, "sessions_total"); n != 2 {
			t.Errorf("%v sessions counted", n)
		}
	})
}

// Once a later boot is known, the earlier one is refused as sender and as receiver.
func TestAStaleBootIsRefused(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1), start(t, 2, boot(2, 20))
		two.knows(one)
		two.welcomed(t, one)

		two = restart(t, two, boot(1, 10))
		two.knows(one)
		two.host.until(t, "the refusal", func() bool { return two.host.replies[1] != nil })
		one.knows(two)
		one.host.until(t, "a failed attempt", func() bool { return one.host.unreachable[2] > 0 })
		if _, ok := one.Handshaken(2); ok {
			t.Fatal("store 1 speaks to an outlived store 2")
		}
	})
}

// Messages for a store that is down are not queued for its next boot.
func TestMessagesForAnAbsentStoreAreDropped(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1, func(c *transport.Config) { c.ReconnectMin, c.ReconnectMax = 1<<40, 1<<40 }), start(t, 2)
		one.knows(two)
		one.welcomed(t, two)
		connected := one.Peers()[0]
		time.Sleep(time.Second) // of virtual time, so that the loss has a later time

		two.stop()
		one.host.until(t, "the loss", func() bool { return one.host.unreachable[2] > 0 })
		if dropped := one.Send(2, beats(1, 2, 4)); dropped != 4 {
			t.Fatalf("dropped %d of 4", dropped)
		}
		peer := one.Peers()[0]
		if peer.Connected || peer.Trouble == nil || !peer.Since.After(connected.Since) {
			t.Fatalf("store 2 is seen as %+v", peer)
		}
		if n := one.metric(t, "connected_stores"); n != 0 {
			t.Fatalf("%v stores connected", n)
		}
		if life, ok := one.Handshaken(2); !ok || life.Boot != 1 {
			t.Fatal("the welcome was forgotten with the stream")
		}
	})
}

func TestOnlyARefusedConnectionRaisesSuspicion(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1), start(t, 2)
		one.knows(two)
		one.welcomed(t, two)

		two.Close() // it still listens
		one.host.until(t, "failed attempts without suspicion", func() bool { return one.host.unreachable[2] > 2 && one.host.suspected == 0 })
		two.stop()
		one.host.until(t, "the suspicion", func() bool { return one.host.suspected == 2 })
	})
}

func TestStoreChangesItsAddress(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, old := start(t, 1), start(t, 2, boot(1, 10))
		one.knows(old)
		one.welcomed(t, old)

		moved := start(t, 2, boot(2, 20))
		one.knows(moved)
		one.host.until(t, "the welcome at the new address", func() bool { return one.host.welcomes[2] == 2 })
		one.Send(2, beats(1, 2, 3))
		moved.host.messages(t, 3)
		if n := len(old.host.frames); n > 0 {
			t.Fatalf("%d frames went to the old address", n)
		}

		// Saying the same again changes nothing.
		one.knows(moved)
		if n := one.metric(t, "sessions_total"); n != 2 {
			t.Fatalf("%v sessions after the move", n)
		}
	})
}

func TestAStoreLeaves(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two, three := start(t, 1), start(t, 2), start(t, 3)
		one.knows(two, three)
		one.welcomed(t, two)
		one.welcomed(t, three)

		one.knows(two)
		if dropped := one.Send(3, beats(1, 3, 1)); dropped != 1 {
			t.Fatal("a store that left is still sent to")
		}
		one.Send(2, beats(1, 2, 1))
		two.host.messages(t, 1)
	})
}

// A second stream of a store takes the place of the first, which then delivers
// nothing more: frames of two streams would be out of order.
func TestTheNewestStreamWins(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two := start(t, 2)
		first := talk(t, two, hello(1, 2))
		if _, err := first.Recv(); err != nil {
			t.Fatal(err)
		}
		second := talk(t, two, hello(1, 2))
		if _, err := second.Recv(); err != nil {
			t.Fatal(err)
		}
		if _, err := first.Recv(); err == nil {
			t.Fatal("the first stream goes on")
		}
		third := talk(t, two, hello(1, 2))
		if _, err := third.Recv(); err != nil {
			t.Fatal(err)
		}
		if _, err := second.Recv(); err == nil {
			t.Fatal("the second stream goes on")
		}
	})
}

// The second stream is read only after the first has delivered its messages, so the host is
// never called concurrently for one store.
func TestStreamsOfOneStoreDeliverSerially(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two := newNode(t, 2)
		two.host.gate = make(chan struct{})
		two.serve()
		first := talk(t, two, hello(1, 2))
		sendBeat(t, first, 1)
		two.host.until(t, "the delivery begins", func() bool { return two.host.inside == 1 })

		second := talk(t, two, hello(1, 2))
		sendBeat(t, second, 2)
		welcome := make(chan error, 1)
		go func() {
			_, err := second.Recv()
			welcome <- err
		}()
		for {
			if _, err := first.Recv(); err != nil {
				break // the second one has taken over
			}
		}
		select {
		case err := <-welcome:
			t.Fatalf("the second stream goes on (%v) while the first one delivers", err)
		case <-time.After(50 * time.Millisecond): // of virtual time
		}

		close(two.host.gate)
		if err := <-welcome; err != nil {
			t.Fatal(err)
		}
		for i, got := range two.host.messages(t, 2) {
			if got.Message.Commit != uint64(i+1) {
				t.Fatalf("message %d came as number %d", got.Message.Commit, i+1)
			}
		}
	})
}

// Each pair of stores uses one stream per direction.
func TestThreeStoresExchangeMessages(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		nodes := []*node{start(t, 1), start(t, 2), start(t, 3)}
		for _, n := range nodes {
			n.knows(nodes...)
		}
		for _, from := range nodes {
			for _, to := range nodes {
				if from != to {
					from.welcomed(t, to)
					from.Send(to.id, beats(from.id, to.id, 10))
				}
			}
		}
		for _, n := range nodes {
			heard := map[ident.StoreID]int{}
			n.host.messages(t, 20)
			for i, from := range n.host.from {
				heard[from] += len(n.host.frames[i])
			}
			if len(heard) != 2 {
				t.Errorf("store %d heard %v", n.id, heard)
			}
		}
	})
}

// The host is not called after Close returns.
func TestCloseWaitsForTheHost(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two := newNode(t, 2)
		two.host.gate = make(chan struct{})
		two.serve()
		stream := talk(t, two, hello(1, 2))
		sendBeat(t, stream, 1)
		two.host.until(t, "the delivery begins", func() bool { return two.host.inside == 1 })

		inside := make(chan int)
		go func() {
			two.Close()
			two.host.mu.Lock()
			defer two.host.mu.Unlock()
			inside <- two.host.inside
		}()
		for {
			if _, err := stream.Recv(); err != nil {
				break // the transport is closing
			}
		}
		close(two.host.gate)
		if n := <-inside; n != 0 {
			t.Fatal("Close returned during a delivery")
		}
	})
}

// A closed transport is silent, and closing it again does nothing.
func TestClose(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1), start(t, 2)
		one.knows(two)
		two.knows(one)
		one.welcomed(t, two)
		two.welcomed(t, one)

		two.Close()
		two.Close()
		two.knows(one)
		if dropped := two.Send(1, beats(2, 1, 1)); dropped != 1 {
			t.Error("a closed transport takes messages")
		}
		// The other one's stream ends, and no new one begins.
		one.host.until(t, "failed attempts", func() bool { return one.host.unreachable[2] > 2 })
		if one.host.welcomes[2] != 1 {
			t.Error("a closed transport welcomes")
		}
	})
}

func TestAStoreThatConnectsIsDialledAtOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, gone := start(t, 1, func(c *transport.Config) { c.ReconnectMin, c.ReconnectMax = 1<<40, 1<<40 }), start(t, 2)
		gone.stop()
		one.knows(gone)
		one.host.until(t, "the failed attempt", func() bool { return one.host.unreachable[2] > 0 })

		two := newNodeAt(t, 2, gone.address).serve()
		two.knows(one)
		one.welcomed(t, two)
		two.welcomed(t, one)
		two.Send(1, beats(2, 1, 1))
		one.host.messages(t, 1)
		if peer := one.Peers()[0]; !peer.Connected || peer.FramesReceived != 1 {
			t.Errorf("store 2 is seen as %+v", peer)
		}
	})
}
