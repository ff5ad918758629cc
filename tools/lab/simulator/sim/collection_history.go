package sim

import (
	"bytes"
	"fmt"
	"maps"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
	fsmeffect "github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
)

// contents is what a collection's key holds after a write, and which call made that write.
type contents struct {
	nodes nodeMap // nodes holds the nodes of the collection's B+tree, including those that the tree no longer refers to.
	text  string  // the value of a chunked string

	// These fields say which client call made the write, and which of its operations did. The call is nil in two
	// cases:
	//   - The write removed expired hash fields.
	//   - The key was deleted by something other than a collection op, for example by a plain Delete.
	call  *bankCall
	index int
	// If an op has made the write, these fields hold the op, its reply, and whether the key existed.
	op    *collection.Op
	reply collection.Reply
	found bool
}

type nodeMap map[uint64][]byte

// Node returns the B+tree node with the given number from the checker's copy of a collection. It implements
// collection.Nodes.
func (m nodeMap) Node(number uint64) ([]byte, error) {
	data, ok := m[number]
	if !ok {
		return nil, fmt.Errorf("the copy has no node %d", number)
	}
	return data, nil
}

func (m nodeMap) apply(c *tree.Changes) {
	for _, number := range c.Freed {
		delete(m, number)
	}
	for _, node := range c.Written {
		m[node.Number] = node.Data
	}
}

// stored returns the key's state after the write e, in the form that an op takes as input. If e is nil, the key is
// absent.
func (e *effect) stored(nowMs uint64) collection.Stored {
	if e == nil || e.deleted {
		return collection.Stored{Now: nowMs}
	}
	if e.typ == collection.Chunked {
		return collection.Stored{Exists: true, Body: []byte(e.contents.text)}
	}
	return collection.Stored{Exists: true, Type: e.typ, Body: []byte(e.value), Nodes: e.contents.nodes, Now: nowMs}
}

// firstFieldExpiry returns the earliest expiry time among the fields of the hash after this write. It returns 0 if
// the key holds no hash, or if no field has an expiry.
func (e *effect) firstFieldExpiry() uint64 {
	if e == nil || e.deleted || e.typ != collection.Hash {
		return 0
	}
	return collection.FirstFieldExpiry([]byte(e.value))
}

func (e *effect) awaitsPrune() bool {
	return !e.deleted && e.typ == collection.SortedSet && collection.NextPrune([]byte(e.value)) != 0
}

// prunedTo returns the state after this write once the shard has pruned it so far that it has the given head. A prune is
// no write, so the history lacks it (C36). The result is e if no number of prunes leads to that head.
func (e *effect) prunedTo(head string) *effect {
	for at := e; at.value != head && at.awaitsPrune(); {
		// The time of a step only decides when the next one is due.
		pauseMs := collection.NextPrune([]byte(at.pruned(0).value))
		at = at.pruned(max(collection.NextPrune([]byte(head)), pauseMs) - pauseMs)
		if at.value == head {
			return at
		}
	}
	return e
}

func (e *effect) pruned(nowMs uint64) *effect {
	result, err := collection.Run(&collection.Op{Code: collection.ZPrune}, e.stored(nowMs))
	invariant.NoError(err, "prune the copy of a sorted set")
	next := *e
	next.value, next.contents = string(result.Body), &contents{nodes: maps.Clone(e.contents.nodes)}
	next.contents.nodes.apply(&result.Changes)
	return &next
}

// shownValue returns the value that a scan or a watch shows after this write. For a collection, that value is empty.
func (e *effect) shownValue() string {
	if e.typ == collection.Chunked {
		return e.contents.text
	}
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

// View returns a view of a space. Reads through the view fail if they hit simulated bad disk blocks. In runs with
// collections, the view also reports the state machine's writes to the checker. In those runs it sometimes lets the
// simulated store apply log entries in the middle of a read.
func (t tap) View(s engine.Space) (engine.View, error) {
	view, err := t.Engine.View(s)
	if err != nil {
		return nil, err
	}
	view = damageableView{view, t.node}
	if t.node.world.collections == nil {
		return orderedView{view, t.node}, nil
	}
	return observedView{view, t.node}, nil
}

// writeID names a write on a store.
type writeID struct {
	space    engine.Space
	sequence uint64
}

var _ fsm.Observer = observedView{}

// Observe implements fsm.Observer. It remembers each write to a collection's key, so that the checker can see the
// write when its batch commits.
func (v observedView) Observe(sequence, version uint64, c fsmeffect.Change) {
	orderedView(v).Observe(sequence, version, c)
	id := writeID{v.Space(), sequence}
	delete(v.node.observed, id)
	if !isCollectionKey(string(c.Key)) {
		return
	}
	if c.KeepsVersion {
		v.node.world.collections.counts.Prunes++
		return
	}
	e := &effect{key: string(c.Key), deleted: c.Deleted, source: &opSource{}}
	if !c.Deleted {
		c.Record.Version = version
		e.value = string(keys.AppendRecord(nil, c.Record))
	}
	if c.Op != nil {
		e.source = &opSource{op: bytes.Clone(c.Op.Encoded), nowMs: c.Op.NowMs}
	}
	if c.String != nil {
		e.source = &opSource{op: bytes.Clone(c.String.Op), nowMs: c.String.NowMs}
	}
	if c.Replaced.IsCollection() {
		e.source.head = string(c.Replaced.Value)
	}
	v.node.observed[id] = e
}

// opSource holds the encoded op that made a write, and the shard's time at which the op ran. opSource.op is empty if
// no op made the write.
type opSource struct {
	op    []byte
	nowMs uint64
	head  string // of the collection that the write has found
}

// GetMany reads the given keys. If a read request asks for a node of a collection's B+tree, GetMany sometimes lets
// the simulated store apply log entries first. That simulates another goroutine committing writes in the middle of
// the read (C7).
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

func (n *node) read() bool {
	n.reading = true
	defer func() { n.reading = false }()
	return n.stepper.Read()
}

// The checker needs to see every write to a collection, but an engine batch holds only each key's final record. So
// the simulator collects those writes separately, in n.observed. addObserved merges them into the batch's other
// writes (t.effects), in the order of their sequence numbers.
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
	before = before.prunedTo(e.source.head)
	switch c := e.contents; {
	case len(e.source.op) > 0:
		x.replayOp(before, e)
	case e.deleted:
	case e.expiry != 0:
		c.call, c.found = x.expiries[e.expiry], true
		if c.call == nil || before.deleted || (before.value != e.value && e.typ != collection.Chunked) || before.typ.Visible() != e.typ.Visible() {
			x.fail("%q gets the expiry %d, and no call has asked for just that", e.key, e.expiry)
			return
		}
		c.index, c.nodes = len(c.call.txn.ThenOps)-1, before.contents.nodes
		if e.typ == collection.Chunked {
			x.setText(e, []byte(before.shownValue()))
		}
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
	switch op.Code {
	case collection.HReap:
		x.counts.Reaps++
	case collection.ZPrune:
		x.fail("a prune gives %q the new version %d", e.key, e.version)
	default:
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
	case op.Code.OnString():
		c.reply = result.Reply
		x.replayEdit(before, e, result.Patches)
		return
	case !e.deleted && (string(result.Body) != e.value || result.Type != e.typ || e.expiry != before.expiry):
		x.fail("%s of %v leaves %q with another head or expiry than its copy", op.Code, c.call, e.key)
	}
	c.reply, c.nodes = result.Reply, nodeMap{}
	if result.Effect == collection.Updated {
		c.nodes = maps.Clone(before.contents.nodes)
	}
	c.nodes.apply(&result.Changes)
	x.counts.Ops++
	if !e.deleted && c.isDeep(result.Body) {
		x.counts.DeepTrees++
	}
}

// isDeep reports whether a collection's B+tree has at least three levels, that is, whether the root's first child is
// an inner node.
func (c *contents) isDeep(body []byte) bool {
	children, err := collection.Children(body)
	if err != nil || len(children) == 0 || tree.IsValue(children[0]) {
		return false
	}
	children, err = tree.Children(c.nodes[children[0]])
	return err == nil && len(children) > 0 && !tree.IsValue(children[0])
}
