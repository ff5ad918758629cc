package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/net/hop"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// peerRefusal is a refusal by the other store, not by this one.
type peerRefusal struct{ *Refused }

func (p *peerRefusal) Error() string { return "refused by the peer: " + p.Refused.Error() }

// stream is the sending end of Peers.Deliver.
type stream = grpc.BidiStreamingClient[peerpb.Frame, peerpb.Welcome]

// session opens a stream and writes frames until the stream breaks. It reports whether the handshake succeeded.
func (s *sender) session() (welcomed bool, err error) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	stream, err := s.handshake(ctx, cancel)
	if err != nil {
		return false, err
	}
	defer s.transport.meter.connected.Dec()

	// After the handshake, the peer sends only a final status. Wait for that status, so that a broken stream is
	// detected even while there is nothing to send.
	var why error
	broken := make(chan struct{})
	go func() {
		defer close(broken)
		why = s.watch(stream)
	}()
	err = s.pump(stream, broken)
	cancel()
	<-broken
	if err != nil {
		return true, err
	}
	return true, why
}

// caller connects to the other store. Each of its streams has a connection of its own.
func (s *sender) caller() hop.Caller {
	return hop.Caller{Address: s.address, Credentials: s.transport.config.Credentials, Dial: s.transport.config.Dial}
}

// handshake opens a stream, sends a Hello message, and checks the peer's Welcome response. It fails if no response
// arrives within HandshakeTimeout.
func (s *sender) handshake(ctx context.Context, cancel context.CancelFunc) (stream, error) {
	t := s.transport
	late := time.AfterFunc(t.config.HandshakeTimeout, cancel)
	stream, welcome, err := s.exchange(ctx)
	if !late.Stop() {
		return nil, fmt.Errorf("no welcome within %v", t.config.HandshakeTimeout)
	}
	if err != nil {
		return nil, err
	}
	if err := t.config.checkWelcome(welcome, s.store); err != nil {
		return nil, err
	}
	life := lifeOf(welcome.GetBoot(), welcome.GetNonce())
	if _, err := t.lives.admit(ctx, s.store, claimOfWelcome(welcome)); err != nil {
		return nil, err
	}
	s.markConnected(life, level.Of(welcome.GetNewestLevel()))
	return stream, nil
}

func (s *sender) exchange(ctx context.Context) (stream, *peerpb.Welcome, error) {
	caller := s.caller()
	caller.MayIdle = true // Stores that share a shard keep the stream active with their own heartbeats.
	stream, err := peerpb.NewPeersClient(caller).Deliver(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("open a stream: %w", err)
	}
	hello := &peerpb.Frame{Hello: s.transport.config.hello(s.store)}
	// Send the last sequence number that this store's engine has synced. If the peer has seen a higher number, it
	// concludes that this store runs on an old copy of its data, and refuses the stream.
	//
	// The Hello of a snapshot omits this number, because it uses a separate connection. A heartbeat with a newer
	// number could overtake that Hello, and cause a false refusal.
	hello.Hello.SyncedSequence = s.transport.config.Synced()
	if err := stream.Send(hello); err != nil && !errors.Is(err, io.EOF) {
		return nil, nil, fmt.Errorf("send the handshake: %w", err)
	}
	welcome, err := stream.Recv() // if Send returned io.EOF, this returns the cause
	if err != nil {
		return nil, nil, ended(err)
	}
	return stream, welcome, nil
}

// watch waits for the end of the stream and returns its reason.
func (s *sender) watch(stream stream) error {
	_, err := stream.Recv()
	if err == nil {
		return errors.New("a second welcome")
	}
	return ended(err)
}

// ended converts the error with which a stream has ended. If the peer has refused this store, the result is a
// *peerRefusal.
func ended(err error) error {
	if refused, ok := refusedOf(err); ok {
		return &peerRefusal{refused}
	}
	if errors.Is(err, io.EOF) {
		return errors.New("the peer ended the stream")
	}
	return err
}

// pump writes queued messages to the stream as they arrive. It returns nil when the stream is broken.
func (s *sender) pump(stream stream, broken <-chan struct{}) error {
	defer s.queue.setIdle(false)
	for {
		s.queue.setIdle(true)
		select {
		case <-broken:
			return nil
		case <-s.ctx.Done():
			return s.ctx.Err()
		case <-s.queue.filled:
		}
		taken := s.queue.popAll(s.spare)
		s.queue.setIdle(false)
		err := s.write(stream, taken)
		if errors.Is(err, io.EOF) {
			<-broken // wait until the goroutine that reads the stream knows why it ended
			return nil
		}
		if err != nil {
			return err
		}
		clear(taken) // let the sent Raft entries be garbage collected
		s.spare = taken
	}
}

// write groups the messages into frames and sends the frames. New messages collect in the queue meanwhile.
func (s *sender) write(stream stream, messages []outgoing) error {
	for len(messages) > 0 {
		n := cut(messages, s.transport.config.FrameBytes)
		frame := &outbound{envelopes: messages[:n]}
		if err := stream.SendMsg(frame); err != nil {
			return err
		}
		s.queue.release(frame.envelopes)
		s.transport.meter.sent(n, frame.SizeVT())
		messages = messages[n:]
	}
	return nil
}

// cut returns how many of the messages fit a frame: at least one.
func cut(messages []outgoing, most int) int {
	size := messages[0].size
	for i := 1; i < len(messages); i++ {
		size += messages[i].size
		if size > most {
			return i
		}
	}
	return len(messages)
}
