package transport_test

import (
	"fmt"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

func TestMessagesArriveWholeAndInOrder(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1), start(t, 2)
		one.knows(two)
		one.welcomed(t, two)

		sent := []transport.Envelope{
			appending(1, 2, 42, 200), heartbeat(1, 2, 43),
			envelope(1, 2, raftmsg.Message{Type: raftpb.MsgHeartbeatResp, Term: 7, Context: []byte("read round")}),
			envelope(1, 2, raftmsg.Message{Type: raftpb.MsgAppResp, Term: 7, Index: 9, Reject: true, RejectHint: 4}),
		}
		for i := range sent {
			if dropped := one.Send(2, sent[i:i+1]); dropped != 0 {
				t.Fatalf("message %d was dropped", i)
			}
		}
		for i, got := range two.host.messages(t, len(sent)) {
			if fmt.Sprint(got) != fmt.Sprint(sent[i]) {
				t.Errorf("message %d\nsent %v\ngot  %v", i, sent[i], got)
			}
		}
	})
}

// A worker's turn for one store is one frame.
func TestOneSendIsOneFrame(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1), start(t, 2)
		one.knows(two)
		one.welcomed(t, two)

		one.Send(2, beats(1, 2, 500))
		two.host.messages(t, 500)
		if n := len(two.host.frames); n != 1 {
			t.Fatalf("500 messages of one turn came in %d frames", n)
		}
		one.sent(t, "bytes_total", two.metric(t, "bytes_total", "direction=received"))
		if got := one.metric(t, "frames_total", "direction=sent"); got != 1 {
			t.Fatalf("%v frames counted", got)
		}
		if out, in := one.metric(t, "bytes_total", "direction=sent"), two.metric(t, "bytes_total", "direction=received"); out != in || in == 0 {
			t.Fatalf("%v bytes sent, %v received", out, in)
		}
	})
}

// Messages of many turns are sent together once the stream is free.
func TestMessagesAreBatchedWhileTheStreamIsBusy(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1), newNode(t, 2)
		one.knows(two)
		for i := range uint64(100) {
			one.Send(2, []transport.Envelope{heartbeat(1, 2, i)})
		}
		two.serve()

		for i, got := range two.host.messages(t, 100) {
			if got.Message.Commit != uint64(i) {
				t.Fatalf("message %d came as number %d", got.Message.Commit, i)
			}
		}
		if n := len(two.host.frames); n != 1 {
			t.Fatalf("100 waiting messages came in %d frames", n)
		}
	})
}

func TestFramesAreSplitAtTheSizeLimit(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1, func(c *transport.Config) { c.FrameBytes = 10_000 }), start(t, 2)
		one.knows(two)
		one.welcomed(t, two)

		var turn []transport.Envelope
		for i := range uint64(20) {
			turn = append(turn, appending(1, 2, i+1, 3_000))
		}
		turn = append(turn, appending(1, 2, 21, 50_000), heartbeat(1, 2, 0))
		one.Send(2, turn)
		two.host.messages(t, len(turn))

		// 20 messages by threes, the large one alone, the last.
		if n := len(two.host.frames); n != 9 {
			t.Fatalf("%d frames, want 9", n)
		}
		if n := len(two.host.frames[7]); n != 1 {
			t.Fatalf("the message beyond the bound travelled with %d others", n-1)
		}
	})
}

// A message of almost 16 MiB passes, a greater one is dropped before it can
// break the stream for the others.
func TestTheLargestMessage(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1), start(t, 2)
		one.knows(two)
		one.welcomed(t, two)

		const fits = transport.MaxFrameBytes - 128
		dropped := one.Send(2, []transport.Envelope{
			appending(1, 2, 1, fits), appending(1, 2, 2, transport.MaxFrameBytes), heartbeat(1, 2, 3),
		})
		if dropped != 1 {
			t.Fatalf("%d messages were dropped, want the too large one", dropped)
		}
		got := two.host.messages(t, 2)
		if n := len(got[0].Message.Entries[0].Data); n != fits {
			t.Fatalf("%d bytes arrived", n)
		}
		if n := one.metric(t, "dropped_total", "direction=sent", "reason=too_large"); n != 1 {
			t.Fatalf("%v drops counted", n)
		}
	})
}

// A full queue drops what comes and never makes the caller wait.
func TestAFullQueueDrops(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1, func(c *transport.Config) { c.QueueMessages = 10 }), newNode(t, 2)
		one.knows(two)

		if dropped := one.Send(2, beats(1, 2, 25)); dropped != 15 {
			t.Fatalf("a queue for 10 dropped %d of 25", dropped)
		}
		if n := one.metric(t, "dropped_total", "direction=sent", "reason=queue_full"); n != 15 {
			t.Fatalf("%v drops counted", n)
		}
		two.serve()
		two.host.messages(t, 10)
		one.sent(t, "messages_total", 10)

		if dropped := one.Send(2, beats(1, 2, 10)); dropped != 0 {
			t.Fatalf("the emptied queue dropped %d", dropped)
		}
		two.host.messages(t, 20)
	})
}

// The bound in bytes holds as well, but lets a single message of any
// legal size through.
func TestAQueueIsBoundedInBytes(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1, func(c *transport.Config) { c.QueueBytes = transport.MaxFrameBytes }), newNode(t, 2)
		one.knows(two)

		large := appending(1, 2, 1, transport.MaxFrameBytes-1024)
		if dropped := one.Send(2, []transport.Envelope{large, large, heartbeat(1, 2, 1)}); dropped != 1 {
			t.Fatalf("dropped %d, want the second large one", dropped)
		}
		two.serve()
		two.host.messages(t, 2)
		one.sent(t, "messages_total", 2)

		// What left no longer counts.
		if dropped := one.Send(2, []transport.Envelope{heartbeat(1, 2, 2), large}); dropped != 0 {
			t.Fatal("the emptied queue dropped the large message")
		}
		two.host.messages(t, 4)
	})
}

// A receiver that does not take its messages holds up the stream, not the
// worker that sends or the sync of its log.
func TestAStuckReceiverDoesNotBlockTheSender(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one := start(t, 1, func(c *transport.Config) { c.QueueMessages = 64 })
		two := newNode(t, 2)
		two.host.gate = make(chan struct{})
		two.serve()
		one.knows(two)
		one.welcomed(t, two)
		defer close(two.host.gate)

		dropped := 0
		for i := uint64(1); dropped == 0; i++ {
			dropped += one.Send(2, []transport.Envelope{appending(1, 2, i, 64<<10)})
			one.AwaitSenders()
			if i > 10_000 {
				t.Fatal("nothing was ever dropped")
			}
		}
	})
}

func TestMessagesForAStoreWithoutAddressAreDropped(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one := start(t, 1)
		if dropped := one.Send(9, beats(1, 9, 3)); dropped != 3 {
			t.Fatalf("dropped %d of 3 messages to a store without an address", dropped)
		}
		one.SetStores(map[ident.StoreID]string{1: one.address})
		if peers := one.Peers(); len(peers) != 0 {
			t.Fatalf("the store connects to itself: %v", peers)
		}
	})
}

// A message must be from a replica on the sending store to one on the receiving store.
func TestReceiverDropsMisaddressedMessages(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1), start(t, 2)
		one.knows(two)
		one.welcomed(t, two)

		misrouted := heartbeat(1, 3, 1) // for store 3
		pretended := heartbeat(3, 2, 2) // in the name of store 3
		renamed := heartbeat(1, 2, 3)   // the message itself names another addressee
		renamed.Message.To = uint64(ident.NewPeerID(2, 1, 2))
		signed := heartbeat(1, 2, 4) // and another sender
		signed.Message.From = uint64(peer(3))
		one.Send(2, []transport.Envelope{misrouted, pretended, renamed, signed, heartbeat(1, 2, 5)})

		if got := two.host.messages(t, 1); got[0].Message.Commit != 5 {
			t.Fatalf("message %d was delivered", got[0].Message.Commit)
		}
		if n := two.metric(t, "dropped_total", "direction=received", "reason=address"); n != 4 {
			t.Fatalf("%v drops counted", n)
		}
	})
}

// A receiver does not rely on the sender's restraint.
func TestAReceiverDropsForwardedMessages(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two := start(t, 2)
		stream := talk(t, two, hello(1, 2))
		for _, kind := range []raftpb.MessageType{raftpb.MsgProp, raftpb.MsgReadIndex, raftpb.MsgSnap, raftpb.MsgStorageAppendResp} {
			sendRaw(t, stream, envelope(1, 2, raftmsg.Message{Type: kind}))
		}
		sendBeat(t, stream, 5)
		if got := two.host.messages(t, 1); got[0].Message.Type != raftpb.MsgHeartbeat {
			t.Fatalf("%v was delivered", got[0].Message.Type)
		}
		if n := two.metric(t, "dropped_total", "direction=received", "reason=type"); n != 4 {
			t.Fatalf("%v drops counted", n)
		}
	})
}

func TestLocalMessagesAreNotSent(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		one, two := start(t, 1), start(t, 2)
		one.knows(two)
		one.welcomed(t, two)

		travelling := map[raftpb.MessageType]bool{
			raftpb.MsgApp: true, raftpb.MsgAppResp: true, raftpb.MsgHeartbeat: true, raftpb.MsgHeartbeatResp: true,
			raftpb.MsgVote: true, raftpb.MsgVoteResp: true, raftpb.MsgPreVote: true, raftpb.MsgPreVoteResp: true,
			raftpb.MsgTimeoutNow: true,
		}
		local := 0
		for number := range raftpb.MessageType_name {
			kind := raftpb.MessageType(number)
			dropped := one.Send(2, []transport.Envelope{envelope(1, 2, raftmsg.Message{Type: kind})})
			if travels := dropped == 0; travels != travelling[kind] {
				t.Errorf("%v travels: %v", kind, travels)
			}
			local += dropped
		}
		for _, got := range two.host.messages(t, len(travelling)) {
			if !travelling[got.Message.Type] {
				t.Errorf("%v arrived", got.Message.Type)
			}
		}
		if n := one.metric(t, "dropped_total", "direction=sent", "reason=type"); n != float64(local) {
			t.Fatalf("%v drops counted, want %d", n, local)
		}
	})
}
