package collection

import "github.com/miruvor/miruvor/shard/collection/tree"

// Meter bounds the memory of an op. A shard's state machine must run ops without a Meter, because all replicas must
// get the same result.
type Meter interface {
	// Allow is called before each read of a node and each growth of the reply, with the number of bytes that the op
	// may hold by then. An error ends the op, and Run returns it.
	Allow(bytes int) error
}

// metered connects a call to its Meter. It uses Tree.Work as the estimate of the tree's memory.
type metered struct {
	call  *call
	nodes Nodes
	meter Meter
}

// meter returns the Nodes through which the op must read. If s.Meter is set, each read and each growth of the reply
// first asks that Meter.
func (c *call) meter(s *Stored) Nodes {
	if s.Meter == nil {
		return s.Nodes
	}
	m := &metered{call: c, nodes: s.Nodes, meter: s.Meter}
	c.reply.grows = m
	return m
}

// Node implements Nodes.
func (m *metered) Node(number uint64) ([]byte, error) {
	if err := m.meter.Allow(m.call.tree.Work() + cap(m.call.reply.buf)); err != nil {
		return nil, err
	}
	return m.nodes.Node(number)
}

func (m *metered) replyGrows(bytes int) {
	if err := m.meter.Allow(m.call.tree.Work() + bytes); err != nil {
		tree.Abort(err)
	}
}
