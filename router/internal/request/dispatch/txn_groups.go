package dispatch

import (
	"sync"
	"time"
)

// txnGroups lets concurrent transactions send their steps (their requests to stores) together (X24).
//
// Even a small message costs a store a Raft round, a disk sync, and a log entry for each shard involved. Sending each
// step at once would make many small messages. So while many transactions are under way, new steps stay in the queues
// of their streams until most of the earlier steps are answered. The new steps are then sent as one group, and their
// responses arrive together again.
//
// Only the moment of sending changes. A step keeps its place in the queue, and is sent earlier if any other request
// goes to its store.
//
// Groups count transactions, not steps, so one transaction over many shards never waits for itself.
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
	// Transactions send their requests to stores in groups, and a group normally waits for the responses to earlier
	// groups. It need not wait for a transaction's final requests. "ending" is how many transactions in the next
	// group are sending their final requests.
	ending int
	// sent is how many transactions are waiting for responses from stores. New requests are held back until most of
	// those responses have arrived, and then leave as one group. A transaction is no longer counted after it has held
	// up a group for maxDelay.
	sent int
	// Transactions send their requests to stores in groups. Each group waits for the responses to earlier groups, but
	// for at most maxDelay. "overdue" is the latest group that was not answered in that time. New groups wait neither
	// for it nor for any older group.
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

// join adds a transaction to the group whose steps will be sent together next, and returns that group's ID. The
// transaction must have queued its steps already. The argument is its previous group, or zero.
func (g *txnGroups) join(former groupID) groupID {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.add(former)
}

// joinAndLeave adds a transaction's final requests to the next group of requests that are sent together.
//
// A group normally waits for the responses to earlier groups. But stores may answer final requests late. So the
// transaction leaves its group as soon as the group is sent, and holds up no later group.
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

// leave records that a transaction's requests to stores have all ended. The argument is the group in which they were
// sent. The next group of requests may have been waiting for these responses. If it need not wait any longer, leave
// sends it.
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
