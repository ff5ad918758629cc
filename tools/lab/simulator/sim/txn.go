package sim

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/request"
)

// TransactionSeeds is the lowest seed whose run has transactions over several shards. The range of such seeds ends
// before SplitSeeds.
const TransactionSeeds = 1 << 49

// bank is the workload that tests transactions over several shards.
//
// Its keys have no hash tags, and are spread over all shards. There are two kinds of keys:
//   - Accounts hold balances, which always add up to zero. An absent account counts as zero.
//   - Notes hold no money, so they can also be written without a condition, expire, and be deleted by range.
//
// Its branches have further accounts, which are opened and closed by transactions that scan them (txn_ranges.go).
//
// Simulated clients (txn_client.go) draw random calls from txn_calls.go. They send the calls to simulated routers
// (txn_router.go). The routers send requests to the stores (txn_flight.go).
//
// Replicas and watches are checked as in any other run. The calls are checked only at the end of the run, when no
// recovery can undo a write any more (txn_checker.go).
type bank struct {
	*World
	accounts, notes []string
	branch, till    *keyRange
	tellers         []*teller
	routers         []*router // nil until the workload starts
	follower        *follower // the continuous backup; nil in most runs
	calls           []*bankCall
	closed          bool // no further call begins

	pause       Time    // the longest pause between two calls of one client
	limit       Time    // the time limit of one attempt at a transaction
	routerSkews []int64 // each router's clock skew is drawn from these values, in ms
	faults      routerFaults
	// unsynced turns the setting txn.sync off, so that stores answer the steps of a transaction without syncing
	// first.
	unsynced bool
	// onStep, if set, is called when a store answers a request to prepare, decide, abort or finish a transaction. It
	// runs in the middle of a simulated event, so it must schedule its actions instead of running them.
	onStep func(kind request.Kind, n *node)
	gates  []*gate // the filters with which a scripted scenario holds requests back

	counts TransactionCounts
}

// routerFaults holds the probabilities of the faults of routers and their messages.
type routerFaults struct {
	death, freeze float64 // the chances that a router crashes or pauses just before it sends a request
	loss          float64 // the chance that a response is lost
	late          float64 // the chance that a request is delayed, perhaps until after its retry
}

// TransactionCounts show how often a run has exercised each part of the transaction and backup protocols.
type TransactionCounts struct {
	Decided  int // how many commit requests (TxnDecide) the stores have answered
	Resolved int // how often a router tried to end a transaction whose lock had blocked a request for too long
	Adopted  int // abandoned transactions that a router took over at a store's request
	Cuts     int // consistent backups that succeeded
	Deltas   int // how many deltas (incremental backups) were checked against a full snapshot
	// Edits counts how often an incremental backup stored a collection's changed elements instead of the whole
	// collection.
	Edits int
	// Chains counts how often a continuous backup had to begin a new chain, that is, start over with a full backup.
	Chains int

	Turns     int // waits in a router's line that the end of another transaction has ended
	Forwarded int // responses that showed that an earlier request had moved a transaction's home

	RangeCommits, RangeConflicts  int // transactions whose scanned range was unchanged, and those whose range had changed
	Flushes                       int // flushes that have committed
	RangeSnapshots, HeldSnapshots int // clients' snapshots that were read, and those that had to hold writes back
	CatchUps                      int // how often a snapshot and the later changes were compared with another snapshot
	CommitEnds                    int // ends of commits at which a cache checked the sum
}

// These are the simulated stores' times for transactions. They are scaled to the simulator's elections of 100 to 200
// ms.
//   - lockWait is how long a request waits for a lock.
//   - abandonAfter is how long a transaction may stay open before the leader asks a router to end it.
//   - announceEvery is how often the leader repeats that request.
//   - drainLimit is how long a shard may refuse new transactions before a split or a backup.
const (
	lockWait      = 50 * millisecond
	abandonAfter  = 200 * millisecond
	announceEvery = 80 * millisecond
	drainLimit    = 100 * millisecond
)

// drawBank draws the parameters of a run with the bank workload. It keeps the run small, because many such runs are
// needed.
func (s *shape) drawBank(w *World, p *bankScenario) {
	if p.splits {
		s.drawSplits(w)
	}
	s.bank, s.early, s.largeValues, s.clients = true, false, false, 0
	s.moves = s.moves && p.chaos
	// If the Raft logs are on disk and wal.sync is not "always", never destroy the logs of a majority. With those
	// settings, stores rely on the logs to make transactions durable, so losing the logs could break a transaction
	// (X22).
	if s.disk && s.sync != store.SyncAlways {
		s.quorumLoss = false
	}
	if !s.moves && w.odds(0.8) {
		s.stores, s.replicas = 3, min(s.replicas, 3)
	}
	s.shards = pick(w, 2, 2, 3)
	if p.splits {
		s.shards--
	}
	s.members = nil
	for range s.shards {
		s.members = append(s.members, w.rng.Perm(s.stores)[:s.replicas])
	}
	s.latency = min(s.latency, 3*millisecond)
	if w.odds(0.7) {
		s.speedUp()
	}
	if w.odds(0.8) || w.seed >= CollectionSeeds {
		w.releases.beginAtNewest()
	}
	s.faultDuration = 700 * millisecond
	w.releases.finishing = true
	if p.shape != nil {
		p.shape(w, s)
	}
}

// speedUp shortens the run's delays, so that more calls fit into the run.
func (s *shape) speedUp() {
	s.latency, s.workerDelay, s.applierDelay = 500*microsecond, 100*microsecond, min(s.applierDelay, millisecond)
	s.syncDelay, s.readerDelay = min(s.syncDelay, 2*millisecond), min(s.readerDelay, millisecond)
}

// separateShards gives each shard stores of its own.
func (s *shape) separateShards(replicas int) {
	s.replicas, s.stores = replicas, replicas*s.shards
	for i := range s.members {
		s.members[i] = nil
		for m := range replicas {
			s.members[i] = append(s.members[i], i*replicas+m)
		}
	}
}

func newBank(w *World) *bank {
	b := &bank{World: w, pause: pick(w, 5*millisecond, 20*millisecond), limit: pick(w, 200*millisecond, 400*millisecond), routerSkews: []int64{0, 10}}
	salt := w.rng.IntN(1000) // spreads the keys differently in each run
	for i := range 6 {
		b.accounts = append(b.accounts, fmt.Sprint(accountPrefix, i, "-", salt))
	}
	for i := range 4 {
		b.notes = append(b.notes, fmt.Sprint(notePrefix, i, "-", salt))
	}
	b.branch, b.till = newBranch(branchPrefix, salt), newTill(fmt.Sprint(tillTag, salt))
	return b
}

// evenRange returns the hash range of shard i when all hashes are divided evenly among the given number of shards.
func evenRange(i, shards int) *metapb.HashRange {
	r := partition.Even(shards)[i]
	return &metapb.HashRange{First: uint32(r.First), Last: uint32(r.Last)}
}

// configure sets a store's timeouts for the transactions and backups of the bank workload.
func (b *bank) configure(c *store.Config) {
	c.CutPause, c.CutWait, c.PinLifetime = cutPause.duration(), cutWait.duration(), pinLifetime.duration()
	c.Announce, c.AnnounceEvery = b.announced, announceEvery.duration()
	c.LockWait, c.AbandonedAfter, c.MaxDrain = lockWait.duration(), abandonAfter.duration(), drainLimit.duration()
}

func (b *bank) keys() []string { return slices.Concat(b.accounts, b.notes) }

// allKeys adds the keys of the branches, which only transactions with a range may write.
func (b *bank) allKeys() []string { return slices.Concat(b.keys(), b.branch.keys, b.till.keys) }

// shardOf returns the shard that has a key now.
func (b *bank) shardOf(key string) ident.ShardID {
	i := slices.IndexFunc(b.pd.records, func(r shardRecord) bool { return inRange(r.Range, key) })
	return b.checker.home(ident.ShardID(i+1), key)
}

// hop draws the delay of a message to or from a router.
func (b *bank) hop() Time { return b.between(50*microsecond, b.shape.latency) }

// callTimeout is how long routers and the bank's clients keep retrying a call.
func (b *bank) callTimeout() Time { return 3 * b.limit }

// open starts two routers and the given number of tellers.
func (b *bank) open(tellers int) {
	b.routers = make([]*router, 2)
	b.poll(formTimeout, func() bool { return b.leader(targetShard) != nil })
	for i := range b.routers {
		b.startRouter(i)
	}
	if tellers > 0 && b.followed() {
		b.startFollower()
	}
	for range tellers {
		t := b.newTeller()
		b.tellers = append(b.tellers, t)
		b.after(b.between(0, b.pause), t.next)
	}
	if tellers > 0 && b.collections == nil && b.follower == nil && b.odds(0.6) {
		t := b.newTeller()
		b.tellers = append(b.tellers, t)
		b.after(b.between(0, 100*millisecond), t.backUp)
	}
	if tellers > 0 && b.usesRanges() {
		x := &cache{teller: b.newTeller(), over: pick(b.World, b.till, b.till, b.branch, b.accountRange())}
		b.tellers = append(b.tellers, x.teller)
		x.next()
	}
}

func (b *bank) newTeller() *teller {
	b.sessions++
	return &teller{bank: b, session: clientSession{client: b.sessions}}
}

// served is called when a simulated store sends a successful response to a router. It counts the commit requests.
//
// Some responses are sent without waiting for a sync, so a power failure may lose the data that they show. served
// records those responses, so that the checker can allow for such a loss.
func (b *bank) served(f *flight, n *node, sent *kvpb.Request) {
	id, kind := ident.ShardID(sent.Target.Shard), request.KindOf(sent)
	if kind == request.TxnDecide {
		b.counts.Decided++
	}
	synced := slices.Contains([]request.Kind{request.TxnPrepare, request.TxnDecide, request.TxnAbort, request.TxnFinish}, kind)
	if synced && b.onStep != nil {
		b.onStep(kind, n)
	}
	onlyWaits := kind == request.Fetch && f.call != nil && f.call.writes() // for a lock or a leader
	if !synced && !onlyWaits && f.call != nil {
		f.call.unsynced = append(f.call.unsynced, unsyncedResponse{n, id, n.respondsFrom(id).index, b.now})
	}
}

// heal ends the faults of the routers. The calls in flight finish, and no new call begins.
func (b *bank) heal() { b.faults, b.onStep, b.closed = routerFaults{}, nil, true }

// settle waits until all calls have ended, and the stores have nothing left of any transaction.
func (b *bank) settle() {
	limit := settleTimeout + b.callTimeout()
	if !b.poll(limit, func() bool { return b.unsettled() == "" }) {
		b.fail("%s, %v after the last fault", b.unsettled(), limit)
	}
}

func (b *bank) unsettled() string {
	if slices.ContainsFunc(b.tellers, func(t *teller) bool { return !t.idle }) {
		return "a call has not ended"
	}
	if b.follower != nil && !b.follower.done {
		return "no delta succeeds"
	}
	for _, key := range b.allKeys() {
		if b.newest(key).expiry != 0 {
			return fmt.Sprintf("%q is not reaped", key)
		}
	}
	for _, id := range b.shardIDs() {
		for _, m := range b.shape.members[id-1] {
			if left := b.nodes[m].openTransaction(id); left != "" {
				return fmt.Sprintf("store %v has %s in shard %v", b.nodes[m].id, left, id)
			}
		}
	}
	return ""
}

// openTransaction checks that the store's replica of a shard has cleaned up after all transactions. It looks for
// leftover prepared writes, and for leftover decisions to commit or abort. It returns a description of the first
// leftover, or "". The format of these records is in shard/fsm/txn_format.go.
func (n *node) openTransaction(id ident.ShardID) string {
	space := engine.Space(n.rows[id].GetSpace())
	state, _, err := n.load(space)
	if err != nil {
		return "no state"
	}
	view, err := n.engine.View(space)
	if err != nil {
		return err.Error()
	}
	defer view.Release()
	it, err := view.Iterate(keys.Txn.Bounds())
	if err != nil {
		return err.Error()
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		_, attempt, isDecision := keys.ParseDecision(it.Key())
		if !isDecision {
			return fmt.Sprintf("the prepared part %x", it.Key())
		}
		committed := it.Value()[1]&1 != 0
		if limit, _ := binary.Uvarint(it.Value()[2:]); committed || limit <= state.Time {
			return fmt.Sprintf("the decision on %v", attempt)
		}
	}
	return ""
}
