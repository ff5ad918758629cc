package effect

import (
	"errors"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
)

// OpChange describes an op that has changed a collection. It includes the changes to the B+tree nodes that hold the
// elements. It does not include the new record under the collection's key, which is in Change.Record.
type OpChange struct {
	// Encoded is the op in its encoded form. Code says which op it is.
	Encoded []byte
	Code    collection.Code
	// NowMs is the value of Store.Now when the op ran.
	NowMs uint64
	// Created is set if the op has created a new collection, which replaces whatever the key held.
	Created bool
	Reply   collection.Reply
	// Changes holds the changes to the collection's tree nodes. It is empty if the op deletes the collection.
	tree.Changes
	// Edit holds the encoded positions of the elements that the op has changed. It lets an incremental backup read
	// just those elements. It is set only for large collections.
	Edit []byte
	// From is the source key of a rename. It is nil for any other op.
	From []byte
	// Draft is set if the write links nodes that are already stored (C45).
	Draft *collection.Draft
	// Work is the op's cost, measured in bytes. It counts towards the limit of the enclosing batch or transaction
	// (C11).
	Work int
}

// writeOp executes a write to a collection, and fills in its outcome (C6). The caller has checked the command's
// condition. "stored" is the key's current record. "before" is the same record, or nil if it has expired.
//
// Every change of an element gives the record under the collection's key a new version, even if the element is stored in
// a separate B+tree node. That one version therefore tells whether anything in the collection has changed.
func (e *Evaluator) writeOp(c *command.Command, before, stored *keys.Record, out *Outcome) error {
	op, invalid := collection.ParseOp(c.Value)
	if invalid != nil || op.Code.OutsideLog() || e.lacksOp(c, &op) {
		out.Refusal = InvalidOp
		return nil
	}
	if op.Code == collection.Rename {
		return e.rename(c, &op, stored, out)
	}
	if c.Draft != nil && !canLink(c.Draft, &op, before) {
		return e.writeWholeOp(*c, before, stored, out)
	}
	if op.Code.OnString() && op.EditsText(before.StoredType()) {
		return e.editByOp(c, &op, before, stored, out)
	}
	return e.writeTree(c, &op, before, stored, out)
}

// writeTree executes an op that changes or creates a collection.
func (e *Evaluator) writeTree(c *command.Command, op *collection.Op, before, stored *keys.Record, out *Outcome) error {
	result, err := e.runOp(c, op, before)
	if result.Long {
		out.Refusal = ResultNotKept
		return err
	}
	if err != nil || !out.takeReply(c, &result) {
		return err
	}
	if before != nil {
		out.Version, out.Expiry = before.Version, before.Expiry
	}
	if result.Effect == collection.Unchanged {
		return nil
	}
	change := changeOf(c, &result, before)
	change.Replaced, change.Op.NowMs = stored, e.Store.Now()
	if c.Draft != nil {
		change.Record.Collection, change.Op.Draft = c.Draft.Owner, c.Draft
	}
	written := len(result.Body)
	for i := range result.Written {
		written += len(result.Written[i].Data)
	}
	e.Work += written
	change.Op.Work = result.Work + written
	out.Expiry = change.Record.Expiry
	version, err := e.Store.Write(change)
	if !change.KeepsVersion {
		out.Version = version
	}
	return err
}

// takeReply copies the result of an op into the outcome.
//
// A router may already have run the op in a job, and relied on its reply. c.Number then holds the checksum of that
// reply. If the shard's reply differs, takeReply refuses the command and returns false.
func (o *Outcome) takeReply(c *command.Command, result *collection.Result) bool {
	switch expected := uint64(c.Number); {
	case expected == 0:
		o.Reply = string(result.Reply)
	// If the router got a different reply when it ran this op in a job, refuse the command (C15).
	case expected != result.Reply.Checksum():
		o.Refusal = ReplyDiffers
		return false
	}
	o.Applied, o.OpRefused = result.Refused == 0, result.Refused
	return true
}

// changeOf converts the result of an op into the Change to write for the command's key. The op must have changed
// something.
func changeOf(c *command.Command, result *collection.Result, before *keys.Record) Change {
	change := Change{Key: c.Key, Kind: c.Kind, Deleted: result.Effect == collection.Deleted, KeepsVersion: result.KeepsVersion}
	change.Op = &OpChange{
		Encoded: c.Value, Code: collection.CodeOf(c.Value), Created: result.Effect == collection.Created,
		Reply: result.Reply, Changes: result.Changes, Edit: result.Edit,
	}
	if !change.Deleted {
		change.Record = keys.Record{Value: result.Body, Type: result.Type}
	}
	if result.Effect == collection.Updated {
		change.Record.Collection, change.Record.Expiry = before.Collection, before.Expiry
	}
	if before != nil && change.Op.Code.OnString() {
		change.Record.Expiry = before.Expiry
	}
	return change
}

// readOp executes a CollectionRead. It returns the op's reply, which may be an error reply, in
// Outcome.Previous.Value.
func (e *Evaluator) readOp(c *command.Command) (Outcome, error) {
	op, invalid := collection.ParseOp(c.Value)
	if invalid != nil || op.Code.Writes() || e.lacksOp(c, &op) {
		return Outcome{Refusal: InvalidOp}, nil
	}
	if op.Code.OutsideLog() {
		return Outcome{Refusal: ResultNotKept}, nil
	}
	r, err := e.live(c.Key)
	if err != nil {
		return Outcome{}, err
	}
	result, err := e.runOp(c, &op, r)
	if err != nil {
		return Outcome{}, err
	}
	if result.Long {
		return Outcome{Refusal: ResultNotKept}, nil
	}
	out := Outcome{Applied: true, Length: uint32(len(result.Reply)), Previous: &keys.Record{Value: result.Reply}}
	if r != nil {
		out.Existed, out.Type = true, r.Type.Visible()
		out.Version, out.Expiry = r.Version, r.Expiry
	}
	return out, nil
}

// runOp runs an op on the record r, which must be nil if the key is absent or has expired. The caller must judge
// expiry by e.Store.Now, never by the timestamp in the op. Otherwise an op with an older timestamp would revive an
// expired key (C5).
func (e *Evaluator) runOp(c *command.Command, op *collection.Op, r *keys.Record) (collection.Result, error) {
	s := collection.Stored{Now: e.Store.Now(), WantsEdit: e.WantsEdits, Level: e.Store.Level(), Large: e.Large, Edit: c.Draft}
	if r != nil {
		s.Exists, s.Type, s.Body = true, r.Type, r.Value
	}
	if r.IsHead() {
		s.Nodes = e.Store.Nodes(c.Key, r, c.Value)
	}
	result, err := e.runShort(c, op, r, s)
	if result.Refused == collection.TooLarge && e.Enlarger != nil {
		result, err = e.runEnlarged(c.Key, op, s, result)
	}
	if errors.Is(err, ErrPruned) {
		return e.runRebased(c, op, r)
	}
	e.Work += result.Work // counts towards the cost limit of the batch or transaction (C11)
	e.OpRefusal = result.Refused
	return result, err
}

// runRebased runs an op of a job again on the shard's present tree, whose head it puts into r. Each repetition needs a
// further prune and a further read, so the job's deadline bounds them.
func (e *Evaluator) runRebased(c *command.Command, op *collection.Op, r *keys.Record) (collection.Result, error) {
	body, err := e.Rebaser.Rebase(c.Key)
	if err != nil {
		return collection.Result{}, err
	}
	r.Value = body
	return e.runOp(c, op, r)
}

func (e *Evaluator) runEnlarged(key []byte, op *collection.Op, s collection.Stored, refused collection.Result) (collection.Result, error) {
	if err := e.Enlarger.Enlarge(key, op.Code, &s); err != nil || !s.Large {
		return refused, err
	}
	return collection.Run(op, s)
}

// refusalByType refuses a write that needs the key's string value, if the key holds a collection (C23, C39).
func refusalByType(c *command.Command, before *keys.Record) Refusal {
	if !before.IsCollection() {
		return 0
	}
	why, isBitmap := WrongType, before.Type == collection.Bitmap
	if isBitmap {
		why = NoWholeValue
	}
	ignoresValue := c.Kind == command.Put || c.Kind == command.Delete || c.Kind == command.Expire || c.Kind == command.Collection
	if (ignoresValue || (isBitmap && IsEdit(c.Kind))) && !c.ReturnPrevious && c.Condition.Guard != command.IfValue {
		return 0
	}
	return why
}

// trialNodes supplies the B+tree nodes of one collection during a trial. A lookup first tries "written", which holds
// the trial's own writes, and then "stored". If the trial has created the collection, all nodes are in "written".
type trialNodes struct {
	written map[uint64][]byte
	stored  collection.Nodes
}

func (n trialNodes) Node(number uint64) ([]byte, error) {
	if data, written := n.written[number]; written {
		return data, nil
	}
	return n.stored.Node(number)
}

func (t *trial) Nodes(key []byte, head *keys.Record, op []byte) collection.Nodes {
	return trialNodes{written: t.nodes[string(key)], stored: t.Store.Nodes(key, head, op)}
}

func (t *trial) writeNodes(key []byte, nodes []tree.Node) {
	if len(nodes) == 0 {
		return
	}
	if t.nodes == nil {
		t.nodes = map[string]map[uint64][]byte{}
	}
	written := t.nodes[string(key)]
	if written == nil {
		written = map[uint64][]byte{}
		t.nodes[string(key)] = written
	}
	for _, node := range nodes {
		written[node.Number] = node.Data
	}
}
