package sim

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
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

// bank is the workload of a run with transactions over shards.
//
// The initial shards divide one hash space, and the bank's keys have no tags. The balances of its
// accounts always add up to zero; an absent account has none. Its notes are also written blindly,
// expire and are deleted by range.
//
//	tellers (txn_client.go) draw calls (txn_calls.go) and send them to
//	routers (txn_router.go), whose flights (txn_flight.go) reach the stores
//
// The checks of all runs cover the replicas and the watchers. The calls are checked at the end
// (txn_checker.go), when no recovery can shorten a history any more.
type bank struct {
	*World
	accounts, notes []string
	tellers         []*teller
	routers         []*router // nil until the workload starts
	follower        *follower // the continuous backup; nil in most runs
	calls           []*bankCall
	closed          bool // no further call begins

	pause       Time    // the longest pause between two calls of a teller
	limit       Time    // the time limit of one attempt at a transaction
	routerSkews []int64 // each router's clock skew is drawn from these values, in ms
	faults      routerFaults
	// unsynced turns txn.sync off on all stores.
	unsynced bool
	// onStep, if set, is called when a store answers a transaction's step that needs a sync. It runs in the middle of
	// an event, so it must schedule its actions instead of running them.
	onStep func(kind request.Kind, n *node)
	gates  []*gate // the filters with which a scripted scenario holds requests back

	counts TransactionCounts
}

// routerFaults holds the probabilities of the faults of routers and their messages.
type routerFaults struct {
	death, freeze float64 // a router dies or freezes before it sends a step
	loss          float64 // a response is lost
	late          float64 // a request is delayed, and may arrive after its retry
}

// TransactionCounts show how much of the protocol a run has used.
type TransactionCounts struct {
	Decided  int // answers to TxnDecide
	Resolved int // old locks that a request met
	Adopted  int // abandoned transactions that a store listed
	Cuts     int // consistent backups that succeeded
	Deltas   int // backup deltas that were checked against their snapshot
	Edits    int // edits of collections in backup deltas
	Chains   int // chains of backup deltas that have ended
}

// The stores' timing of transactions, which fits elections of 100 to 200 ms.
const (
	lockWait      = 50 * millisecond
	abandonAfter  = 200 * millisecond
	announceEvery = 80 * millisecond
	drainLimit    = 100 * millisecond
)

// drawBank draws the parameters of a run with transactions over shards. It keeps the run small, because many such
// runs are needed.
func (s *shape) drawBank(w *World, p *bankScenario) {
	if p.splits {
		s.drawSplits(w)
	}
	s.bank, s.early, s.largeValues, s.clients = true, false, false, 0
	s.moves = s.moves && p.chaos
	// In this mode the steps of transactions are durable only through the log on disk, so a majority must keep its
	// logs (X22).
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
		w.releases.level = level.Newest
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
	return b
}

// evenRange returns the hash range of a bank's initial shard i.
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

// shardOf returns the shard that has a key now.
func (b *bank) shardOf(key string) ident.ShardID {
	i := slices.IndexFunc(b.pd.records, func(r shardRecord) bool { return inRange(r.Range, key) })
	return b.checker.home(ident.ShardID(i+1), key)
}

// hop draws the delay of a message to or from a router.
func (b *bank) hop() Time { return b.between(50*microsecond, b.shape.latency) }

// callTimeout is how long routers and the bank's clients keep retrying a call.
func (b *bank) callTimeout() Time { return 3 * b.limit }

// open starts two routers and the given number of clients (tellers).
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
}

func (b *bank) newTeller() *teller {
	b.sessions++
	return &teller{bank: b, session: clientSession{client: b.sessions}}
}

// served notes a successful response at the moment a store sends it.
func (b *bank) served(f *flight, n *node, sent *kvpb.Request) {
	id, kind := ident.ShardID(sent.Target.Shard), request.KindOf(sent)
	if kind == request.TxnDecide {
		b.counts.Decided++
	}
	synced := slices.Contains([]request.Kind{request.TxnPrepare, request.TxnDecide, request.TxnAbort, request.TxnFinish}, kind)
	if synced && b.onStep != nil {
		b.onStep(kind, n)
	}
	if !synced && f.call != nil {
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
	for _, key := range b.notes {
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

// openTransaction describes a transaction's part or decision that a replica still stores but should have removed. It
// returns "" if there is none. shard/fsm/txn_format.go describes the records that it reads.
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
