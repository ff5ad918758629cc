package transport_test

import (
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/net/hop"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/peerpb"
)

func TestStoresLearnEachOthersBoots(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1, boot(3, 33)), start(t, 2, boot(5, 55))
		one.knows(two)

		if life := one.welcomed(t, two); life != (transport.Life{Boot: 5, Nonce: 55}) {
			t.Fatalf("store 2 welcomed in %v", life)
		}
		// The receiver remembered the sender before it answered, the sender the
		// receiver before it believed it.
		if life := two.host.remembered[1]; life != (transport.Life{Boot: 3, Nonce: 33}) {
			t.Fatalf("store 2 remembers store 1 in %v", life)
		}
		if life := one.host.remembered[2]; life != (transport.Life{Boot: 5, Nonce: 55}) {
			t.Fatalf("store 1 remembers store 2 in %v", life)
		}
		if _, ok := two.Handshaken(1); ok {
			t.Fatal("store 2 counts a welcome that it gave as one that it got")
		}
		if n := one.metric(t, "connected_stores"); n != 1 {
			t.Fatalf("%v stores connected", n)
		}
	})
}

// Each case is a store 1 that store 2 must not listen to.
func TestRefusals(t *testing.T) {
	seen := func(c *transport.Config) {
		c.Known = map[ident.StoreID]*metapb.BootMark{1: {Boot: 8, Nonce: 88}}
	}
	for name, test := range map[string]struct {
		sender configure
		reason peerpb.Refusal
		says   string
	}{
		"lower boot":      {boot(7, 77), peerpb.Refusal_REFUSAL_STALE_BOOT, "boot 8 has been seen"},
		"second nonce":    {boot(8, 77), peerpb.Refusal_REFUSAL_SECOND_NONCE, "copied"},
		"foreign cluster": {func(c *transport.Config) { c.Cluster = 0xc2; c.Life.Boot = 9 }, peerpb.Refusal_REFUSAL_WRONG_CLUSTER, "00000000000000c2"},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				one, two := start(t, 1, test.sender), start(t, 2, seen)
				one.knows(two)

				one.host.until(t, "the refusal", func() bool { return one.host.replies[2] != nil && one.host.unreachable[2] > 3 })
				refused, ok := errors.AsType[*transport.Refused](one.host.replies[2])
				if !ok || refused.Reason != test.reason || !strings.Contains(refused.Text, test.says) {
					t.Fatalf("the response was %v", one.host.replies[2])
				}
				if _, ok := one.Handshaken(2); ok {
					t.Fatal("a refusal counts as a welcome")
				}
				if trouble := one.Peers()[0].Trouble; trouble == nil || !strings.Contains(trouble.Error(), test.says) {
					t.Fatalf("the trouble is %v", trouble)
				}
				if len(two.host.remembered) > 0 {
					t.Fatalf("store 2 remembers whom it refused: %v", two.host.remembered)
				}
				// Both sides logged it once, though it happened several times.
				if n := one.log.count("level=WARN"); n != 1 {
					t.Errorf("the sender logged %d warnings", n)
				}
				if n := two.log.count("level=WARN"); n != 1 {
					t.Errorf("the receiver logged %d warnings", n)
				}
			})
		})
	}
}

// The address of store 3 leads to store 2: neither side goes on.
func TestAnotherStoreAtTheAddress(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1), start(t, 2)
		one.SetStores(map[ident.StoreID]string{3: two.address})

		one.host.until(t, "the refusal", func() bool { return one.host.replies[3] != nil })
		refused, ok := errors.AsType[*transport.Refused](one.host.replies[3])
		if !ok || refused.Reason != peerpb.Refusal_REFUSAL_WRONG_STORE {
			t.Fatalf("the response was %v", one.host.replies[3])
		}
	})
}

// A process started from a copy of store 1's directory connects to store 1 and is refused.
func TestTwoProcessesOfOneStore(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one := start(t, 1)
		conversation := talk(t, one, &peerpb.Hello{Format: 1, Cluster: uint64(cluster), Store: 1, Boot: 1, Nonce: 99, ToStore: 1})
		_, err := conversation.Recv()
		wantRefusal(t, err, peerpb.Refusal_REFUSAL_WRONG_STORE)
	})
}

func TestNewerFormatIsReportedAsNewer(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two := start(t, 2)
		conversation := talk(t, two, &peerpb.Hello{Format: 2, Cluster: uint64(cluster), Store: 1, Boot: 1, Nonce: 1, ToStore: 2})
		_, err := conversation.Recv()
		wantRefusal(t, err, peerpb.Refusal_REFUSAL_NEWER_FORMAT)
		if !strings.Contains(err.Error(), "upgrade store 2") {
			t.Fatalf("no remedy in %v", err)
		}
		if n := two.metric(t, "refused_total", "reason=REFUSAL_NEWER_FORMAT"); n != 1 {
			t.Fatalf("%v refusals counted", n)
		}
	})
}

func TestAHelloWithoutAValidIdentityIsRefused(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two := start(t, 2)
		for name, frame := range map[string]*peerpb.Frame{
			"no hello":       {},
			"no store":       {Hello: &peerpb.Hello{Format: 1, Cluster: uint64(cluster), Boot: 1, ToStore: 2, NewestLevel: uint32(level.Newest)}},
			"no boot":        {Hello: &peerpb.Hello{Format: 1, Cluster: uint64(cluster), Store: 1, ToStore: 2, NewestLevel: uint32(level.Newest)}},
			"envelopes, too": {Hello: hello(1, 2), Envelopes: []*peerpb.Envelope{{}}},
		} {
			conversation := open(t, two)
			if err := conversation.Send(frame); err != nil {
				t.Fatal(err)
			}
			if _, err := conversation.Recv(); status.Code(err) != codes.InvalidArgument {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// The dialing store validates its peer too, even if the peer accepts the stream.
func TestWelcomeFromAStaleBootIsRefused(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one := start(t, 1, func(c *transport.Config) {
			c.Known = map[ident.StoreID]*metapb.BootMark{2: {Boot: 4, Nonce: 4}}
		})
		two := start(t, 2, boot(3, 3))
		one.knows(two)

		one.host.until(t, "a failed attempt", func() bool { return one.host.unreachable[2] > 0 })
		if _, ok := one.Handshaken(2); ok {
			t.Fatal("the welcome of an outlived store counts")
		}
		refused, ok := errors.AsType[*transport.Refused](one.Peers()[0].Trouble)
		if !ok || refused.Reason != peerpb.Refusal_REFUSAL_STALE_BOOT {
			t.Fatalf("the trouble is %v", one.Peers()[0].Trouble)
		}
		if refusal := one.host.replies[2]; refusal != nil {
			t.Fatalf("the own no is told as the other's: %v", refusal)
		}
	})
}

// impostor accepts every handshake under a wrong store ID.
type impostor struct {
	peerpb.UnimplementedPeersServer
}

func (impostor) Deliver(stream grpc.BidiStreamingServer[peerpb.Frame, peerpb.Welcome]) error {
	if err := stream.Send(&peerpb.Welcome{Store: 3, Boot: 1, Nonce: 3}); err != nil {
		return err
	}
	<-stream.Context().Done()
	return nil
}

func TestWelcomeFromTheWrongStoreIsRefused(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1), newNode(t, 2)
		hops := hop.NewServer()
		peerpb.RegisterPeersServer(hops, impostor{})
		fake := grpc.NewServer(hops.WrapCredentials(insecure.NewCredentials()))
		go fake.Serve(two.listener)
		defer hops.Close()
		defer fake.Stop()
		one.knows(two)

		one.host.until(t, "a failed attempt", func() bool { return one.host.unreachable[2] > 0 })
		if trouble := one.Peers()[0].Trouble; !strings.Contains(trouble.Error(), "store 3 answers where store 2 should be") {
			t.Fatalf("the trouble is %v", trouble)
		}
	})
}

// A peer's boot must be persisted first, or a restart would lose it.
func TestAHandshakeFailsIfTheBootCannotBePersisted(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1), newNode(t, 2)
		two.host.forget = errors.New("disk full")
		two.serve()
		one.knows(two)

		one.host.until(t, "a failed attempt", func() bool { return one.host.unreachable[2] > 0 })
		if trouble := one.Peers()[0].Trouble; !strings.Contains(trouble.Error(), "disk full") {
			t.Fatalf("the trouble is %v", trouble)
		}
		two.host.change(func() { two.host.forget = nil })
		one.welcomed(t, two)
	})
}

func TestStreamWithoutAHelloTimesOut(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two := start(t, 2, func(c *transport.Config) { c.HandshakeTimeout = 1 })
		if _, err := open(t, two).Recv(); status.Code(err) != codes.DeadlineExceeded {
			t.Fatalf("the stream ended with %v", err)
		}
	})
}

func TestHandshakeWithAnUnresponsiveStoreTimesOut(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one := start(t, 1, func(c *transport.Config) { c.HandshakeTimeout = 1 })
		two := newNode(t, 2)
		one.knows(two)
		one.host.until(t, "a failed attempt", func() bool { return one.host.unreachable[2] > 0 })
		if trouble := one.Peers()[0].Trouble; !strings.Contains(trouble.Error(), "no welcome within") {
			t.Fatalf("the trouble is %v", trouble)
		}
	})
}

func TestGarbageEndsTheStream(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two := start(t, 2)
		for name, frame := range map[string]*peerpb.Frame{
			"garbage":        {Envelopes: []*peerpb.Envelope{{Shard: 1, Message: []byte{0xff}}}},
			"a second hello": {Hello: hello(1, 2)},
		} {
			conversation := talk(t, two, hello(1, 2))
			if _, err := conversation.Recv(); err != nil {
				t.Fatal(err)
			}
			if err := conversation.Send(frame); err != nil {
				t.Fatal(err)
			}
			if _, err := conversation.Recv(); err == nil || len(two.host.frames) > 0 {
				t.Errorf("%s: the stream ended with %v after %d deliveries", name, err, len(two.host.frames))
			}
		}
	})
}

func TestInvalidConfigsAreRefused(t *testing.T) {
	whole := transport.Config{Cluster: 1, Store: 1, Life: transport.Life{Boot: 1}, Host: newHost()}
	for name, spoil := range map[string]configure{
		"cluster":   func(c *transport.Config) { c.Cluster = 0 },
		"store":     func(c *transport.Config) { c.Store = ident.MaxStore + 1 },
		"boot":      func(c *transport.Config) { c.Life.Boot = 0 },
		"host":      func(c *transport.Config) { c.Host = nil },
		"queue":     func(c *transport.Config) { c.QueueMessages = -1 },
		"bytes":     func(c *transport.Config) { c.QueueBytes = 1 << 20 },
		"frame":     func(c *transport.Config) { c.FrameBytes = transport.MaxFrameBytes + 1 },
		"reconnect": func(c *transport.Config) { c.ReconnectMin, c.ReconnectMax = 2, 1 },
		"timeout":   func(c *transport.Config) { c.HandshakeTimeout = -1 },
	} {
		config := whole
		spoil(&config)
		if _, err := transport.New(config); err == nil {
			t.Errorf("a config without a sound %s passes", name)
		}
	}
}

type conversation = grpc.BidiStreamingClient[peerpb.Frame, peerpb.Welcome]

func hello(from, to ident.StoreID) *peerpb.Hello {
	return &peerpb.Hello{
		Format: 1, Cluster: uint64(cluster), Store: uint64(from), Boot: 1, Nonce: uint64(from), ToStore: uint64(to), NewestLevel: uint32(level.Newest),
	}
}

// open begins a stream that anybody could begin.
func open(t *testing.T, to *node) conversation {
	t.Helper()
	caller := hop.Caller{Address: to.address, Credentials: insecure.NewCredentials(), Dial: nettest.Dial}
	stream, err := peerpb.NewPeersClient(caller).Deliver(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return stream
}

// talk opens a stream and says hello.
func talk(t *testing.T, to *node, h *peerpb.Hello) conversation {
	t.Helper()
	stream := open(t, to)
	if err := stream.Send(&peerpb.Frame{Hello: h}); err != nil {
		t.Fatal(err)
	}
	return stream
}

// sendBeat sends what store 1 could say to store 2.
func sendBeat(t *testing.T, stream conversation, number uint64) {
	t.Helper()
	sendRaw(t, stream, heartbeat(1, 2, number))
}

// sendRaw sends an envelope past the checks of a sender.
func sendRaw(t *testing.T, stream conversation, e transport.Envelope) {
	t.Helper()
	message := e.Message.Marshal()
	frame := &peerpb.Frame{Envelopes: []*peerpb.Envelope{{
		Shard: uint64(e.Shard), Generation: e.Generation, From: uint64(e.From), To: uint64(e.To), Message: message,
	}}}
	if err := stream.Send(frame); err != nil {
		t.Fatal(err)
	}
}

func wantRefusal(t *testing.T, err error, reason peerpb.Refusal) {
	t.Helper()
	for _, detail := range status.Convert(err).Details() {
		if d, ok := detail.(*peerpb.Refused); ok && d.GetRefusal() == reason {
			return
		}
	}
	t.Fatalf("got %v, want the refusal %v", err, reason)
}
