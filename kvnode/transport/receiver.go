package transport

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// receiver implements the gRPC service peerpb.Peers, through which other stores send messages and snapshots.
type receiver struct {
	peerpb.UnimplementedPeersServer
	transport *Transport
}

// incoming is a stream from another store whose handshake has succeeded.
type incoming struct {
	from   ident.StoreID
	known  *knownLife
	frames atomic.Uint64

	// cut is closed when a newer stream from the same store replaces this stream. "done" is closed when this stream
	// has stopped delivering messages.
	cut, done chan struct{}
}

// serverStream is the receiving end of Peers.Deliver.
type serverStream = grpc.BidiStreamingServer[peerpb.Frame, peerpb.Welcome]

var errStopping = status.Error(codes.Unavailable, "the store is stopping")

// Deliver serves one stream. A separate goroutine reads from the stream, so that Deliver can end the stream even
// while nothing arrives. Returning from Deliver unblocks that goroutine.
func (r receiver) Deliver(stream serverStream) error {
	t := r.transport
	welcomed := make(chan *incoming, 1)
	ended := make(chan error, 1)
	if !t.start(func() { ended <- t.receive(stream, welcomed) }) {
		return errStopping
	}
	late := time.After(t.config.HandshakeTimeout)
	var cut <-chan struct{}
	for {
		select {
		case in := <-welcomed:
			late, cut = nil, in.cut
		case <-late:
			return status.Errorf(codes.DeadlineExceeded, "no handshake within %v", t.config.HandshakeTimeout)
		case <-cut:
			return status.Error(codes.Aborted, "a newer stream of the store took over")
		case <-t.closing:
			return errStopping
		case err := <-ended:
			return err
		}
	}
}

// start runs f as a goroutine that Close waits for.
func (t *Transport) start(f func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	t.goroutine.Go(f)
	return true
}

// receive runs the handshake and reads the stream to its end.
func (t *Transport) receive(stream serverStream, welcomed chan<- *incoming) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	hello := first.GetHello()
	if hello == nil || len(first.GetEnvelopes()) > 0 {
		return status.Error(codes.InvalidArgument, "a stream begins with a hello and nothing else")
	}
	in := &incoming{
		from: ident.StoreID(hello.GetStore()),
		cut:  make(chan struct{}), done: make(chan struct{}),
	}
	if err := t.admit(stream, hello, in); err != nil {
		return err
	}
	defer t.endStream(in)
	welcomed <- in
	if s := (*t.senders.Load())[in.from]; s != nil {
		s.retryNow()
	}
	if err := stream.Send(t.config.welcome()); err != nil {
		return err
	}
	return t.read(stream, in)
}

// endStream marks an incoming stream as finished, so that a newer stream from the same peer can start. It also saves
// how far the peer had synced its data.
func (t *Transport) endStream(in *incoming) {
	close(in.done)
	if err := t.lives.persist(in.from); err != nil {
		t.config.Log.Warn("cannot record what a store has synced", "peer", uint64(in.from), "error", err)
	}
}

// admit checks the Hello message of a new stream. It returns nil, or the reason to end the stream.
func (t *Transport) admit(stream serverStream, h *peerpb.Hello, in *incoming) (err error) {
	in.known, err = t.admitHello(stream.Context(), h)
	if err == nil {
		err = t.replaceStream(in)
	}
	t.noteRefusal(in.from, err)
	return err
}

// admitHello checks the Hello message that opens a stream or a snapshot. Among other things, it refuses a sender that
// has an unexpected address, or runs on an old copy of its data directory.
func (t *Transport) admitHello(ctx context.Context, h *peerpb.Hello) (*knownLife, error) {
	if err := cmp.Or(t.config.checkHello(h), t.checkAddress(h)); err != nil {
		return nil, err
	}
	known, err := t.lives.admit(ctx, ident.StoreID(h.GetStore()), claimOf(h))
	if refused, ok := errors.AsType[*Refused](err); ok {
		refused.witness = t.config.welcome()
	}
	return known, err
}

// checkAddress refuses a store that advertises an unexpected address. Such a store may be a clone, which would look
// like a later boot of the original store and displace the original (R69). A peer's new address is accepted only once
// the placement driver has announced it to this store. The refusal is not final: a store that has really moved or
// restarted tries again.
func (t *Transport) checkAddress(h *peerpb.Hello) error {
	from := ident.StoreID(h.GetStore())
	s := (*t.senders.Load())[from]
	if s == nil {
		// Accept a store with no known address. It is new, and will be in the placement driver's next list of stores.
		return nil
	}
	if h.GetAddr() != s.address {
		return refuse(peerpb.Refusal_REFUSAL_WRONG_STORE,
			"store %d calls from %.100q, but the placement driver of store %d lists it at %s", from, h.GetAddr(), t.config.Store, s.address)
	}
	if running, _ := t.Handshaken(from); s.seen.Load().Connected && ident.Boot(h.GetBoot()) > running.Boot {
		return refuse(peerpb.Refusal_REFUSAL_WRONG_STORE, "another process is still connected as store %d, at %s", from, s.address)
	}
	return nil
}

// noteRefusal counts and logs a refused handshake. The same refusal is logged again only after the store has been
// accepted, or refused for another reason.
func (t *Transport) noteRefusal(from ident.StoreID, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil {
		delete(t.refusals, from)
		return
	}
	reason := "ERROR"
	if refused, ok := errors.AsType[*Refused](err); ok {
		reason = refused.Reason.String()
	}
	t.meter.refused.WithLabelValues(reason).Inc()
	if t.refusals[from] == err.Error() {
		return
	}
	if len(t.refusals) >= maxNoted {
		clear(t.refusals)
	}
	t.refusals[from] = err.Error()
	t.config.Log.Warn("stream of a store refused", "peer", uint64(from), "error", err)
}

// replaceStream makes "in" the current stream from its peer. It ends the peer's previous stream, and waits until that
// stream delivers no more messages. If the previous stream is of a boot that was accepted later, replaceStream refuses
// the new stream instead.
func (t *Transport) replaceStream(in *incoming) error {
	t.mu.Lock()
	former := t.inbound[in.from]
	if former != nil && former.known.order > in.known.order {
		t.mu.Unlock()
		return errSuperseded
	}
	t.inbound[in.from] = in
	if former != nil {
		close(former.cut)
	}
	t.mu.Unlock()
	if former != nil {
		<-former.done
	}
	return nil
}

// read delivers frames until the stream ends or a newer stream replaces it.
func (t *Transport) read(stream serverStream, in *incoming) error {
	var frame inbound
	for {
		if err := stream.RecvMsg(&frame); err != nil {
			return err
		}
		in.frames.Add(1)
		t.meter.received(len(frame.envelopes), frame.bytes)
		select {
		case <-in.cut:
			return nil
		case <-t.closing:
			return nil
		default:
		}
		admitted := t.filter(in.from, frame.envelopes)
		if in.known.passive.Load() && slices.ContainsFunc(admitted, showsActivity) {
			if err := t.lives.activate(in.from, in.known); err != nil {
				return err
			}
		}
		if len(admitted) > 0 {
			in.known.noteHeartbeats(admitted)
			t.config.Host.Deliver(in.from, admitted)
		}
	}
}

// filter removes, in place, envelopes with a forbidden type or a wrong address.
func (t *Transport) filter(from ident.StoreID, envelopes []Envelope) []Envelope {
	var drops [dropReasons]int
	admitted := envelopes[:0]
	for i := range envelopes {
		e := &envelopes[i]
		switch {
		case !sendable(e):
			drops[dropType]++
		case e.From.Store() != from, e.To.Store() != t.config.Store,
			e.Message.From != uint64(e.From), e.Message.To != uint64(e.To):
			drops[dropAddress]++
		default:
			admitted = append(admitted, *e)
		}
	}
	t.meter.addDrops(&t.meter.dropReceived, &drops)
	return admitted
}
