package sim

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
)

// Options say how to run.
type Options struct {
	// Dir holds the stores' segments: a directory in memory.
	Dir string
	// Trace, if not nil, hears everything.
	Trace io.Writer
	// SecondOpinion is the real time that porcupine may take for each key; 0
	// leaves it out.
	SecondOpinion time.Duration
}

// Result is what a run came to.
type Result struct {
	Seed    uint64
	Plot    string
	Failure string // "" if nothing was wrong
	Hash    uint64 // equal for two runs of one seed

	Answered, Unknown, Refused int // operations
	Effects, Crashes, Events   int
	Snapshots, Failed          int  // installed, and sent in vain
	Departed                   int  // stores that left a shard for good
	Reformed                   int  // generations behind the first
	Both                       int  // runs with both, in a sum
	Length                     Time // virtual
	Undecided                  int  // keys for which porcupine ran out of time
}

// Run runs one seed. Two runs at a time would share Raft's dice.
func Run(seed uint64, o Options) Result {
	dir, err := os.MkdirTemp(o.Dir, fmt.Sprintf("seed-%d-", seed))
	if err != nil {
		return Result{Seed: seed, Failure: err.Error()}
	}
	defer os.RemoveAll(dir)
	w := newWorld(seed, filepath.Clean(dir), o.Trace)
	plot := w.plot()
	w.happen(func() { w.play(plot) })
	r := w.result(plot.name)
	if w.failure == "" && o.SecondOpinion > 0 {
		r.Undecided = w.secondOpinion(o.SecondOpinion)
		r.Failure = w.failure
	}
	w.stop()
	return r
}

// Lengths of the acts.
const (
	formingTakes = 2 * second
	faultsTake   = 2500 * millisecond
	calmTakes    = 200 * millisecond
	comeBackIn   = 2 * second
	settlesIn    = 5 * second
	comeAnewIn   = 6 * second // if shards may have to be formed anew, perhaps twice
)

// play goes through the acts.
func (w *World) play(p plot) {
	for _, n := range w.nodes {
		n.start()
	}
	w.pd.start()
	if p.begin != nil {
		p.begin(w)
	}
	if !w.shape.early && !w.until(formingTakes, func() bool { return w.pd.formed }) {
		w.fail("the shards are not formed after %v", formingTakes)
	}
	for _, c := range w.clients {
		w.after(w.between(0, 20*millisecond), c.next)
	}
	if p.act != nil {
		p.act(w)
	}
	if p.chaos {
		chaos := w.startPlan()
		w.pd.planForeign()
		w.pass(faultsTake)
		chaos.stopped = true
	}
	w.calm()
}

// calm ends all faults. Every shard must come back, and all its replicas that
// may act must catch up.
func (w *World) calm() {
	w.network.heal()
	comeBackIn := comeBackIn
	if w.perilous() {
		comeBackIn = comeAnewIn
	}
	for _, n := range w.nodes {
		n.mute = false
		n.fuse, n.fault, n.slowTicks, n.deaf = 0, nil, 0, false
		if n.struck {
			n.crash()
		}
		n.start()
	}
	for _, c := range w.clients {
		c.stubborn, c.keen = 0, false
	}
	w.hushed, w.pd.settling = false, true
	w.pass(calmTakes)
	for _, c := range w.clients {
		c.stopped = true
	}
	if !w.until(comeBackIn, func() bool { return w.pd.formed }) {
		w.fail("the shards are not formed %v after the last fault", comeBackIn)
	}
	if w.pd.moving {
		limit := settlesIn
		if w.perilous() {
			limit += comeAnewIn
		}
		if !w.until(limit, func() bool { return w.pd.newest().unsettled() == "" }) {
			w.fail("%s, %v after the last fault", w.pd.newest().unsettled(), limit)
		}
	}
	for _, id := range w.shardIDs() {
		w.mustWrite(id, comeBackIn)
	}
	if !w.until(comeBackIn, func() bool { return w.behind() == "" }) {
		w.fail("%s, %v after the last fault", w.behind(), comeBackIn)
	}
	if !w.until(comeBackIn, w.shardsAtLevel) {
		w.fail("a replica is below level %d, %v after the last fault", w.releases.level, comeBackIn)
	}
	w.witness.unclaimed()
}

// mustWrite writes until somebody acknowledges it.
func (w *World) mustWrite(id ident.ShardID, comeBackIn Time) {
	c := newClient(w, 1000)
	done := false
	var try func()
	try = func() {
		c.do(&operation{shard: id, kind: put, key: fmt.Sprintf("%d/end", id)}, func(o *operation) {
			if done = o.fate == answered; !done {
				try()
			}
		})
	}
	try()
	if !w.until(comeBackIn, func() bool { return done }) {
		w.fail("shard %v takes no write within %v after the last fault", id, comeBackIn)
	}
}

// behind names a replica that is not at the end of its shard's history, or that
// is not a member under its name; "" if there is none.
func (w *World) behind() string {
	for i, id := range w.shardIDs() {
		end := uint64(len(w.witness.history(id).effects))
		for _, m := range w.shape.members[i] {
			n := w.nodes[m]
			if at := n.reached(id).sequence; at != end {
				return fmt.Sprintf("store %v has shard %v only up to sequence %d of %d", n.id, id, at, end)
			}
		}
	}
	for _, n := range w.nodes {
		if why := w.notBack(n); n.lost && why != "" {
			return why
		}
	}
	return ""
}

// notBack names a member of a shard that does not know the store's new name.
func (w *World) notBack(n *node) string {
	for _, own := range n.reports() {
		id := ident.ShardID(own.Shard)
		for _, m := range w.shape.members[id-1] {
			if other := w.nodes[m]; !other.agrees(own) {
				return fmt.Sprintf("store %v lost its log, and store %v does not know its new name for shard %v", n.id, other.id, id)
			}
		}
	}
	return ""
}

// leader is the store that leads a shard in the highest term, nil if none does.
func (w *World) leader(id ident.ShardID) *node {
	var best *node
	term := uint64(0)
	for _, n := range w.nodes {
		if !n.up() {
			continue
		}
		for _, r := range n.store.Report() {
			if ident.ShardID(r.Shard) == id && r.Leader == r.Peer && r.Leader != 0 && r.Term > term {
				best, term = n, r.Term
			}
		}
	}
	return best
}

func (w *World) shardIDs() []ident.ShardID {
	ids := make([]ident.ShardID, w.shape.shards)
	for i := range ids {
		ids[i] = ident.ShardID(i + 1)
	}
	return ids
}

func (w *World) result(plot string) Result {
	r := Result{Seed: w.seed, Plot: plot, Failure: w.failure, Hash: w.hash, Events: w.steps, Length: w.now}
	r.Snapshots, r.Failed, r.Departed, r.Reformed = w.installed, w.sentInVain, w.departed, w.reformed
	for _, o := range w.witness.operations {
		switch o.fate {
		case answered:
			r.Answered++
		case refused:
			r.Refused++
		default:
			r.Unknown++
		}
	}
	for _, id := range w.shardIDs() {
		r.Effects += len(w.witness.history(id).effects)
	}
	for _, n := range w.nodes {
		r.Crashes += max(0, n.life-1)
	}
	return r
}

// stop lets go of what the last lives hold.
func (w *World) stop() {
	for _, n := range w.nodes {
		n.crash()
	}
}
