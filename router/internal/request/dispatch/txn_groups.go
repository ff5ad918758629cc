package dispatch

import (
	"sync"
	"time"
)

// txnGroups batches the steps of concurrent transactions (X24). A step is a request to a store.
//
// Even a small message costs a store a Raft round, a disk sync, and a log entry for each shard involved. So while
// many transactions are running, new steps wait in their send queues until most earlier steps are answered. They are
// then sent as one group.
//
// Grouping never reorders a queue. If any other request goes to a store, the waiting steps go with it.
//
// The thresholds count transactions, not steps. A lone transaction is thus never delayed, however many shards it
// spans.
//
// Grouping saves about a quarter of the CPU time of a two-shard transfer in the benchmark "miruload transactions".
type txnGroups struct {
	// flush sends the transactions' queued requests to the stores. It must not block.
	flush func()
	// maxDelay bounds how long a transaction's step waits to be sent together with others. With zero, steps never
	// wait.
	maxDelay time.Duration

	mu sync.Mutex
	// open identifies the group of transactions whose steps will be sent next. "waiting" counts the transactions in
	// that group.
	open    groupID
	waiting int
	// "ending" counts the transactions in the next group that only release locks in the background. Later groups do not
	// wait for the responses to those requests.
	ending int
	// sent counts the transactions that have sent requests to stores and await the responses. The next group of
	// requests is held back until this count is low. If that takes longer than maxDelay, the count is reset to zero.
	sent int
	// Each group waits for the responses to earlier groups, but for at most maxDelay. "overdue" is the latest group
	// that was not answered in that time. New groups wait neither for it nor for any older group.
	overdue groupID
	timer   *time.Timer // enforces maxDelay; runs while transactions wait for their steps to be sent
}

// groupID identifies a group of transactions whose steps are sent together. IDs start at 1.
type groupID uint64

func newTxnGroups(maxDelay time.Duration, flush func()) *txnGroups {
	g := &txnGroups{flush: flush, maxDelay: maxDelay, open: 1}
	g.timer = time.AfterFunc(time.Hour, g.expire)
	g.timer.Stop()
	return g
}

// join adds a transaction to the next group, and returns that group's ID. This transaction must have queued its
// requests already. "former" is the group that it last joined, or zero.
func (g *txnGroups) join(former groupID) groupID {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.add(former)
}

// joinAndLeave adds a transaction to the next group. Unlike with join, later groups do not wait for this transaction's
// responses.
//
// Use it if the transaction only releases locks in the background, because stores may answer such requests late.
func (g *txnGroups) joinAndLeave(former groupID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ending++
	g.add(former)
}

func (g *txnGroups) add(former groupID) groupID {
	g.remove(former)
	joined := g.open
	g.waiting++
	if g.isDue() {
		g.send()
	} else if g.waiting == 1 && former != joined {
		g.timer.Reset(g.maxDelay)
	}
	return joined
}

// leave records that one transaction of the given group has no requests in flight any more. If enough are now answered,
// leave sends the next group.
func (g *txnGroups) leave(id groupID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.remove(id)
	if g.waiting > 0 && g.isDue() {
		g.send()
	}
}

// expire runs when a group of transaction steps has waited maxDelay for the responses to earlier groups. It sends the
// group anyway. Later groups do not wait for those overdue responses either.
func (g *txnGroups) expire() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.waiting > 0 {
		g.overdue, g.sent = g.open-1, 0
		g.send()
	}
}

func (g *txnGroups) remove(id groupID) {
	switch {
	case id == g.open:
		g.waiting--
	case id > g.overdue:
		g.sent--
	}
}

func (g *txnGroups) isDue() bool {
	return g.maxDelay == 0 || g.sent+g.waiting < minGrouped || g.waiting >= min(maxGroup, groupRatio*g.sent)
}

func (g *txnGroups) send() {
	g.timer.Stop()
	g.sent += g.waiting - g.ending
	g.waiting, g.ending = 0, 0
	g.open++
	g.flush()
}
