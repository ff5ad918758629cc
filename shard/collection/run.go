package collection

import (
	"cmp"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/internal/past"
)

// Nodes reads the stored B+tree nodes of one collection. It returns an error if a node is missing.
type Nodes = tree.Nodes

// Stored is what a key holds when an op begins.
type Stored struct {
	// Exists is false if the key is absent or has expired.
	Exists bool
	Type   Type
	// Body is the content of the key's record. For a string it is the value. For a collection it is the header,
	// followed by the root node of the elements' B+tree.
	Body  []byte
	Nodes Nodes
	// Now is the shard's time in ms since 1970, for an op that has no Time of its own.
	Now uint64
	// Meter bounds the op's memory. It may be nil.
	Meter Meter
	// Large runs the op with the limits of a large job.
	Large bool
	// Short says that the caller has a fallback for [Result.Long]. The op then gives up early.
	Short bool
	// longReplyBytes is the limit on the reply of a [LongRead], and zero for any other op.
	longReplyBytes int
	// WantsEdit asks Run to report in Result.Edit which elements the op has changed.
	WantsEdit bool
	// Edit is the draft with the data of the op, which must be its [Draft.ShortOp].
	Edit *Draft
	// Level is the shard's feature level, on which a few ops depend (L3). Zero means the newest.
	Level level.Level
}

// Effect is what an op does to its key.
type Effect uint8

const (
	// Unchanged means that there is nothing to store.
	Unchanged Effect = iota
	// Updated means that the op has changed the existing collection. The caller must store Result.Body and any
	// changed tree nodes.
	Updated
	// Created means that the op has created a new collection. The caller must store it without an expiry, in place of
	// whatever the key held. A string that has become a bitmap keeps its expiry.
	Created
	// Deleted means that the op has removed the last element. The caller must delete the whole stored collection. The
	// Result does not list the individual B+tree nodes to delete.
	Deleted
)

// Result is the outcome of an op.
type Result struct {
	// Reply is the op's reply. If the op was refused, it holds the Redis error.
	Reply   Reply
	Refused Reason
	// Long says that the op was refused at a limit that a [LongRead] or a job does not have (C34).
	Long   bool
	Effect Effect
	// Type, Body and Changes are set if the effect is Updated or Created. They may share memory with the op.
	Type Type
	Body []byte
	tree.Changes
	// Patches replaces those three for an op on a [Text], whose effect is Updated even if it creates the key.
	Patches []Patch
	// Edit holds the positions of the elements that the op has changed, as an encoded edit.Edit. It is set only for
	// updates of large collections, and lets a backup read just those elements.
	Edit []byte
	// Work is the cost of the op: roughly the bytes that it has processed in the tree (see Tree.Work), plus the size
	// of its reply. It is set even if the op was refused.
	Work int
	// KeepsVersion says that the op has changed no element and overwritten no node, so the key needs no new version (C36).
	KeepsVersion bool
}

// Run executes an op on the stored collection s. It returns errors from s.Nodes and s.Meter unchanged. Any other
// error means corrupt data, and wraps ErrCorrupt.
func Run(op *Op, s Stored) (Result, error) {
	result, err := run(op, s, &treeLimits)
	if result.Refused != 0 && cmp.Or(s.Level, level.Newest) < past.NamedLimits {
		result.Reply = result.Reply.withoutSuffix()
	}
	return result, err
}

// call is the state of one op. If the op is refused, all its changes are discarded.
type call struct {
	// tree is the B+tree that stores the collection's elements. It is empty if the key does not exist.
	tree   *tree.Tree
	exists bool
	typ    Type
	// short and large are those of Stored, and long is true within a LongRead.
	short, large, long bool
	header
	// "now" is the time that the op treats as the present, in ms since 1970. The op's sender can fix it with Op.Time.
	// Otherwise the caller of Run supplies it in Stored.Now.
	now   uint64
	seed  uint64
	reply Builder
	level level.Level
	// keepsVersion is set by an op that changes no element. It becomes Result.KeepsVersion.
	keepsVersion bool
	// An op on a string reads a text, and collects its changes as patches. It has a tree only for a bitmap.
	text    text
	patches []Patch
	budget  Meter // of Stored
}

func run(op *Op, s Stored, limits *tree.Limits) (Result, error) {
	if err := op.Validate(); err != nil {
		return refused(err, 0)
	}
	if runsOnText(op, &s) {
		return OpenText(s).Run(op)
	}
	spec := &table[op.Code]
	replacing := spec.does&replaces != 0 || beginsLoad(op) || (op.Code.OnString() && s.Type != Bitmap)
	c := &call{exists: s.Exists && !replacing, typ: spec.typ, now: cmp.Or(op.Time, s.Now), seed: op.Seed, level: cmp.Or(s.Level, level.Newest)}
	c.reply.limit = cmp.Or(s.longReplyBytes, MaxReply)
	c.short, c.large, c.long = s.Short, s.Large, s.longReplyBytes > 0
	if s.Large {
		c.reply.limit, limits = MaxLargeReply, enlarged(*limits)
	}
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
		err = c.open(s.Body, c.meter(op, &s), limits)
	}
	if err != nil {
		return refused(err, 0)
	}
	defer c.tree.Close()
	if c.level >= past.Large {
		c.tree.LimitInlineKeys(inlineKeyBytes.Get())
	}
	before, entriesBefore := c.header, uint64(0)
	tracks := s.WantsEdit && c.exists && c.hasEdits()
	if tracks {
		entriesBefore = c.tree.Len()
		c.tree.Track()
	}
	err = tree.Guard(func() error {
		if op.Code.OnString() {
			return c.runOnBitmap(op, &s)
		}
		return spec.run(c, op)
	})
	if err != nil {
		return c.refuse(op, limits, err)
	}
	result := Result{Reply: c.reply.Reply(), Work: c.work()}
	if c.tree.Changed() || c.header != before || op.Code == Load {
		c.commit(&result, s.Exists)
	}
	if s.Edit != nil {
		deferFreedValues(&result.Changes)
	}
	if tracks && result.Effect == Updated {
		result.Edit = c.encodeEdit(before, entriesBefore)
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

// commit is called after an op has changed the collection. It records in the result whether the collection was
// created, updated or deleted, and what the caller must store.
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
	if c.keepsVersion {
		c.tree.Renumber()
		result.KeepsVersion = true
	}
	var space [96]byte
	result.Type = c.typ
	result.Body, result.Changes = c.tree.Commit(c.header.append(space[:0]))
}

func (c *call) size() uint64 {
	if size := layouts[c.typ].size; size != nil {
		return size(c)
	}
	return c.tree.Len()
}

// refused converts a *Refusal into a Result with an error reply. Any other error is returned unchanged.
func refused(err error, work int) (Result, error) {
	reason := ReasonOf(err)
	if reason == 0 {
		return Result{}, err
	}
	return Result{Reply: ErrorReply(err), Refused: reason, Work: work}, nil
}
