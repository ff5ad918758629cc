package sim

import (
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/keys"
)

// consumer simulates a watch: it reads a shard's changes page by page, as a router does. Each page must continue
// exactly where the previous page ended. Every change that the consumer has seen must also still be in the shard's
// history (F5, F10).
type consumer struct {
	world *World
	shard ident.ShardID

	at    *kvpb.FeedPosition // how far the shard's changes have been read; nil means start over
	hint  uint64
	seen  []effect          // the shard's writes up to this simulated watch's position
	state map[string]string // state is this simulated watch's copy of the shard's keys, with all received changes applied.

	asked  int   // asked is the number of the latest request. Responses to earlier requests are ignored.
	store  *node // the store to ask next; nil means any
	paused bool
	// slow makes this simulated watch pause after each page, so that a split can begin and finish between two pages.
	slow bool
	// cursor is zero unless the requests have filters (F29). "filter" is that of the latest request.
	cursor uint64
	filter *keys.Filter
}

// trims reports whether the shards in this run discard their recorded changes so soon that a simulated watch may miss
// some.
func (w *World) trims() bool { return w.watched() && w.seed/4%3 == 0 }

// watched reports whether a run has consumers that follow the shards' changes.
func (w *World) watched() bool {
	if w.majorityScene() != nil {
		return false // a scene starts its own
	}
	if w.shape.splits && !w.shape.bank {
		return w.seed%2 == 0
	}
	return w.seed%4 == 1
}

// feedLimits returns how long a simulated store keeps changes for watches (FeedRetain). It also returns how many
// bytes of them each shard keeps (FeedShardBytes). Zero selects the default.
func (w *World) feedLimits() (time.Duration, int64) {
	if w.trims() {
		return 300 * time.Millisecond, 4 << 10
	}
	return 0, 0
}

func (w *World) startConsumers() {
	ids := append(w.shardIDs(), targetShard)
	for i, id := range ids {
		c := &consumer{world: w, shard: id, slow: w.shape.splits && i == len(ids)-1}
		if w.seed/16%2 == 1 {
			c.cursor = uint64(i + 1)
		}
		w.consumers = append(w.consumers, c)
		w.after(w.between(0, 100*millisecond), c.next)
	}
}

// askPage sends a request for a page of changes to a store, and passes the store's response to the callback.
func (w *World) askPage(n *node, id ident.ShardID, page *kvpb.FeedPageRequest, respond func(*kvpb.Response)) {
	if !n.up() {
		return
	}
	incarnation := n.incarnation
	target := &kvpb.Target{Shard: uint64(id), Epoch: &metapb.Epoch{Generation: max(1, w.pd.generation(id)), Version: w.pd.records[id-1].Version}}
	n.store.Submit(&store.Request{
		Call: &kvpb.Request{Target: target, Call: &kvpb.Request_FeedPage{FeedPage: page}},
		Respond: func(_ *store.Request, r *kvpb.Response) {
			if n.incarnation == incarnation && n.up() {
				w.mark('F', uint64(n.id), r.GetFeedPage().GetReached().GetVersion(), uint64(r.GetError().GetReason()))
				if reached := r.GetFeedPage().GetReached(); reached != nil {
					w.checker.checkDurable(n, id, point{sequence: w.checker.sequence(id, reached.Version)}, "a watch")
				}
				respond(r)
			}
		},
	})
	n.kick()
}

func (c *consumer) next() {
	w := c.world
	c.followSplits()
	c.asked++
	asked, n := c.asked, c.store
	c.store = nil
	again := func(d Time) {
		w.after(d, func() {
			if c.asked == asked {
				c.next()
			}
		})
	}
	if n == nil {
		n = pick(w, w.nodes...)
	}
	if c.paused || !n.up() {
		again(10 * millisecond)
		return
	}
	again(150 * millisecond)
	page := &kvpb.FeedPageRequest{After: c.at, Hint: c.hint, WaitMs: 100, MaxBytes: pick[uint32](w, 0, 1, 100), Cursor: c.cursor}
	if c.filter = c.chooseFilter(); c.filter != nil {
		page.Filter = &kvpb.FeedFilter{Prefixes: c.filter.Prefixes}
	}
	w.askPage(n, c.shard, page, func(r *kvpb.Response) {
		if c.asked != asked || c.paused {
			return
		}
		c.receive(n, r)
		if c.slow && r.GetFeedPage() != nil && !w.pd.settling {
			c.asked++ // Cancel the retry that was scheduled above. It runs only if c.asked is unchanged.
			w.after(w.between(50*millisecond, 600*millisecond), c.next)
			return
		}
		again(w.between(100*microsecond, 8*millisecond))
	})
}

// chooseFilter selects up to three keys that the shard has written, or their beginnings.
func (c *consumer) chooseFilter() *keys.Filter {
	if c.cursor == 0 || len(c.seen) == 0 {
		return nil
	}
	w := c.world
	prefixes := make([][]byte, w.rng.IntN(4))
	for i := range prefixes {
		key := pick(w, c.seen...).key
		prefixes[i] = []byte(key[:max(0, len(key)-pick(w, 0, 0, 0, 1))])
	}
	return keys.NewFilter(prefixes, false)
}

// passUnsent advances this simulated watch over the writes that its page must leave out, up to a sequence number. It
// takes those that the filter excludes from the checker, so that its copy of the keys stays complete.
func (c *consumer) passUnsent(h *history, upTo uint64) {
	for {
		c.passForeign(h, upTo)
		next := uint64(len(c.seen) + 1)
		if next > upTo || h.at(next) == nil || c.filter.Selects([]byte(h.at(next).key)) {
			return
		}
		c.seen = append(c.seen, *h.at(next))
		h.at(next).applyTo(c.state)
	}
}

func (c *consumer) receive(n *node, r *kvpb.Response) {
	w := c.world
	switch page := r.GetFeedPage(); {
	case page != nil:
		c.checkPage(n, page)
		c.at, c.hint, c.store = page.Reached, page.Hint, n
	case r.GetError().GetReason() == kvpb.Reason_REASON_HISTORY_GONE:
		if !w.trims() && w.pd.records[c.shard-1].GetFormation().NewestLoss() <= c.at.GetGeneration() {
			w.fail("shard %v: store %v refuses the position %v, although nothing was trimmed or lost", c.shard, n.id, c.at)
		}
		c.at, c.store = nil, n
	}
}

func (c *consumer) checkPage(n *node, page *kvpb.FeedPageResponse) {
	w, x := c.world, c.world.checker
	h, end := x.historyIn(c.shard, page.Reached.Generation), x.sequence(c.shard, page.Reached.Version)
	hasLed := slices.ContainsFunc(slices.Collect(maps.Values(h.leaders)), func(p ident.PeerID) bool { return p.Store() == n.id })
	switch {
	case !hasLed && w.shape.replicas > 1:
		w.fail("shard %v: store %v serves a page and has never led (F6)", c.shard, n.id)
	case end > uint64(len(h.effects)):
		w.fail("shard %v: a page reaches sequence %d of %d", c.shard, end, len(h.effects))
	case c.at == nil:
		c.seen, c.state = slices.Clone(h.effects[:end]), stateAfter(h.effects[:end])
	case c.at.Generation != page.Reached.Generation && !slices.EqualFunc(c.seen, h.effects[:min(len(c.seen), len(h.effects))], sameEffect):
		w.fail("shard %v: generation %d serves the position %v, and has lost changes before it", c.shard, page.Reached.Generation, c.at)
	default:
		c.takeChanges(h, page.Changes)
		c.passUnsent(h, end)
		if uint64(len(c.seen)) != end {
			w.fail("shard %v: a page reaches sequence %d, and its changes end at %d", c.shard, end, len(c.seen))
		}
	}
}

func (c *consumer) takeChanges(h *history, changes []byte) {
	w := c.world
	var change keys.Change
	for rest := (keys.Page{Bytes: changes}); len(rest.Bytes) > 0; {
		err := rest.Next(&change)
		sequence := w.checker.sequence(c.shard, rest.Version)
		c.passUnsent(h, sequence)
		due := uint64(len(c.seen) + 1)
		if err != nil || sequence != due || h.at(due) == nil {
			w.fail("shard %v: a consumer gets sequence %d instead of %d (%v)", c.shard, sequence, due, err)
			return
		}
		want := h.at(due)
		got := effect{key: string(change.Key), value: string(change.Value), deleted: change.Deleted, expiry: change.Expiry}
		if change.LacksValue() && (change.Length > keys.MaxStoredValue || want.typ == collection.Chunked) && change.Length == len(want.shownValue()) {
			// The change leaves out a large value, and gives only its length. The length is right, so fill in the
			// expected value. A real router would fetch the value separately.
			got.value = want.shownValue()
		}
		if change.Type == want.typ.Visible() && got.value == want.shownValue() {
			got.value = want.value // A watch gets no value for a change to a collection, so there is none to compare.
		}
		if !sameEffect(got, *want) {
			w.fail("shard %v: the change at sequence %d is %v, and the effect was %v", c.shard, due, &got, want)
		}
		c.seen = append(c.seen, got)
		got.applyTo(c.state)
	}
}

func sameEffect(a, b effect) bool {
	return a.key == b.key && a.value == b.value && a.deleted == b.deleted && a.expiry == b.expiry
}

func (e *effect) applyTo(state map[string]string) {
	if state[e.key] = e.value; e.deleted {
		delete(state, e.key)
	}
}

func stateAfter(effects []effect) map[string]string {
	state := map[string]string{}
	for i := range effects {
		if !effects[i].foreign {
			effects[i].applyTo(state)
		}
	}
	return state
}

// caughtUp reports whether this simulated watch has received all of the shard's changes, and its copy of the keys
// equals the shard's current state.
func (c *consumer) caughtUp() bool {
	all := c.world.checker.history(c.shard).effects
	return c.at != nil && c.world.pd.records[c.shard-1].Serves() && len(c.seen) == len(all) && maps.Equal(c.state, stateAfter(all))
}

// checkConsumers checks that all simulated watches catch up with their shards after the last fault.
func (w *World) checkConsumers() {
	behind := func() int { return slices.IndexFunc(w.consumers, func(c *consumer) bool { return !c.caughtUp() }) }
	w.poll(settleTimeout, func() bool { return behind() < 0 })
	if i := behind(); i >= 0 {
		w.fail("a consumer of shard %v is at sequence %d, %v after the last fault", w.consumers[i].shard, len(w.consumers[i].seen), settleTimeout)
	}
}

func (w *World) pauseConsumers(paused bool) {
	for _, c := range w.consumers {
		c.paused = paused
	}
}

// withConsumers adds simulated watches to a scenario, if the run has watches. It may also replace the scenario with one
// that specifically tests watches.
func (w *World) withConsumers(p scenario) scenario {
	if !w.watched() {
		return p
	}
	if !w.shape.splits && !w.shape.bank && !w.shape.early && !w.shape.moves && w.shape.replicas == 3 {
		switch {
		case w.quorumLoss() && w.odds(0.7):
			p = scenario{name: "two recoveries", act: twoRecoveries}
		case w.trims() && w.odds(0.5):
			p = scenario{name: "trimmed history", act: trimmedHistory, chaos: true}
		case w.shape.quiesceAfter > 0 && !w.trims() && w.odds(0.5):
			p = scenario{name: "quiesced leader cut off", act: quiescedLeaderCutOff}
		}
	}
	act := p.act
	p.name += ", watched"
	p.act = func(w *World) {
		w.startConsumers()
		if act != nil {
			act(w)
		}
	}
	return p
}

// twoRecoveries tests watches that resume after a recovery. It pauses the simulated watches, and causes a power
// failure that may lose changes which they have already seen. In half of the runs, a second recovery without data
// loss follows before the watches resume.
func twoRecoveries(w *World) {
	w.focusClients()
	w.advance(w.between(300*millisecond, 500*millisecond))
	w.pauseConsumers(true)
	for round := range 1 + w.rng.IntN(2) {
		generation := w.pd.generation(targetShard)
		for _, m := range w.shape.members[targetShard-1] {
			n := w.nodes[m]
			if round == 0 {
				n.machineCrash()
			} else {
				n.crash()
				n.loseLog()
			}
			w.after(w.between(5*millisecond, 50*millisecond), n.start)
		}
		w.poll(recoveryTimeout, func() bool { return w.pd.generation(targetShard) > generation && w.leader(targetShard) != nil })
		w.advance(w.between(200*millisecond, 400*millisecond))
	}
	w.pauseConsumers(false)
	w.spreadClients()
	w.advance(200 * millisecond)
}

// trimmedHistory tests a watch that resumes just as the shard trims its old changes. The watch must either get every
// change that it has missed, or be told that some are gone.
//
// The scenario pauses one simulated watch for about as long as the shard retains changes. A second watch stays
// active, so that the shard keeps recording new changes.
func trimmedHistory(w *World) {
	w.focusClients()
	for range 3 {
		w.advance(200 * millisecond)
		w.consumers[0].paused = true
		w.advance(w.between(200*millisecond, 700*millisecond))
		w.consumers[0].paused = false
	}
	w.spreadClients()
}

// quiescedLeaderCutOff checks that a watch's request for changes does not wake a quiesced Raft group. It also checks
// that such a request stops waiting for changes when the leader is cut off (F7).
func quiescedLeaderCutOff(w *World) {
	defer func() { w.clientsPaused = false; w.pauseConsumers(false) }()
	c := w.consumers[0]
	w.clientsPaused = true
	if w.advance(300 * millisecond); !w.poll(second, c.caughtUp) {
		return
	}
	w.pauseConsumers(true)
	// Check that a watch's request does not wake the idle Raft group. An expiring key may wake the group by
	// coincidence, so fail the run only if the group wakes on every try.
	const tries = 4
	for try := 1; ; try++ {
		leader := w.quiescedLeader()
		if leader == nil {
			return
		}
		h, waits := w.checker.history(targetShard), true
		end := &kvpb.FeedPosition{Generation: c.at.Generation, Version: c.at.Version + uint64(len(h.effects)-len(c.seen))}
		w.askPage(leader, targetShard, &kvpb.FeedPageRequest{After: end, WaitMs: 30_000}, func(*kvpb.Response) { waits = false })
		if !w.until(2*tick, func() bool { return !leader.quiesced() }) {
			w.network.isolate(leader.id)
			if !w.until(wakeTimeout, func() bool { return !waits }) {
				w.fail("a page still waits at store %v, %v after it was cut off", leader.id, wakeTimeout)
			}
			w.network.heal()
			return
		}
		if try == tries {
			w.fail("each waiting page wakes shard %v", targetShard)
			return
		}
	}
}
