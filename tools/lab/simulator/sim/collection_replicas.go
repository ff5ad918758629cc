package sim

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsmtest"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// checkNodes checks the B+tree nodes of the collections in a space. Each node must have exactly one owner: a
// collection, or a record that marks the node for deletion. The collections must also match the checker's history.
func (x *collections) checkNodes(n *node, id ident.ShardID, view engine.View, effects []effect) {
	if err := fsmtest.CheckCollections(view); err != nil {
		x.fail("store %v, shard %v: %v", n.id, id, err)
		return
	}
	newest := map[string]*effect{}
	for i := range effects {
		newest[effects[i].key] = &effects[i]
	}
	for _, k := range x.keys() {
		if e := newest[k.name]; e != nil && !e.deleted && e.typ != collection.String {
			if err := compareNodes(view, e); err != nil {
				x.fail("store %v, shard %v, key %q: %v", n.id, id, e.key, err)
			}
		}
	}
}

// compareNodes compares the B+tree nodes that the engine stores for a collection with the checker's own copy of those
// nodes.
func compareNodes(view engine.View, e *effect) (differs error) {
	value, _, err := view.Get(keys.AppendData(nil, []byte(e.key)))
	if err != nil {
		return err
	}
	head, err := keys.ParseRecord(value)
	if err != nil {
		return err
	}
	e = e.prunedTo(string(head.Value))
	stored := collection.Stored{Exists: true, Type: e.typ, Body: []byte(e.value), Nodes: e.contents.nodes}
	err = collection.Check(stored, func(number uint64) {
		key := keys.NodeKey(partition.Of([]byte(e.key)), head.Collection, number)
		value, _, unread := view.Get(key[:])
		_, data, malformed := keys.ParseNode(value)
		if err := cmp.Or(unread, malformed); err != nil || !bytes.Equal(data, e.contents.nodes[number]) {
			differs = fmt.Errorf("node %d differs from its copy (%v)", number, err) //nolint:errorlint // it may be nil
		}
	})
	return cmp.Or(err, differs)
}

// settle waits until the shards have freed the storage of all deleted collection elements. It then checks the
// replicas' data and the clients' calls.
func (x *collections) settle() {
	if !x.poll(settleTimeout, func() bool { return x.unsettled() == "" }) {
		x.fail("%s, %v after the last fault", x.unsettled(), settleTimeout)
		return
	}
	for _, id := range x.shardIDs() {
		var first uint64
		for i, m := range x.shape.members[id-1] {
			n := x.nodes[m]
			space := engine.Space(n.rows[id].GetSpace())
			state, _, err := n.load(space)
			if err != nil {
				x.fail("store %v cannot read shard %v: %v", n.id, id, err)
				return
			}
			x.checker.checkContents(n, id, space, state)
			_, sum := n.sumRecords(space, keys.Nodes)
			if i == 0 {
				first = sum
			}
			if sum != first {
				x.fail("the nodes of shard %v differ between store %v and its first member", id, n.id)
			}
		}
	}
	x.checkCalls()
}

func (x *collections) unsettled() string {
	for _, k := range x.keys() {
		if e := x.newest(k.name); e.expiry != 0 || e.firstFieldExpiry() != 0 {
			return fmt.Sprintf("%q is not reaped", k.name)
		}
	}
	for _, id := range x.shardIDs() {
		for _, m := range x.shape.members[id-1] {
			n := x.nodes[m]
			if key := x.unprunedKey(n, engine.Space(n.rows[id].GetSpace())); key != "" {
				return fmt.Sprintf("store %v has not pruned %q", n.id, key)
			}
			if count, _ := n.sumRecords(engine.Space(n.rows[id].GetSpace()), keys.Garbage); count > 0 {
				return fmt.Sprintf("store %v has %d garbage records in shard %v", n.id, count, id)
			}
			if count, _ := n.sumRecords(engine.Space(n.rows[id].GetSpace()), keys.Pieces); count > 0 {
				return fmt.Sprintf("store %v has %d pieces of transactions in shard %v", n.id, count, id)
			}
		}
	}
	return x.behind()
}

// unprunedKey returns a key of the space whose sorted set has stale names, or "".
func (x *collections) unprunedKey(n *node, space engine.Space) string {
	view, err := n.engine.View(space)
	if err != nil {
		x.fail("store %v cannot read space %d: %v", n.id, space, err)
		return ""
	}
	defer view.Release()
	for _, k := range x.keys() {
		value, _, _ := view.Get(keys.AppendData(nil, []byte(k.name))) // checkContents reports a record that is unreadable
		if r, _ := keys.ParseRecord(value); r.Type == collection.SortedSet && collection.NextPrune(r.Value) != 0 {
			return k.name
		}
	}
	return ""
}

// sumRecords counts and hashes the records with a prefix.
func (n *node) sumRecords(space engine.Space, prefix keys.Prefix) (count int, sum uint64) {
	view, err := n.engine.View(space)
	if err != nil {
		n.world.fail("store %v cannot read space %d: %v", n.id, space, err)
		return 0, 0
	}
	defer view.Release()
	it, err := view.Iterate(prefix.Bounds())
	if err != nil {
		n.world.fail("store %v cannot read space %d: %v", n.id, space, err)
		return 0, 0
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		count++
		sum = sum*fnvPrime + hashBytes(it.Key()) ^ hashBytes(it.Value())
	}
	return count, sum
}
