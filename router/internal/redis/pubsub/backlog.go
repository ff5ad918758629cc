package pubsub

import (
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/proto/relaypb"
)

// backlog holds the messages that this router has published last, for routers that it does not know yet.
//
// A new router waits only briefly for the others before it confirms subscriptions. A router that was paused meanwhile
// may publish before it reads the new list of routers, and it must not wait for the placement driver. So it catches up
// afterwards:
//
//  1. When it learns of a peer, it copies the backlog. Later messages go into the peer's queue.
//  2. Its first request is empty. The response says for how long the peer has had subscribers.
//  3. It sends the copied messages of that time ahead of the queue. If it no longer has them all, it records a [gap].
//
// After an ordinary start there is nothing to send, because [Mesh.join] waits for step 2.
//
// A message stays for less than Config.RetryTime. A peer is removed only after failing for that long, so one that
// returns gets no message twice.
type backlog struct {
	mu sync.Mutex // taken after Mesh.mu
	recent
	bytes int
}

// recent is the content of a [backlog].
type recent struct {
	messages  []published
	forgotten time.Time // when the latest message that is no longer held was published
}

type published struct {
	op *relaypb.Op
	at time.Time
}

func (b *backlog) add(op *relaypb.Op) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.messages = append(b.messages, published{op, time.Now()})
	b.bytes += sizeOf(op)
	for b.bytes > maxBacklogBytes {
		b.forgetOldest()
	}
}

func (b *backlog) forgetOldest() {
	b.forgotten = b.messages[0].at
	b.bytes -= sizeOf(b.messages[0].op)
	b.messages[0] = published{}
	b.messages = b.messages[1:]
}

// youngerThan returns a copy of the backlog, or nil if this router has never published.
func (b *backlog) youngerThan(age time.Duration) *recent {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.messages) > 0 && time.Since(b.messages[0].at) >= age {
		b.forgetOldest()
	}
	if len(b.messages) == 0 && b.forgotten.IsZero() {
		return nil
	}
	return &recent{messages: slices.Clone(b.messages), forgotten: b.forgotten}
}

// catchUp handles the peer's first response, which belongs to the first batch of its queue. It ignores later ones.
func (p *peer) catchUp(subscribedFor time.Duration, sentAt time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	unsent := p.unsent
	p.unsent = nil
	if unsent == nil || subscribedFor == 0 {
		return
	}
	since := sentAt.Add(-subscribedFor - subscribedFor/100) // allows for clocks whose rates differ by 1 %
	if !unsent.forgotten.Before(since) {
		p.dropUnknown()
		signal(p.ready)
		return
	}
	b := &batch{sealed: true, done: make(chan struct{})}
	for _, m := range unsent.messages {
		if !m.at.Before(since) {
			b.ops = append(b.ops, m.op)
			b.bytes += sizeOf(m.op)
		}
	}
	p.queue = slices.Insert(p.queue, 1, b)
	p.bytes += b.bytes
}
