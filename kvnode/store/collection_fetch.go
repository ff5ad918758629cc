package store

import (
	"errors"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
)

// fetchNodes serves a router that runs an op on a collection and lacks a node of the collection's tree. It returns
// the key's head record, that node, and the nodes that the op reads next (C14). A miss thus costs the router one
// round trip, however deep the tree is.
func (r *Request) fetchNodes(ask *kvpb.FetchNodesRequest) (*kvpb.Response, error) {
	var fetched *kvpb.FetchNodesResponse
	err := r.readKey(ask.Key, func(k *keyReader) error {
		fetched = &kvpb.FetchNodesResponse{Head: &kvpb.GetResponse{}}
		r.addShardState(fetched.Head)
		if !k.exists {
			return nil
		}
		r.reservation.used = 0 // readKey calls this function again after a concurrent write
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

// nodeCollector collects the nodes that an op reads, starting at the node that the router has requested. The router
// already has the nodes that the op reads earlier. The op may never read the requested node, if the router has
// changed its own copy of the collection. The collector then keeps the first nodes that the op reads.
type nodeCollector struct {
	from   *keyReader
	wanted uint64 // the number of the requested node, or zero
	limit  int    // the most bytes to collect in addition to the requested node

	nodes   []*kvpb.CollectionNode
	bytes   int
	reached bool // true once the op has reached the requested node
	// readBytes counts the bytes of all nodes read, including the nodes before the requested node. Each fetch for a
	// long op reads those earlier nodes again.
	readBytes int
}

// errCollected stops an op when its further nodes would exceed the nodeCollector's limit.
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

// Node implements collection.Nodes.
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

// addWanted reads the requested node although the op did not need it. The router may know the node's number from an
// older version of the collection, so the node may be gone. That is no error, unless the collection has changed
// during this read, which must then start over.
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
