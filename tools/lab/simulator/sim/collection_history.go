package sim

import (
	"bytes"
	"fmt"
	"maps"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
	fsmeffect "github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
)

// contents is what a collection's key holds after a write, and which call made that write.
type contents struct {
	nodes nodeMap // the collection's nodes, including those that have become garbage

	// call is the client call that made the write, and the field index is the operation's position in that call. The
	// call is nil for a deletion that no op has made, and for the removal of expired fields.
	call  *bankCall
	index int
	// If an op has made the write, these fields hold the op, its reply, and whether the key existed.
	op    *collection.Op
	reply collection.Reply
	found bool
}

type nodeMap map[uint64][]byte

// Node implements collection.Nodes.
func (m nodeMap) Node(number uint64) ([]byte, error) {
	data, ok := m[number]
	if !ok {
		return nil, fmt.Errorf("the copy has no node %d", number)
	}
	return data, nil
}

// stored returns the key's state after this effect, as the input for an op. A nil effect is an absent key.
func (e *effect) stored(nowMs uint64) collection.Stored {
	if e == nil || e.deleted {
		return collection.Stored{Now: nowMs}
	}
	return collection.Stored{Exists: true, Type: e.typ, Body: []byte(e.value), Nodes: e.contents.nodes, Now: nowMs}
}

// firstFieldExpiry is zero unless the effect leaves a hash with a field that expires.
func (e *effect) firstFieldExpiry() uint64 {
	if e == nil || e.deleted || e.typ != collection.Hash {
		return 0
	}
	return collection.FirstFieldExpiry([]byte(e.value))
}

// shownValue returns the value that a scan or a watch shows after this write. For a collection, that value is empty.
func (e *effect) shownValue() string {
	if e.typ != collection.String {
		return ""
	}
	return e.value
}

// observedView wraps an engine view in runs with collections, so that the checker sees each write of a state machine.
type observedView struct {
	engine.View
	node *node
}

// View returns a view through which the checker sees the writes of state machines. The view may also apply writes in
// the middle of a read.
func (t tap) View(s engine.Space) (engine.View, error) {
	view, err := t.Engine.View(s)
	if err != nil {
		return nil, err
	}
	view = damageableView{view, t.node}
	if t.node.world.collections == nil {
		return view, nil
	}
	return observedView{view, t.node}, nil
}

// writeID names a write on a store.
type writeID struct {
	space    engine.Space
	sequence uint64
}

var _ fsm.Observer = observedView{}

// Observe implements fsm.Observer.
func (v observedView) Observe(sequence, version uint64, c fsmeffect.Change) {
	id := writeID{v.Space(), sequence}
	delete(v.node.observed, id)
	if !isCollectionKey(string(c.Key)) {
		return
	}
	e := &effect{key: string(c.Key), deleted: c.Deleted, source: &opSource{}}
	if !c.Deleted {
		c.Record.Version = version
		e.value = string(keys.AppendRecord(nil, c.Record))
	}
	if c.Op != nil {
		e.source = &opSource{bytes.Clone(c.Op.Encoded), c.Op.NowMs}
	}
	v.node.observed[id] = e
}

// opSource holds the encoded op that made a write, and the shard's time at which the op ran. The field op is empty if
// no op made the write.
type opSource struct {
	op    []byte
	nowMs uint64
}

// GetMany sometimes runs the appliers just before a reader gets a tree node. That simulates applier goroutines which
// commit in the middle of a read (C7).
func (v observedView) GetMany(all [][]byte, found func(i int, value []byte, ok bool)) error {
	if n := v.node; n.reading && len(all) == 1 && keys.Prefix(all[0][0]) == keys.Nodes && n.world.odds(0.5) {
		n.overtakeReader()
	}
	return v.View.GetMany(all, found)
}

func (n *node) overtakeReader() {
	n.reading = false
	for _, l := range n.loops {
		if l.kind == applierLoop && l.stall <= n.world.now && l.body() {
			n.world.collections.counts.Overtaken++
		}
	}
	n.reading = true
}

// read steps the reader.
func (n *node) read() bool {
	n.reading = true
	defer func() { n.reading = false }()
	return n.stepper.Read()
}

// addObserved merges the observed writes on collections into the writes of a batch, in the order of their sequence
// numbers. Writes on collections cannot be read from the batch itself, which has only the last head of each key, and
// no op.
func (n *node) addObserved(t *touched, from, to uint64) {
	others := t.effects
	t.effects = nil
	for sequence := from + 1; sequence <= to; sequence++ {
		id := writeID{t.space, sequence}
		if e := n.observed[id]; e != nil {
			t.effects = append(t.effects, *e)
			delete(n.observed, id)
		} else if len(others) > 0 {
			t.effects, others = append(t.effects, others[0]), others[1:]
		}
	}
	t.effects = append(t.effects, others...)
}

// replay finds the client call that made a new write, and computes what the key holds after that write.
func (x *collections) replay(before, e *effect) {
	e.contents = &contents{}
	switch c := e.contents; {
	case len(e.source.op) > 0:
		x.replayOp(before, e)
	case e.deleted:
	case e.expiry != 0:
		c.call, c.found = x.expiries[e.expiry], true
		if c.call == nil || before.deleted || before.value != e.value || before.typ != e.typ {
			x.fail("%q gets the expiry %d, and no call has asked for just that", e.key, e.expiry)
			return
		}
		c.index, c.nodes = len(c.call.txn.ThenOps)-1, before.contents.nodes
	case e.typ == collection.String:
		c.call, c.index = x.operationOf(uint64(putNumber(e.value)))
	default:
		x.fail("the head of %q has changed without an op", e.key)
	}
}

func (x *collections) replayOp(before, e *effect) {
	op, err := collection.ParseOp(e.source.op)
	if err != nil {
		x.fail("%q is written by a bad op: %v", e.key, err)
		return
	}
	c, now := e.contents, e.source.nowMs
	if op.Code == collection.HReap {
		x.counts.Reaps++
	} else {
		c.call, c.index = x.operationOf(op.Seed)
	}
	c.op, c.found = &op, !before.deleted && (before.expiry == 0 || before.expiry > now)
	if !c.found {
		before = &effect{deleted: true}
	}
	result, err := collection.Run(&op, before.stored(now))
	switch {
	case err != nil:
		x.fail("%s of %v fails on the copy of %q: %v", op.Code, c.call, e.key, err)
	case result.Effect == collection.Unchanged || e.deleted != (result.Effect == collection.Deleted):
		x.fail("%s of %v writes %q (deleted is %v), and has the effect %d on the copy", op.Code, c.call, e.key, e.deleted, result.Effect)
	case !e.deleted && (string(result.Body) != e.value || result.Type != e.typ || e.expiry != before.expiry):
		x.fail("%s of %v leaves %q with another head or expiry than its copy", op.Code, c.call, e.key)
	}
	c.reply, c.nodes = result.Reply, nodeMap{}
	if result.Effect == collection.Updated {
		c.nodes = maps.Clone(before.contents.nodes)
	}
	for _, number := range result.Freed {
		delete(c.nodes, number)
	}
	for _, node := range result.Written {
		c.nodes[node.Number] = node.Data
	}
	x.counts.Ops++
	if !e.deleted && c.isDeep(result.Body) {
		x.counts.DeepTrees++
	}
}

// isDeep reports whether the first child of the root is an inner node.
func (c *contents) isDeep(body []byte) bool {
	children, err := collection.Children(body)
	if err != nil || len(children) == 0 || tree.IsValue(children[0]) {
		return false
	}
	children, err = tree.Children(c.nodes[children[0]])
	return err == nil && len(children) > 0 && !tree.IsValue(children[0])
}
