package dispatch

import (
	"sync"
	"time"
)

// txnGroups lets concurrent transactions send their steps together (X24).
//
// However few steps a message holds, it costs a store a Raft round and a sync, and each shard in it a log entry.
// Sending each step at once would make many small messages. So while many transactions are under way, new steps stay
// in the queues of their streams until most of the earlier steps are answered. The new steps are then sent as one
// group, and their responses arrive together again.
//
// Only the moment of sending changes. A step keeps its place in the queue, and is sent earlier if any other request
// goes to its store.
//
// Groups count transactions, not steps, so one transaction over many shards never waits for itself.
//
// In groups, a transfer over two shards costs about a quarter less CPU (miruload transactions).
type txnGroups struct {
	// flush sends the queued steps. It must not block.
	flush func()
	// maxDelay is zero if steps never wait.
	maxDelay time.Duration

	mu sync.Mutex
	// open is the group that transactions join now. The field waiting counts the transactions in that group.
	open    groupID
	waiting int
	// ending counts the waiting transactions that came through joinAndLeave. They stop being counted once their
	// group is sent.
	ending int
	// sent counts the transactions whose steps have been sent and not yet answered. It leaves out the groups up to
	// and including g.overdue.
	sent int
	// overdue is the newest group whose responses took longer than maxDelay. No later group waits for it or for
	// older ones.
	overdue groupID
	timer   *time.Timer // runs while the open group is not empty
}

// groupID counts groups from 1.
type groupID uint64

func newTxnGroups(maxDelay time.Duration, flush func()) *txnGroups {
	g := &txnGroups{flush: flush, maxDelay: maxDelay, open: 1}
	g.timer = time.AfterFunc(time.Hour, g.expire)
	g.timer.Stop()
	return g
}

// join adds a transaction that has queued steps to the open group, which is the next to be sent. The argument is the
// group that the transaction leaves, or zero.
func (g *txnGroups) join(former groupID) groupID {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.add(former)
}

// joinAndLeave is like the method join, but for the last steps of a transaction. A store may delay the responses to
// those steps, so no later group waits for them.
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

// leave removes a transaction from its group. It is called once the transaction has no step in flight.
func (g *txnGroups) leave(id groupID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.remove(id)
	if g.waiting > 0 && g.isDue() {
		g.send()
	}
}

// expire sends the open group when it has waited for maxDelay. The earlier groups that are still unanswered then
// delay no further group.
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
