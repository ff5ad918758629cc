package sim

import (
	"math/rand/v2"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// "releases" chooses the software release of each simulated store and driver. Half of the runs start at the newest
// feature level. The other half start at the floor. There, each restart may upgrade or downgrade the restarted
// process, until the cluster's level is raised. In half of those, the shards begin below the floor.
type releases struct {
	// rng is separate from World.rng, so that drawing releases does not change the faults of a seed.
	rng   *rand.Rand
	level level.Level // the cluster's feature level, as stored in etcd
	// ofNewShards is the highest level at which the first shards are formed. Below the floor, they stand for the data of
	// an earlier release, and must rise before they serve (L22).
	ofNewShards level.Level
	// finishing is set once processes may start only with the newest release.
	finishing bool
}

func newReleases(seed uint64) releases {
	r := releases{rng: rand.New(rand.NewPCG(seed, 0x6c6576656c)), level: level.Newest, ofNewShards: level.Newest}
	if r.rng.IntN(2) == 0 {
		r.level = level.Oldest
		if r.rng.IntN(2) == 0 {
			r.ofNewShards = level.First + level.Level(r.rng.IntN(int(level.Oldest-level.First)))
		}
	}
	return r
}

func (r *releases) beginAtNewest() { r.level, r.ofNewShards = level.Newest, level.Newest }

// next draws the highest feature level that a starting process supports. The result is never below the cluster's
// level, because such a process would be refused at registration.
func (r *releases) next() level.Level {
	if r.finishing || r.rng.IntN(4) > 0 {
		return level.Newest
	}
	return r.level
}

// install chooses at random which software release a simulated driver runs, and how long the driver waits before it
// raises the feature level.
func (r *releases) install(d *driver) {
	d.view.SetDrivers([]cluster.Process{{Name: "driver", Start: d.number, Newest: r.next()}})
	d.view.SetRaiseAfter(time.Duration(r.rng.IntN(600)) * time.Millisecond)
	if s := &d.pd.world.shape; s.splits || s.bank {
		d.view.SetRaiseAfter(0)
	}
}

// raiseLevel raises the cluster's feature level when the driver's cluster.View says that a raise is due.
func (d *driver) raiseLevel() {
	w := d.pd.world
	due := d.view.DueLevel(w.wallTime())
	if !d.leads() || due <= w.releases.level {
		return
	}
	for _, n := range w.nodes {
		if n.newest < due {
			w.fail("the level is raised to %d while store %v supports only %d", due, n.id, n.newest)
		}
	}
	w.tracef("the cluster is at level %d", due)
	w.releases.level = due
	d.view.SetLevel(due)
}

// peerLevel returns the highest feature level that a store supports. Real stores learn that level in their handshake.
func (w *World) peerLevel(id ident.StoreID) level.Level { return w.nodes[id-1].newest }

// checkLevel fails the run if written data needs a higher feature level than the cluster has. Such data would prevent
// a rollback to the previous release (L11).
func (w *World) checkLevel(what string, l level.Level) {
	if l > w.releases.level {
		w.fail("%s needs level %d, and the cluster is at level %d", what, l, w.releases.level)
	}
}

// checkEntry checks that an entry is well formed, and that its header names exactly the feature level that its
// commands and its other fields need (L2, L5).
func (w *World) checkEntry(h command.Header, d command.Decoder) {
	w.checkLevel("an entry", h.Level)
	empty, _, _ := command.Decode(command.AppendHeader(nil, command.Header{HistoryID: h.HistoryID, ColdStart: h.ColdStart})) // A header alone is valid.
	needed := empty.Level
	for c := new(command.Command); d.Next(c); {
		needed = max(needed, c.Level())
	}
	if err := d.Err(); err != nil || needed != h.Level {
		w.fail("an entry of level %d holds commands of level %d (%v)", h.Level, needed, err)
	}
}

// checkState checks the level of a replica's state. Simulated shards begin empty, so one below the floor has no write (L22).
func (w *World) checkState(s fsm.State) {
	w.checkLevel("a stored state", s.Level)
	if s.Level < level.Oldest && s.Sequence != 0 {
		w.fail("a shard has applied a write at level %d, which is below the floor", s.Level)
	}
}

// shardsAreAt reports whether every replica of every shard has reached a feature level.
func (w *World) shardsAreAt(l level.Level) bool {
	for _, id := range w.shardIDs() {
		for _, m := range w.shape.members[id-1] {
			for _, r := range w.nodes[m].reports() {
				if r.Shard == uint64(id) && level.Of(r.Level) < l {
					return false
				}
			}
		}
	}
	return true
}

// twoReleases restarts stores under load, each with either an old release or the new one. The last restart happens at
// about the time when the cluster's feature level rises. Finally the scenario upgrades all stores and the driver.
func twoReleases(w *World) {
	for range 2 + w.rng.IntN(5) {
		n := pick(w, w.nodes...)
		n.crash()
		w.advance(w.between(0, 50*millisecond))
		n.start()
		w.advance(w.between(0, 300*millisecond))
	}
	w.finishUpgrade()
}

// finishUpgrade restarts the driver and each old store with the newest release, and waits for the newest feature level.
func (w *World) finishUpgrade() {
	w.releases.finishing = true
	for _, n := range w.nodes {
		if n.newest < level.Newest {
			n.crash()
			n.start()
		}
	}
	w.pd.newest().dead = true
	w.pd.ensureLeader()
	if !w.until(settleTimeout, func() bool { return w.releases.level == level.Newest }) {
		w.fail("the level is not raised %v after the upgrade", settleTimeout)
	}
}
