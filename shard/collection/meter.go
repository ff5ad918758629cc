package collection

import "github.com/miruvor/miruvor/shard/collection/tree"

// Meter bounds the memory of an op, and may abort the op. A shard's state machine must run ops without a Meter, or an
// op could fail on one replica and succeed on another.
type Meter interface {
	// Allow is called before the op reads a node or enlarges its reply. The argument is an estimate of the op's total
	// memory use. If Allow returns an error, the op ends and Run returns that error.
	Allow(bytes int) error
}

// metered enforces an op's memory limit. It calls Meter.Allow before the op reads a node or enlarges its reply. It
// estimates the nodes' memory by Tree.Work, which is roughly the bytes read so far.
type metered struct {
	call  *call
	nodes Nodes
	meter Meter
	// streams is true for a long read that keeps none of the nodes that it passes.
	streams bool
}

// meter puts the op under the memory limit s.Meter, if that is set. It returns the reader through which the op must
// load the nodes.
func (c *call) meter(op *Op, s *Stored) Nodes {
	if s.Meter == nil {
		return s.Nodes
	}
	m := &metered{call: c, nodes: s.Nodes, meter: s.Meter, streams: c.long && op.Code.streams()}
	c.reply.grows = m
	return m
}

// Node reads a node, after checking that the op is within its memory limit.
func (m *metered) Node(number uint64) ([]byte, error) {
	if err := m.meter.Allow(m.memory(cap(m.call.reply.buf))); err != nil {
		return nil, err
	}
	return m.nodes.Node(number)
}

func (m *metered) replyGrows(bytes int) {
	if err := m.meter.Allow(m.memory(bytes)); err != nil {
		tree.Abort(err)
	}
}

func (m *metered) memory(replyBytes int) int {
	if m.streams {
		return 2 * replyBytes // a reply is copied when it grows or is sorted
	}
	return m.call.tree.Work() + replyBytes
}
