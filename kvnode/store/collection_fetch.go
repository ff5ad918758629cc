package store

import (
	"bytes"
	"errors"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
)

// fetchNodes returns parts of a collection to a router that is running an op on it. A large collection is stored as a
// tree of nodes, and the router asks for a node that it lacks. The response has the key's own record, that node, and
// the nodes that the op reads next (C14). A missing node thus costs the router one round trip, however deep the tree
// is.
func (r *Request) fetchNodes(ask *kvpb.FetchNodesRequest) (*kvpb.Response, error) {
	var fetched *kvpb.FetchNodesResponse
	err := r.readKey(ask.Key, func(k *keyReader) error {
		fetched = &kvpb.FetchNodesResponse{Head: &kvpb.GetResponse{}}
		r.addShardState(fetched.Head)
		if !k.exists {
			return nil
		}
		// Reset the reply's size. readKey reruns this callback after a concurrent write, and the bytes of the
		// abandoned try must not count.
		r.reservation.used = 0
		err := r.fill(&k.record, nil, fetched.Head, &kvpb.GetRequest{WithHead: true, WithChunks: true})
		if err != nil || fetched.Head.Type == kvpb.ValueType_VALUE_TYPE_STRING {
			return err
		}
		c := nodeCollector{from: k, source: k, wanted: ask.Number, limit: bound(ask.MaxBytes, maxFetchBytes)}
		if !k.record.IsHead() {
			c.source = collection.Undivided(k.record.Value)
			k.record = k.record.AsChunked()
		}
		err = c.collect(ask, r.at)
		fetched.Nodes = c.nodes
		r.countOp(c.readBytes)
		return err
	})
	if err == nil && !r.reserveReply(nodeBytes(fetched.Nodes)) {
		err = errReplyBudgetFull
	}
	return &kvpb.Response{Answer: &kvpb.Response_FetchNodes{FetchNodes: fetched}}, err
}

func nodeBytes(nodes []*kvpb.CollectionNode) (size int) {
	for _, node := range nodes {
		size += len(node.Data)
	}
	return size
}

// nodeCollector gathers the data that a router needs to run an op on a collection. A large collection is stored as a
// tree of nodes, and the router requests the first node that it lacks. The store runs the same op, to learn which
// nodes the router will need next. For example, if the op reads nodes A, B and C, a request for B returns B and C.
//
// On the store, the op may never reach the requested node, because the store lacks the router's uncommitted changes.
// The collector then keeps the first nodes that the op reads.
type nodeCollector struct {
	from *keyReader
	// source is that reader, or a large string that is still one record.
	source collection.Nodes
	// wanted is the number of the node that the router has requested, or zero.
	wanted uint64
	limit  int // limit bounds the bytes to collect, not counting the part of the collection that the router has requested.

	nodes []*kvpb.CollectionNode
	bytes int
	// reached is set once the op has read the node that the router has requested.
	reached bool
	// readBytes is the total size of the collection data that was read, whether or not it goes into the response. It
	// is reported as the cost of the request.
	readBytes int
}

// errCollected stops an op early, once enough of the collection has been gathered to fill the response to the router.
var errCollected = errors.New("enough nodes are collected")

func (c *nodeCollector) collect(ask *kvpb.FetchNodesRequest, at readTime) error {
	if len(ask.Subtrees) > 0 {
		return c.addSubtrees(ask.Subtrees, at)
	}
	c.reached = c.wanted == 0
	if encoded := ask.Op; len(encoded) > 0 {
		op, err := collection.ParseOp(encoded)
		if err != nil {
			return malformedOp{err}
		}
		if _, err := c.from.run(&op, encoded, c, at.leader); err != nil && !errors.Is(err, errCollected) {
			return err
		}
	}
	if c.reached {
		return nil
	}
	return c.addWanted(at)
}

// Node implements collection.Nodes. A running op calls it to load one node. Node also adds that node to the response
// for the router, if c.limit allows.
func (c *nodeCollector) Node(number uint64) ([]byte, error) {
	data, err := c.source.Node(number)
	if err != nil {
		return nil, err
	}
	c.readBytes += len(data)
	node := &kvpb.CollectionNode{Number: number, Data: data}
	switch {
	case number == c.wanted && !c.reached:
		c.nodes, c.bytes, c.reached = []*kvpb.CollectionNode{node}, 0, true
	case c.bytes+len(data) <= c.limit:
		c.nodes = append(c.nodes, node)
		c.bytes += len(data)
	case c.reached:
		return nil, errCollected
	}
	return data, nil
}

// addSubtrees serves an op of a large job. Running that op again for each response would take quadratic time (X33).
func (c *nodeCollector) addSubtrees(roots []uint64, at readTime) error {
	nodes, err := tree.ReadSubtrees(c.source, roots, c.limit)
	for _, node := range nodes {
		c.nodes = append(c.nodes, &kvpb.CollectionNode{Number: node.Number, Data: node.Data})
		c.readBytes += len(node.Data)
	}
	return c.unlessOutdated(err, at)
}

// addWanted adds the requested node to the response for the router. It is needed if running the router's op has not
// loaded that node.
func (c *nodeCollector) addWanted(at readTime) error {
	data, err := c.source.Node(c.wanted)
	if err == nil {
		c.nodes = append(c.nodes, &kvpb.CollectionNode{Number: c.wanted, Data: data})
	}
	if errors.Is(err, collection.ErrNoChunk) {
		return nil
	}
	return c.unlessOutdated(err, at)
}

// unlessOutdated drops the error for a node that is missing because the router knows an outdated head of the
// collection. If a write or a prune has changed the collection during this read, the error stays, and the read starts over.
func (c *nodeCollector) unlessOutdated(err error, at readTime) error {
	if !errors.Is(err, errOvertaken) {
		return err
	}
	again := *c.from
	if err := again.readHead(at); err != nil {
		return err
	}
	if again.record.Version != c.from.record.Version || !bytes.Equal(again.record.Value, c.from.record.Value) {
		return err
	}
	return nil
}
