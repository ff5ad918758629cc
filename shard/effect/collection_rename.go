package effect

import (
	"bytes"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// rename renames a collection by moving the record under its key. The B+tree nodes with the elements are not moved.
// They are stored under the collection's ID and the key's partition hash. The old and the new key must therefore have
// the same partition hash (C28).
func (e *Evaluator) rename(c *command.Command, op *collection.Op, stored *keys.Record, out *Outcome) error {
	from := op.Arg(0)
	if command.CheckKey(from) != nil || bytes.Equal(from, c.Key) || partition.Of(from) != partition.Of(c.Key) {
		out.Refusal = InvalidOp
		return nil
	}
	source, err := e.live(from)
	if err != nil {
		return err
	}
	result, err := e.runOp(&command.Command{Key: from, Value: c.Value}, op, source)
	if err != nil || !out.takeReply(c, &result) || !out.Applied {
		return err
	}
	head := *source
	head.Version = 0
	e.Work += len(head.Value)
	moved := &OpChange{Encoded: c.Value, Code: op.Code, NowMs: e.Store.Now(), Reply: result.Reply, From: from}
	out.Expiry = head.Expiry
	change := Change{Key: c.Key, Record: head, Replaced: stored, Kind: c.Kind, Op: moved}
	if !head.IsCollection() {
		// Watches see the same Put that renames a small string.
		change.Kind = command.Put
		if head.Expiry != 0 {
			change.Expiry = command.Expiry{Lifetime: command.Until, Ms: head.Expiry}
		}
		e.divide(&change)
	}
	if out.Version, err = e.Store.Write(change); err != nil {
		return err
	}
	_, err = e.Store.Write(Change{Key: from, Deleted: true, Replaced: source, Kind: command.Delete, Renamed: true})
	return err
}

// renameNodes handles the renaming of a collection during a transaction's dry run. It moves the collection's buffered
// B+tree nodes from the old key to the new key.
func (t *trial) renameNodes(from, to []byte) {
	if t.nodes != nil {
		t.nodes[string(to)] = t.nodes[string(from)]
		delete(t.nodes, string(from))
	}
}
