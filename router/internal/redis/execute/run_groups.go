package execute

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// runGroups lets the runs of several connections share a transaction over shards (X28).
//
// Such a transaction costs each of its shards two log entries or two fetches, however few keys it has there, and aborts
// if another one has locked a key. A run has no comparisons, and each of its operations fails alone. So one transaction
// with the operations of several runs has the effect of running them one after the other.
//
// Groups start in the order of their arrival. A group waits, and takes further runs, while a transaction under way locks
// one of its keys, or while many runs are under way and it has room. It waits at most maxGroupWait, so that a stuck
// transaction does not hold up the others.
//
// The goroutine of a group's first run sends the transaction, under its own client's identity.
type runGroups struct {
	mu    sync.Mutex
	lanes map[laneID]*lane // only the lanes that have groups
}

// laneID identifies the runs that may share a transaction. Their clients have the same permissions and quotas.
type laneID struct {
	namespace uint64
	login     access.Login
	onlyReads bool
}

// lane holds the groups of one [laneID].
type lane struct {
	waiting []*group
	// These count the runs under way, and their operations on each hash.
	runs   int
	hashes map[partition.Hash]int
}

// run holds the operations of one or more runs.
type run struct {
	ops    []*kvpb.TxnOp
	hashes []partition.Hash // those of the keys that it locks
	bytes  int
	// answerBytes estimates the size of the response.
	answerBytes int
}

type group struct {
	run
	runs    int
	started chan struct{}
	done    chan struct{}
	// These are set before done is closed. workPerByte divides the response's extra work among the runs.
	result      transact.Result
	workPerByte float64
}

// newRun expects answers of the given size, which is zero if unknown.
func newRun(txn *kvpb.TxnRequest, onlyReads bool, answerBytes int) run {
	n := len(txn.ThenOps)
	r := run{ops: slices.Clip(txn.ThenOps), bytes: txn.SizeVT(), answerBytes: n * cmp.Or(answerBytes, guessedAnswerBytes)}
	if onlyReads {
		return r
	}
	r.hashes = make([]partition.Hash, 0, n)
	for key := range write.TxnKeys(txn) {
		r.hashes = append(r.hashes, partition.Of(key))
	}
	return r
}

// do returns the run's part of its group's result, and whether the group had other runs.
func (q *runGroups) do(id laneID, r run, send func(*kvpb.TxnRequest) transact.Result) (_ transact.Result, shared bool) {
	g, at := q.join(id, r)
	if at == 0 {
		timer := time.AfterFunc(maxGroupWait, func() { q.stopWaiting(id, g) })
		<-g.started
		timer.Stop()
		g.result = send(&kvpb.TxnRequest{NonAtomic: true, StopAtLimit: true, ThenOps: g.ops})
		if r := g.result.Response; r.GetWork() > 0 {
			g.workPerByte = float64(r.Work) / float64(g.bytes+r.SizeVT())
		}
		q.end(id, g)
		close(g.done)
	}
	<-g.done
	all := g.result.Response.GetTxn()
	if all == nil || g.runs == 1 {
		return g.result, g.runs > 1
	}
	own := &kvpb.TxnResponse{Succeeded: true, Applied: true, Answers: all.Answers[at : at+len(r.ops)]}
	response := &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: own}}
	if g.workPerByte > 0 {
		response.Work = uint32(g.workPerByte * float64(r.bytes+own.SizeVT()))
	}
	return transact.Result{Response: response}, true
}

// join returns the run's group, and the index of the run's first operation there.
func (q *runGroups) join(id laneID, r run) (g *group, at int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	l := q.lanes[id]
	if l == nil {
		l = &lane{hashes: map[partition.Hash]int{}}
		q.lanes[id] = l
	}
	if n := len(l.waiting); n > 0 && l.waiting[n-1].hasRoom(r) {
		g = l.waiting[n-1]
		return g, g.add(r)
	}
	g = &group{run: r, runs: 1, started: make(chan struct{}), done: make(chan struct{})}
	l.waiting = append(l.waiting, g)
	l.startDue()
	return g, 0
}

func (q *runGroups) stopWaiting(id laneID, g *group) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if l := q.lanes[id]; l != nil && slices.Contains(l.waiting, g) {
		l.start(g)
		l.startDue()
	}
}

func (q *runGroups) end(id laneID, g *group) {
	q.mu.Lock()
	defer q.mu.Unlock()
	l := q.lanes[id]
	l.runs -= g.runs
	for _, hash := range g.hashes {
		l.hashes[hash]--
		if l.hashes[hash] == 0 {
			delete(l.hashes, hash)
		}
	}
	l.startDue()
	if l.runs == 0 {
		delete(q.lanes, id)
	}
}

func (l *lane) startDue() {
	for len(l.waiting) > 0 {
		g, isFull := l.waiting[0], len(l.waiting) > 1
		if (l.runs >= maxUngroupedRuns && !isFull) || slices.ContainsFunc(g.hashes, func(h partition.Hash) bool { return l.hashes[h] > 0 }) {
			return
		}
		l.start(g)
	}
}

func (l *lane) start(g *group) {
	l.waiting = slices.DeleteFunc(l.waiting, func(other *group) bool { return other == g })
	l.runs += g.runs
	for _, hash := range g.hashes {
		l.hashes[hash]++
	}
	close(g.started)
}

func (g *group) hasRoom(r run) bool {
	return len(g.ops)+len(r.ops) <= command.MaxBatch && g.bytes+r.bytes <= maxGroupBytes && g.answerBytes+r.answerBytes <= maxGroupAnswerBytes
}

func (g *group) add(r run) (at int) {
	at = len(g.ops)
	g.ops, g.hashes = append(g.ops, r.ops...), append(g.hashes, r.hashes...)
	g.bytes += r.bytes
	g.answerBytes += r.answerBytes
	g.runs++
	return at
}
