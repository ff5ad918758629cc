package sim

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/request"
)

// bankScene is a scripted scenario that steers a few transactions into a situation that random faults seldom produce.
// It controls their timing by holding back requests in the simulated routers. The run fails if the situation does not
// arise. What the clients saw is checked at the end of the run, as usual.
//
// There are two shards. For a transaction that writes to both, the first shard records the decision to commit or
// abort. That shard is called the transaction's home.
type bankScene struct{ *bank }

// These are the two shards of a scripted transaction scenario.
const (
	homeShard  = targetShard
	otherShard = targetShard + 1
)

// directed builds a scripted scenario for the bank workload. The scenario spreads the keys over two shards, runs the
// script "act", and then reads all accounts.
func directed(name string, act func(s bankScene)) bankScenario {
	return bankScenario{name: name, shape: calmBank, act: func(b *bank) {
		b.limit = 3 * second
		for i := range b.accounts {
			b.accounts[i] = b.moveInto(b.accounts[i], ident.ShardID(1+i%2))
		}
		for i := range b.notes {
			b.notes[i] = b.moveInto(b.notes[i], ident.ShardID(1+i%2))
		}
		for i := range b.branch.keys {
			b.branch.keys[i] = b.moveInto(b.branch.keys[i], ident.ShardID(1+i%2))
		}
		b.till = newTill(b.moveInto(tillTag, otherShard))
		s := bankScene{b}
		s.awaitLeaders()
		s.open(0)
		s.run(s.transfer(s.accounts[4:])) // this first transfer lets the routers find the shards' leaders
		s.advance(2 * forgetEvery)
		act(s)
		s.release(b.gates...)
		s.awaitLeaders()
		s.await("the first router runs", func() bool { return s.routers[0].ready() })
		s.run(s.reading(transaction, s.accounts))
		s.await("all calls have ended", func() bool {
			return !slices.ContainsFunc(s.calls, func(c *bankCall) bool { return c.outcome == pending })
		})
	}}
}

// calmBank sets up a run in which nothing disturbs a scripted transaction scenario. Delays are short, replicas stay
// on their stores, and no quorum is lost. There are two shards, which either share three stores or have one store
// each.
func calmBank(w *World, s *shape) {
	w.releases.beginAtNewest()
	s.speedUp()
	s.moves, s.quorumLoss, s.tinyLog, s.retain = false, false, false, 1<<20
	s.shards, s.replicas, s.stores, s.members = 2, 3, 3, [][]int{w.rng.Perm(3), w.rng.Perm(3)}
	if w.odds(0.5) {
		s.separateShards(1)
	}
}

// moveInto returns the key with a suffix that makes it hash to the given shard.
func (b *bank) moveInto(key string, id ident.ShardID) string {
	return extendInto(b.pd.records[id-1].Range, key)
}

// gate lets a scenario delay chosen requests. A simulated router does not send or resend a matching request until the
// gate is released.
type gate struct {
	matches func(*flight) bool
	held    []*flight
}

// holds reports whether the scenario wants to delay a router's request. If so, it queues the request at the first
// filter in b.gates that matches it.
func (b *bank) holds(f *flight) bool {
	i := slices.IndexFunc(b.gates, func(g *gate) bool { return g.matches(f) })
	if i >= 0 {
		b.gates[i].held = append(b.gates[i].held, f)
	}
	return i >= 0
}

func (s bankScene) holdIf(matches func(*flight) bool) *gate {
	g := &gate{matches: matches}
	s.gates = append(s.gates, g)
	return g
}

func (s bankScene) hold(kinds ...request.Kind) *gate {
	return s.holdIf(func(f *flight) bool { return slices.Contains(kinds, f.kind()) })
}

// release removes the given gates, and lets the routers send the delayed requests. Another gate may delay those
// requests again.
func (s bankScene) release(gates ...*gate) {
	for _, g := range slices.Clone(gates) {
		s.gates = slices.DeleteFunc(s.gates, func(other *gate) bool { return other == g })
		for _, f := range g.held {
			f.router.after(0, f.try)
		}
		g.held = nil
	}
}

func (s bankScene) await(what string, holds func() bool) {
	if !s.until(sceneTimeout, holds) {
		s.fail("the scenario waits in vain until %s", what)
	}
}

func (s bankScene) awaitHeld(g *gate) {
	s.await("a request is held", func() bool { return len(g.held) > 0 })
}

func (s bankScene) awaitEnd(c *bankCall) {
	s.await(fmt.Sprint(c, " ends"), func() bool { return c.outcome != pending })
}

// awaitAnswered runs the simulation until a store answers a request of the given kind. That works only for
// TxnPrepare, TxnDecide, TxnAbort and TxnFinish.
func (s bankScene) awaitAnswered(kind request.Kind) {
	answered := false
	s.onStep = func(k request.Kind, _ *node) { answered = answered || k == kind }
	s.await(fmt.Sprint("a store answers a request of kind ", kind), func() bool { return answered })
	s.onStep = nil
}

// begin sends a call through the first router. Its client does not time out.
func (s bankScene) begin(c *bankCall) *callRun {
	a := &callRun{bank: s.bank, call: c, then: func() {}}
	a.sendTo(s.routers[0])
	return a
}

// run sends a call, and runs the simulation until the call has ended. It then lets one microsecond pass, so that the
// checker sees the next call as strictly later.
func (s bankScene) run(c *bankCall) {
	s.begin(c)
	s.awaitEnd(c)
	s.advance(microsecond)
}

// set returns a transaction that writes the keys unconditionally. A key that is a bank account keeps its balance.
//
// The transaction does not ask for the keys' new versions. Otherwise the router could answer only after all shards
// had applied the writes, and many scenarios delay that step.
func (s bankScene) set(keys ...string) *bankCall {
	c := s.newCall(transaction)
	c.options = transact.Options{NoVersions: true}
	for _, key := range keys {
		c.txn.ThenOps = append(c.txn.ThenOps, s.putOp(key, accountValue(c.number, balance(s.newest(key).value))))
	}
	return c
}

// pay returns a transfer of a fixed amount. The transfer deletes the paying account if its balance becomes zero.
func (s bankScene) pay(from, to string) *bankCall {
	const amount = 5
	c := s.newCall(transaction)
	c.options = transact.Options{NoVersions: true}
	debit := deleteOp(from)
	if left := balance(c.compare(s.bank, from)) - amount; left != 0 {
		debit = s.putOp(from, accountValue(c.number, left))
	}
	c.txn.ThenOps = []*kvpb.TxnOp{debit, s.putOp(to, accountValue(c.number, balance(c.compare(s.bank, to))+amount))}
	return c
}

func (s bankScene) storesOf(id ident.ShardID) (nodes []*node) {
	for _, m := range s.shape.members[id-1] {
		nodes = append(nodes, s.nodes[m])
	}
	return nodes
}

// restart kills the stores of a shard, and starts them at once.
func (s bankScene) restart(id ident.ShardID) {
	for _, n := range s.storesOf(id) {
		n.crash()
		n.start()
	}
}
