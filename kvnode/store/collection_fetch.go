package store

import (
	"errors"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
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
		if !r.fill(&k.record, fetched.Head, &kvpb.GetRequest{WithHead: true}) {
			return errReplyBudgetFull
		}
		if k.record.Type == collection.String {
			return nil
		}
		c := nodeCollector{from: k, wanted: ask.Number, limit: bound(ask.MaxBytes, maxFetchBytes)}
		err := c.collect(ask.Op, r.at)
		fetched.Nodes = c.nodes
		r.work += int64(c.readBytes)
		return err
	})
	if err == nil && !r.reserveReply(nodeBytes(fetched.Nodes)) {
		err = errReplyBudgetFull
	}
	return &kvpb.Response{Answer: &kvpb.Response_FetchNodes{FetchNodes: fetched}}, err
}

func nodeBytes(nodes []*kvpb.CollectionNode) (bytes int) {
	for _, node := range nodes {
		bytes += len(node.Data)
	}
	return bytes
}

// nodeCollector gathers the parts of a collection that a router needs for an op. A large collection is stored as a
// tree of nodes, and the router requests one of them. The store runs the same op, and collects the requested node and
// those read after it. The router already has the earlier nodes.
//
// If the router has changed its own copy of the collection, the op may never read the requested node on the store.
// The collector then keeps the first nodes that the op reads.
type nodeCollector struct {
	from *keyReader
	// wanted is the number of the node (a stored part of the collection) that the router has requested, or zero.
	wanted uint64
	limit  int // limit bounds the bytes to collect, not counting the part of the collection that the router has requested.

	nodes []*kvpb.CollectionNode
	bytes int
	// reached is set once the op has read the node (a stored part of the collection) that the router has requested.
	reached bool
	// readBytes counts the bytes of the collection that the op has read, to report the request's cost. It includes
	// the parts that are not sent to the router.
	readBytes int
}

// errCollected stops an op early, once enough of the collection has been gathered to fill the response to the router.
var errCollected = errors.New("enough nodes are collected")

func (c *nodeCollector) collect(encoded []byte, at readTime) error {
	c.reached = c.wanted == 0
	if len(encoded) > 0 {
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

// Node reads one node (a stored part of the collection) for the op. If the size limit allows, the collector also
// keeps the node for the router. Node implements collection.Nodes.
func (c *nodeCollector) Node(number uint64) ([]byte, error) {
	data, err := c.from.Node(number)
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

// addWanted adds the node (a stored part of a collection) that the router has requested. It is called if the op did
// not read that node itself.
//
// The node may be missing for two reasons:
//
//   - The router knows an outdated version of the collection. addWanted then adds nothing, and returns nil.
//   - A write has changed the collection during this read. addWanted then returns an error, and the read starts over.
func (c *nodeCollector) addWanted(at readTime) error {
	data, err := c.from.Node(c.wanted)
	if err == nil {
		c.nodes = append(c.nodes, &kvpb.CollectionNode{Number: c.wanted, Data: data})
		return nil
	}
	if !errors.Is(err, errOvertaken) {
		return err
	}
	again := *c.from
	if err := again.readHead(at); err != nil {
		return err
	}
	if again.record.Version != c.from.record.Version {
		return err
	}
	return nil
}
