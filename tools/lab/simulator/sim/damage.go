package sim

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// badBlocks simulates corrupt disk blocks that make the reads of one space fail (R45). They disappear when the space
// is dropped.
type badBlocks struct {
	// odds is the chance that a read fails. Sending a snapshot of the space always fails, because that reads every
	// block.
	odds float64
	// "state" is true if the bad blocks also make the replica's state record unreadable when the store starts. That
	// record holds the replica's applied index.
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

// damageSomeCopy sometimes gives a random replica unreadable disk blocks. Only a third of the runs have this fault.
// Repeated calls may leave a shard without an intact replica. To let such a shard recover, the blocks become readable
// again when the other faults end.
func (p *injector) damageSomeCopy() {
	w := p.world
	if w.seed%3 == 1 && w.pd.formed && w.odds(0.2) {
		n := p.someLeader()
		// Sometimes also make the disk too small for a second copy of the shard. The store must then discard its
		// replica before it can receive a snapshot. That can cost the shard its majority, so do it only if the run
		// allows a loss of quorum.
		n.smallDisk.on = w.shape.quorumLoss && w.seed%2 == 0
		n.damageCopy(pick(w, w.shardIDs()...), badBlocks{odds: pick(w, 0.02, 0.2, 1)})
	}
}

// isDamageOfOnlyCopy reports whether a fault is the right answer to a bad block, because no other replica could serve.
func (w *World) isDamageOfOnlyCopy(d *kvpb.ErrorDetail) bool {
	return w.shape.replicas == 1 && strings.Contains(d.Message, errBadBlock.Error())
}

// endDamage makes the store's simulated bad disk blocks readable again.
//
// A shard's only replica stays suspended after a bad read until its store restarts. So in a run with one replica per
// shard, endDamage crashes a store that had bad blocks, to force that restart.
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

type damageableView struct {
	engine.View
	node *node
}

func (v damageableView) fails() bool {
	b, damaged := v.node.badBlocks[v.Space()]
	return damaged && v.node.up() && v.node.world.odds(b.odds)
}

func (v damageableView) Get(key []byte) ([]byte, bool, error) {
	if v.fails() || (v.node.badBlocks[v.Space()].state && bytes.Equal(key, keys.State)) {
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
