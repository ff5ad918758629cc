package sim

import (
	"bytes"
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// badBlocks is the damage of one space (R45). It lasts until the space is dropped.
type badBlocks struct {
	// odds is the chance that a read fails. A snapshot always fails, because it reads everything.
	odds float64
	// state says that the record of the applied state is damaged too, so that a starting store cannot read that
	// record.
	state bool
}

var errBadBlock = fmt.Errorf("%w: a simulated bad block", engine.ErrDamaged)

// damageCopy damages the data of the node's running replica of a shard, if it has one.
func (n *node) damageCopy(id ident.ShardID, b badBlocks) {
	row := n.rows[id]
	if row.GetState() != localpb.ReplicaState_REPLICA_STATE_RUNNING {
		return
	}
	if n.badBlocks == nil {
		n.badBlocks = map[engine.Space]badBlocks{}
	}
	n.world.tracef("the copy of shard %v on store %v is damaged: %+v", id, n.id, b)
	n.badBlocks[engine.Space(row.Space)] = b
}

// damageSomeCopy damages a random replica, in a third of the seeds. Repeated calls may damage all replicas of a
// shard, so the damage is removed when the other faults end.
func (p *injector) damageSomeCopy() {
	w := p.world
	if w.seed%3 == 1 && w.pd.formed && w.odds(0.2) {
		n := p.someLeader()
		// A replica whose data is dropped to make room must rejoin with a new ID.
		n.smallDisk.on = w.shape.quorumLoss && w.seed%2 == 0
		n.damageCopy(pick(w, w.shardIDs()...), badBlocks{odds: pick(w, 0.02, 0.2, 1)})
	}
}

// endDamage makes all blocks readable again. If shards have only one replica, it also crashes a damaged store,
// because a shard's only replica stays suspended until a restart.
func (n *node) endDamage() {
	if len(n.badBlocks) > 0 && n.world.shape.replicas == 1 {
		n.crash()
	}
	clear(n.badBlocks)
	n.smallDisk.on = false
}

// awaitRebuilds waits until every replica with damaged data has been rebuilt, and fails the run after a timeout.
func (w *World) awaitRebuilds() {
	if !w.poll(2*recoveryTimeout, func() bool { return w.suspendedReplica() == "" }) {
		w.fail("%s, %v after the last fault", w.suspendedReplica(), 2*recoveryTimeout)
	}
}

// suspendedReplica describes a suspended replica that still has to be rebuilt, or returns "".
func (w *World) suspendedReplica() string {
	for _, n := range w.nodes {
		for _, r := range n.reports() {
			if r.Rebuilding {
				return fmt.Sprintf("store %v has not rebuilt shard %d (%s)", n.id, r.Shard, r.Suspended)
			}
		}
	}
	return ""
}

// damageableView fails the reads that meet the bad blocks of its space.
type damageableView struct {
	engine.View
	node *node
}

func (v damageableView) fails() bool {
	b, damaged := v.node.badBlocks[v.Space()]
	return damaged && v.node.up() && v.node.world.odds(b.odds)
}

func (v damageableView) Get(key []byte) ([]byte, bool, error) {
	if v.fails() || v.node.badBlocks[v.Space()].state && bytes.Equal(key, keys.State) {
		return nil, false, errBadBlock
	}
	return v.View.Get(key)
}

func (v damageableView) GetMany(all [][]byte, found func(i int, value []byte, ok bool)) error {
	if v.fails() {
		return errBadBlock
	}
	return v.View.GetMany(all, found)
}

func (v damageableView) Iterate(lower, upper []byte) (engine.Iterator, error) {
	if v.fails() {
		return nil, errBadBlock
	}
	return v.View.Iterate(lower, upper)
}

func (v damageableView) Export() (engine.Iterator, error) {
	if _, damaged := v.node.badBlocks[v.Space()]; damaged {
		return nil, errBadBlock
	}
	return v.View.Export()
}
