package sim

import (
	"bytes"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
)

// In some runs one bag is a string, which edits divide into chunks (C32). The checker's copy is always one value, so
// replies, scans and backups are compared with a string that has never had chunks.

// stringsEvery selects those runs as fieldsEvery does.
const stringsEvery = 5

// editing returns an op that changes a string: a few bytes, many chunks, or two distant places at once.
func (x *collections) editing(c *bankCall) collection.Op {
	if x.odds(0.3) {
		field := collection.BitField{Verb: collection.FieldIncrBy, Width: 24, Offset: x.rng.Int64N(800), Operand: 1 + x.rng.Int64N(1<<20)}
		return collection.BitFieldOp([]collection.BitField{field})
	}
	patches := []collection.Patch{{At: x.rng.IntN(10), Data: element(c, 0, 0)}, {At: x.rng.IntN(150), Data: element(c, 1, pick(x.World, 0, 40))}}
	return collection.PatchOp(patches[:1+x.rng.IntN(2)])
}

// replayEdit applies the patches of an op to the copy, and checks the record that the shard has written.
func (x *collections) replayEdit(before, e *effect, patches []collection.Patch) {
	value := []byte(before.shownValue())
	for _, p := range patches {
		value = append(value, make([]byte, max(0, p.End()-len(value)))...)
		copy(value[p.At:], p.Data)
	}
	x.setText(e, value)
	if e.expiry != before.expiry {
		x.fail("an edit changes the expiry of %q", e.key)
	}
}

func (x *collections) setText(e *effect, value []byte) {
	c, stored := e.contents, value
	if e.typ == collection.Chunked {
		x.counts.Chunked++
		c.text, c.nodes, stored = string(value), nodeMap{}, collection.ChunkedHead(len(value))
		for _, chunk := range collection.Chunks(value) {
			c.nodes[chunk.Number] = chunk.Data
		}
	}
	if e.value != string(stored) {
		x.fail("%v leaves %q with another record than its copy", c.call, e.key)
	}
}

// checkSaved compares a string that a backup has read with the copy of that version.
func (x *collections) checkSaved(r *kvpb.Record) {
	if !isCollectionKey(string(r.Key)) {
		return
	}
	for _, e := range x.changes(string(r.Key)) {
		if e.version == r.Version && (r.Type != kvpb.ValueType(e.typ.Visible()) || !bytes.Equal(r.Value, []byte(e.shownValue()))) {
			x.fail("a backup has %q as %q, and that version was %q", r.Key, r.Value, e.shownValue())
		}
	}
}
