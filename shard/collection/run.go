package collection

import (
	"cmp"
	"errors"

	"github.com/miruvor/miruvor/shard/collection/tree"
)

// Nodes reads the nodes of one collection. A missing node is an error.
type Nodes = tree.Nodes

// Stored is what a key holds when an op begins.
type Stored struct {
	// Exists is false if the key is absent or has expired.
	Exists bool
	Type   Type
	// Body is the value of a string. For a collection, it is the part of the key's record (the head) that this
	// package encodes.
	Body  []byte
	Nodes Nodes
	// Now is the shard's time in ms since 1970, for an op that has no Time of its own.
	Now uint64
	// Meter bounds the op's memory. It may be nil.
	Meter Meter
	// WantsEdit asks for Result.Edit.
	WantsEdit bool
	// NoFieldExpiry is set while the shard's feature level is below level.FieldExpiry.
	NoFieldExpiry bool
}

// Effect is what an op does to its key.
type Effect uint8

const (
	// Unchanged means that there is nothing to store.
	Unchanged Effect = iota
	// Updated means a new body, and maybe new nodes, for the same collection.
	Updated
	// Created means a new collection without an expiry. It replaces whatever the key held.
	Created
	// Deleted means that the last element is gone. The caller deletes the key as it was before the op.
	Deleted
)

// Result is the outcome of an op.
type Result struct {
	// Reply is an error value if the op was refused.
	Reply   Reply
	Refused Reason
	Effect  Effect
	// Type, Body and Changes are set if the effect is Updated or Created. They may share memory with the op.
	Type Type
	Body []byte
	tree.Changes
	// Edit, unless nil, is the encoded edit.Edit of an op that has updated a large collection.
	Edit []byte
	// Work is the tree's Work plus the bytes of the reply that the op has built. It counts even if the op was
	// refused.
	Work int
}

// Run executes an op. A returned error either comes unchanged from s.Nodes or s.Meter, or wraps ErrCorrupt.
func Run(op *Op, s Stored) (Result, error) { return run(op, s, &treeLimits) }

// call is the state of one op. If the op is refused, all its changes are discarded.
type call struct {
	// tree is empty if the key is absent.
	tree   *tree.Tree
	exists bool
	typ    Type
	header
	// now is the op's time.
	now   uint64
	seed  uint64
	reply Builder

	noFieldExpiry bool
}

func run(op *Op, s Stored, limits *tree.Limits) (Result, error) {
	if err := op.Validate(); err != nil {
		return refused(err, 0)
	}
	if op.Code == Footprint && s.Exists && s.Type == String {
		return footprintOfString(s.Body), nil
	}
	spec := &table[op.Code]
	replacing := spec.does&replaces != 0 || beginsLoad(op)
	c := &call{exists: s.Exists && !replacing, typ: spec.typ, now: cmp.Or(op.Time, s.Now), seed: op.Seed, noFieldExpiry: s.NoFieldExpiry}
	c.reply.bounded = true
	var err error
	switch {
	case !c.exists:
		c.tree, err = tree.Open(nil, nil, limits)
	case !spec.accepts(s.Type):
		err = errWrongType
	case op.Code != Load && op.Code != Size && IsLoading(s.Body):
		err = errLoading
	default:
		c.typ = s.Type
		err = c.open(s.Body, c.meter(&s), limits)
	}
	if err != nil {
		return refused(err, 0)
	}
	defer c.tree.Close()
	before, entriesBefore := c.header, uint64(0)
	tracks := s.WantsEdit && c.exists && c.hasEdits()
	if tracks {
		entriesBefore = c.tree.Len()
		c.tree.Track()
	}
	err = tree.Guard(func() error { return spec.run(c, op) })
	if errors.Is(err, tree.ErrTooMuch) {
		err = tooMuchWork(cmp.Or(spec.remedy, smallerReply))
	}
	if err != nil {
		return refused(err, c.work())
	}
	result := Result{Reply: c.reply.Reply(), Work: c.work()}
	if c.tree.Changed() || c.header != before || op.Code == Load {
		c.commit(&result, s.Exists)
	}
	if tracks && result.Effect == Updated {
		result.Edit = c.encodeEdit(entriesBefore)
	}
	return result, nil
}

func (c *call) open(body []byte, nodes Nodes, limits *tree.Limits) error {
	h, state, err := parseHeader(body)
	if err != nil {
		return err
	}
	c.header = h
	c.tree, err = tree.Open(state, nodes, limits)
	return err
}

func (c *call) work() int { return c.tree.Work() + len(c.reply.Reply()) }

// commit completes the result of an op that has written something.
func (c *call) commit(result *Result, keyExists bool) {
	if c.size() == 0 && !layouts[c.typ].keepsEmpty {
		if keyExists {
			result.Effect = Deleted
		}
		return
	}
	result.Effect = Created
	if c.exists {
		result.Effect = Updated
	}
	var space [96]byte
	result.Type = c.typ
	result.Body, result.Changes = c.tree.Commit(c.header.append(space[:0]))
}

// size is the number of elements.
func (c *call) size() uint64 {
	if size := layouts[c.typ].size; size != nil {
		return size(c)
	}
	return c.tree.Len()
}

// refused turns a refusal into a result, and returns any other error.
func refused(err error, work int) (Result, error) {
	refusal, ok := errors.AsType[*Refusal](err)
	if !ok {
		return Result{}, err
	}
	var b Builder
	b.Error(refusal.Text)
	return Result{Reply: b.Reply(), Refused: refusal.Reason, Work: work}, nil
}
