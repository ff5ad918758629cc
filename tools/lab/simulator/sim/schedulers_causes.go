package sim

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	pdoperation "github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/schedule"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// causes holds the reasons that the schedulers have to act. The simulated stores have no real disks, routers or
// administrators, so [causes.paint] writes these into the drivers' surveys. A zero ID stands for none.
type causes struct {
	world *World

	requests []schedule.AdminRequest
	paused   []string
	// full has a disk that is almost full, so its followers take no entries. dead does not start.
	full, dead ident.StoreID
	// light has a low weight, and near has the only router.
	draining, light, near ident.StoreID
	large                 ident.ShardID
	busy                  []ident.ShardID

	// done counts the operations that each scheduler has completed.
	done map[string]int
}

// The sizes that the schedulers see.
const (
	paintedDiskBytes  = 1 << 40
	paintedShardBytes = 1 << 20
	paintedLargeBytes = 16 << 30
)

// causeOf returns a function that gives a scheduler work on a store, or nil if the simulator does not know the
// scheduler.
func (c *causes) causeOf(scheduler string) func(n *node) {
	w := c.world
	return map[string]func(*node){
		pdoperation.Admin:          c.request,
		"repair":                   c.kill,
		"drain":                    func(n *node) { c.draining = n.id },
		schedule.LocalityScheduler: func(n *node) { c.near = n.id },
		"leaders":                  func(n *node) { c.light = n.id },
		"balance":                  c.fill,
		"hot":                      c.heat,
		schedule.SplitScheduler:    func(*node) { c.large = pick(w, w.shardIDs()...) },
	}[scheduler]
}

func (w *World) schedulerScenario() scenario {
	if w.seed%3 == 1 {
		return scenario{name: "a voter holds up a removal", act: heldUpRemoval, chaos: w.odds(0.3)}
	}
	return scenario{name: "schedulers", chaos: true, act: func(w *World) {
		startMoving(w)
		// One scheduler first works undisturbed, because few leaders and shards are at rest among many causes.
		w.advance(300 * millisecond)
		all := schedule.All()
		w.causes.begin(all[w.seed/3%uint64(len(all))].Name)
		w.advance(second)
		w.causes.change()
		w.advance(w.shape.faultDuration / 2)
	}}
}

// change adds or ends a cause now and then, until the faults end.
func (c *causes) change() {
	w := c.world
	if w.pd.settling {
		return
	}
	switch name := pick(w, schedule.All()...).Name; {
	case w.odds(0.1):
		c.end()
	case w.odds(0.1):
		c.paused = []string{name}
	default:
		c.begin(name)
	}
	w.after(w.between(50*millisecond, 400*millisecond), c.change)
}

// begin gives a scheduler work.
func (c *causes) begin(scheduler string) {
	w, cause := c.world, c.causeOf(scheduler)
	if cause == nil {
		w.fail("the simulator gives the scheduler %s no work: add it to causeOf", scheduler)
		return
	}
	n := pick(w, w.nodes...)
	w.tracef("%s gets work on store %v", scheduler, n.id)
	cause(n)
}

// end ends all causes.
func (c *causes) end() {
	full, dead := c.full, c.dead
	*c = causes{world: c.world, done: c.done}
	for _, n := range c.world.nodes {
		if n.id == dead {
			n.start()
		}
		if n.id == full {
			c.showDisk(n)
		}
	}
}

// request asks for a move to a store, or for a further replica on it, which repair then finds surplus.
func (c *causes) request(n *node) {
	w := c.world
	r := schedule.AdminRequest{Shard: pick(w, w.shardIDs()...), Action: pdpb.ShardAction_SHARD_ACTION_ADD_REPLICA, To: n.id}
	members := w.shape.members[r.Shard-1]
	if w.odds(0.5) && !slices.Contains(members, int(n.id)-1) {
		r.Action, r.From = pdpb.ShardAction_SHARD_ACTION_MOVE, w.nodes[pick(w, members...)].id
	}
	c.requests = []schedule.AdminRequest{r}
}

// pending returns the requests that are still to be granted. A move whose target has become a member for another
// reason would be a mere removal, which an administrator may ask for but the checker forbids. So that move ends too.
func (c *causes) pending(survey *cluster.Survey) []schedule.AdminRequest {
	c.requests = slices.DeleteFunc(c.requests, func(r schedule.AdminRequest) bool {
		sh := survey.Shard(r.Shard)
		return sh == nil || (sh.Peer(r.To) != nil && sh.Peer(r.To).Votes())
	})
	return c.requests
}

// heat makes the shards busy that a store leads.
func (c *causes) heat(n *node) {
	c.busy = slices.DeleteFunc(c.world.shardIDs(), func(id ident.ShardID) bool { return c.world.leader(id) != n })
}

func (c *causes) kill(n *node) {
	if c.dead == 0 {
		c.dead = n.id
		n.crash()
	}
}

func (c *causes) fill(n *node) {
	if c.full == 0 {
		c.full = n.id
		c.showDisk(n)
	}
}

// showDisk tells a store how much room its disk has.
func (c *causes) showDisk(n *node) {
	switch {
	case !n.up():
	case n.id == c.full:
		n.store.SetDiskRoom(peerpb.DiskRoom_DISK_ROOM_SCARCE)
	default:
		n.store.SetDiskRoom(peerpb.DiskRoom_DISK_ROOM_UNSPECIFIED)
	}
}

func (c *causes) isPaused(scheduler string) bool {
	return slices.Contains(c.paused, scheduler) || (c.world.pd.settling && scheduler != "repair")
}

// paint adds the causes to a survey. It also hides that stores are unsteady, because they would be avoided for longer
// than a run lasts.
func (c *causes) paint(survey *cluster.Survey) {
	for i := range survey.Stores {
		s := &survey.Stores[i]
		s.Conditions, s.Kernel, s.SteadyFor = 0, fmt.Sprint("machine-", s.ID), schedulerSpeed*s.SteadyFor
		s.Draining, s.DiskLow = s.ID == c.draining, s.ID == c.full
		s.CapacityBytes, s.AvailableBytes = paintedDiskBytes, paintedDiskBytes
		if s.DiskLow {
			s.AvailableBytes = 0
		}
		if s.ID == c.light {
			s.Weight, s.HasWeight = 0.1, true
		}
	}
	traffic := &pdpb.RouterTraffic{Kernel: fmt.Sprint("machine-", c.near), Rates: map[uint64]float32{}, RatePerSample: 0.1}
	survey.Origins = cluster.Origins{Routers: []cluster.RouterInfo{{Traffic: traffic}}}
	for i := range survey.Shards {
		sh := &survey.Shards[i]
		sh.Bytes, sh.Heat = paintedShardBytes, 100
		if sh.ID == c.large {
			sh.Bytes = paintedLargeBytes
		}
		if slices.Contains(c.busy, sh.ID) {
			sh.Heat = 2000
		}
		if c.near != 0 {
			traffic.Rates[uint64(sh.ID)] = 100
		}
	}
}

// heldUpRemoval moves a replica of the only shard to the fourth store, while another voter is dead or has a full disk.
// That voter keeps the former member from leaving, and only the former member can replace it. Neither may wait for the
// other.
func heldUpRemoval(w *World) {
	c := w.causes
	w.awaitWrites(5, second)
	_, followers := w.rolesOfThree()
	holder, former := followers[0], followers[1]
	isMember := func(n *node) bool { return slices.Contains(w.shape.members[0], int(n.id)-1) }
	spare := w.nodes[slices.IndexFunc(w.nodes, func(n *node) bool { return !isMember(n) })]
	c.paused, c.requests = []string{"repair", "balance"}, []schedule.AdminRequest{{Shard: targetShard, From: former.id, To: spare.id}}
	pick(w, c.fill, c.fill, c.kill)(holder)
	startMoving(w)
	if !w.poll(settleTimeout, func() bool { return !isMember(former) }) {
		w.fail("store %v has not left after %v", former.id, settleTimeout)
	}
	c.paused, c.requests = nil, nil
	if !w.poll(2*settleTimeout, func() bool { return isMember(former) && !isMember(holder) }) {
		w.fail("store %v has not replaced store %v after %v", former.id, holder.id, 2*settleTimeout)
	}
}
