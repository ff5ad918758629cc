package sim

import (
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
)

// leaseChanges is a scenario that turns leases on and off under faults (R80). It then lets the stores disagree about
// whether leases are on (R81).
type leaseChanges struct {
	*World
	// planLost turns off checkStages, once the scenario has made the stores disagree about leases.
	planLost bool
}

// changesLeases reports whether this seed runs the scenario changeLeases. It must be called before the feature level
// is raised.
func changesLeases(w *World) bool {
	s := &w.shape
	return w.seed%4 == 3 && s.replicas == 3 && !s.quorumLoss && !s.early && w.releases.level >= level.Leases
}

func changeLeases(w *World) {
	c := &leaseChanges{World: w}
	c.checkStages()
	on := w.shape.leases
	for range 4 {
		on = !on
		if w.odds(0.3) {
			c.cutPowerAfterConfirmation(on)
		} else {
			c.delayOneStore()
			c.set(on)
			w.disturbChange()
			c.cutPower(pick(w, w.nodes...))
		}
		if w.odds(0.6) { // otherwise the next change may reverse this one midway
			refusalDuringLease(w)
			c.finish(on)
		}
	}
	c.set(true)
	c.finish(true)
	c.losePlan()
	on = w.odds(0.5)
	c.set(on)
	c.finish(on)
	c.planLost = false
}

// checkStages fails the run if one store uses leases while another does not honour them. It repeats every 2 ms
// for the rest of the run.
func (c *leaseChanges) checkStages() {
	c.after(2*millisecond, c.checkStages)
	var user, ignorer *node
	for _, n := range c.nodes {
		if !n.up() {
			continue
		}
		switch honoured, used := n.store.Durability.Leases(); {
		case used:
			user = n
		case !honoured:
			ignorer = n
		}
	}
	if user != nil && ignorer != nil && !c.planLost {
		c.fail("store %v uses leases, and store %v does not honour them", user.id, ignorer.id)
	}
}

// cutPowerAfterConfirmation cuts a store's power right after the store has confirmed a change of leases, and the
// driver has acted on that confirmation.
func (c *leaseChanges) cutPowerAfterConfirmation(on bool) {
	const limit = 200 * millisecond
	n := pick(c.World, c.nodes...)
	n.stall(syncerLoop, limit)
	c.set(on)
	c.until(limit, func() bool { return !c.durability.plan.GetLeases().IsChanging() })
	c.cutPower(n)
	c.advance(2 * reportEvery)
}

// delayOneStore usually makes one random store apply the next change of the lease setting late.
func (c *leaseChanges) delayOneStore() {
	n, delay := pick(c.World, c.nodes...), c.between(50*millisecond, 600*millisecond)
	switch c.rng.IntN(4) {
	case 0:
		n.crash()
		c.after(delay, n.start)
	case 1:
		c.mute(n, delay)
	case 2:
		n.stall(recorderLoop, delay/2)
	}
}

func (c *leaseChanges) mute(n *node, d Time) {
	n.mute = true
	c.after(d, func() { n.mute = false })
}

func (c *leaseChanges) set(on bool) {
	c.pd.ensureLeader()
	d := c.pd.newest()
	next, err := d.view.Durability().Leases().Change(on)
	if err != nil {
		c.fail("set reads.lease to %t: %v", on, err)
	}
	d.writeDurability(next)
}

// cutPower restarts a store, and keeps the store from reaching the placement driver for a while. The store loses
// power if its shards can survive that. Otherwise only its process crashes.
func (c *leaseChanges) cutPower(n *node) {
	switch {
	case n.logOnDisk:
		c.powerCut(n)
	case c.canLoseLog(n):
		n.losePower(0)
	default:
		n.crash()
	}
	c.mute(n, c.between(20*millisecond, 200*millisecond))
	n.start()
}

// finish expects the change to reach every store.
func (c *leaseChanges) finish(on bool) {
	ended := c.poll(recoveryTimeout, func() bool {
		c.startAll()
		c.pd.ensureLeader()
		for _, n := range c.nodes {
			if !n.up() || n.store.Durability.Report().Revision != c.durability.plan.GetRevision() {
				return false
			}
			if honoured, used := n.store.Durability.Leases(); honoured != on || used != on {
				return false
			}
		}
		return true
	})
	if !ended {
		c.fail("reads.lease is not %t on all stores after %v: %v", on, recoveryTimeout, c.durability.plan)
	}
}

// losePlan turns leases off at a leader's followers alone, as a driver with a restored etcd could.
func (c *leaseChanges) losePlan() {
	_, followers := c.roles()
	if c.failure != "" {
		return
	}
	c.planLost = true
	stray := proto.CloneOf(c.durability.plan)
	stray.Revision++
	stray.Leases = metapb.LeaseStage_LEASE_STAGE_OFF
	for _, n := range followers {
		if n.up() {
			n.store.Durability.Follow(stray)
			n.kick()
		}
	}
	refusalDuringLease(c.World)
}
