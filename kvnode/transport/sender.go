package transport

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cenkalti/backoff/v7"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/lineage"
)

// sender keeps a stream open to one store at one address, and writes the queued messages to that stream. A store that
// moves gets a new sender.
type sender struct {
	transport *Transport
	store     ident.StoreID
	address   string
	queue     *queue
	log       *slog.Logger

	ctx  context.Context
	stop context.CancelFunc
	// retry is signalled to make the sender reconnect without waiting for the rest of its backoff.
	retry chan struct{}

	// seen is the state of the connection. The sender's goroutine writes it, and any goroutine may read it.
	seen atomic.Pointer[Peer]

	// Only the sender's goroutine may use the buffer below.
	spare []outgoing // an empty slice for the queue to reuse
}

func newSender(t *Transport, store ident.StoreID, address string) *sender {
	s := &sender{
		transport: t, store: store, address: address, retry: make(chan struct{}, 1),
		queue: newQueue(t.config.QueueMessages, t.config.QueueBytes, t.meter),
		log:   t.config.Log.With("peer", uint64(store), "address", address),
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.seen.Store(&Peer{Store: store, Address: address, Since: time.Now()})
	return s
}

// run connects to the store, and reconnects whenever the stream breaks, until the sender is stopped.
func (s *sender) run() {
	pause := backoff.ExponentialBackOff{
		InitialInterval:     s.transport.config.ReconnectMin,
		MaxInterval:         s.transport.config.ReconnectMax,
		Multiplier:          2,
		RandomizationFactor: 0.5,
	}
	for {
		s.queue.open()
		welcomed, err := s.session()
		s.queue.discard()
		if s.ctx.Err() != nil {
			return
		}
		s.markDisconnected(err)
		retry := s.retry
		if welcomed {
			pause.Reset()
			// The stream broke after a successful handshake. Wait for the whole backoff, even if the peer connects to
			// this store meanwhile. Otherwise two stores whose streams keep breaking would make each other reconnect
			// in a tight loop.
			retry = nil
		}
		select {
		case <-time.After(pause.NextBackOff()):
		case <-retry:
		case <-s.ctx.Done():
			return
		}
	}
}

// retryNow ends the pause before the next attempt to connect. It is called when the peer has connected to this store,
// which suggests that the peer has just started.
func (s *sender) retryNow() {
	select {
	case s.retry <- struct{}{}:
	default:
	}
}

// markConnected records that the peer has accepted the handshake. It increments the gauge of connected stores, which
// sender.session decrements when the stream ends.
func (s *sender) markConnected(life Life, newest level.Level) {
	t := s.transport
	t.mu.Lock()
	t.accepted[s.store] = acceptance{life, newest}
	t.mu.Unlock()
	s.seen.Store(&Peer{Store: s.store, Address: s.address, Connected: true, Since: time.Now()})
	t.meter.sessions.Inc()
	t.meter.connected.Inc()
	s.log.Info("store connected", "life", life.String())
	t.config.Host.Answered(s.store, nil)
}

// markDisconnected publishes why there is no stream. If attempts to connect keep failing with the same error, that
// error is logged only once.
func (s *sender) markDisconnected(err error) {
	before := s.seen.Load()
	now := &Peer{Store: s.store, Address: s.address, Since: before.Since, Trouble: err}
	if before.Connected {
		now.Since = time.Now()
	}
	s.seen.Store(now)
	if before.Trouble == nil || before.Trouble.Error() != err.Error() {
		s.log.Warn("store not reachable, messages for it are dropped", "error", err)
	}
	host := s.transport.config.Host
	if refused, ok := errors.AsType[*peerRefusal](err); ok {
		answer := *refused.Refused
		answer.Mutual = answer.witness != nil && lineage.Check(s.transport.Witnessed()[s.store], claimOfWelcome(answer.witness)) != nil
		host.Answered(s.store, &answer)
	}
	host.Unreachable(s.store)
	if errors.Is(err, syscall.ECONNREFUSED) {
		host.Suspect(s.store)
	}
}
