package sim

import (
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/metapb"
)

// leaseChanges is a scenario that turns leases on and off under faults (R80). It then lets the stores disagree about
// whether leases are on (R81).
type leaseChanges struct {
	*World
	// planLost is set once the scenario has deliberately made the stores disagree on whether leases are on. From then
	// on, checkStages does not fail the run for such a disagreement.
	planLost bool
}

// changesLeases reports whether this seed runs the scenario changeLeases.
func changesLeases(w *World) bool {
	s := &w.shape
	return w.seed%4 == 3 && s.replicas == 3 && !s.quorumLoss && !s.early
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
		// In 60% of the iterations, cause a failover and then wait for the change of the lease setting to finish. In
		// the rest, the next iteration may reverse the change while it is still in progress.
		if w.odds(0.6) {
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

// checkStages fails the run if one store serves reads under leases while another store ignores leases. The second
// store could vote for a new leader before the old leader's lease has expired. Leases are turned on in stages to
// prevent that. The check repeats every 2 ms for the rest of the run.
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

// cutPowerAfterConfirmation tests that a store does not forget a lease setting that it has confirmed. It turns leases
// on or off, and waits until the driver considers the change complete. It then cuts the power of one store.
func (c *leaseChanges) cutPowerAfterConfirmation(on bool) {
	const limit = 200 * millisecond
	n := pick(c.World, c.nodes...)
	n.stall(syncerLoop, limit)
	c.set(on)
	c.until(limit, func() bool { return !c.durability.plan.GetLeases().IsChanging() })
	c.cutPower(n)
	c.advance(2 * reportEvery)
}

// delayOneStore disturbs a random store, so that it applies the next change of the lease setting late. One time in
// four it does nothing.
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

// cutPower cuts a simulated store's power if its shards can survive that, and otherwise only crashes its process. It
// then restarts the store, but keeps it from reporting to the placement driver for a while.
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

// finish waits until every store has turned leases on or off as requested, and fails the run after a timeout.
func (c *leaseChanges) finish(on bool) {
	ended := c.poll(recoveryTimeout, func() bool {
		c.startAll()
		c.pd.ensureLeader()
		if c.planLost {
			// The driver may hear of the lost plan only after the command. Health then asks the administrator to repeat it.
			c.set(on)
		}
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

// losePlan makes the stores disagree about leases: it turns leases off on a shard's followers, but not on its leader.
// In a real cluster, that can happen if etcd is restored to an older state. etcd then loses the plan.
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
