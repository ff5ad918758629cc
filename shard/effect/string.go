package effect

import (
	"cmp"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
)

// StringChange describes a write that edits a string, or divides one into chunks (C32).
type StringChange struct {
	Patches []collection.Patch
	// Chunks holds the nodes to store, if the new record is chunked.
	Chunks []tree.Node
	// Op is the encoded op that has made the patches, if any, and NowMs the time at which it ran.
	Op    []byte
	NowMs uint64
}

// IsEdit reports whether a kind of write changes only a part of a string.
func IsEdit(kind command.Kind) bool {
	return kind == command.Append || kind == command.SetRange || kind == command.SetBit
}

// AllChunks is an encoded op that reads every chunk of a string, and has a short reply.
var AllChunks = collection.AppendOp(nil, &collection.Op{Code: collection.BitCount, Ints: []int64{0, -1}})

// edit executes an Append, SetRange or SetBit. Its arguments are those of Evaluator.change.
func (e *Evaluator) edit(c *command.Command, before, stored *keys.Record, out *Outcome) error {
	old, text := cmp.Or(before, &keys.Record{}), e.openText(c.Key, before, nil)
	p, changes := collection.Patch{At: c.Offset(), Data: c.Value}, true
	switch c.Kind {
	case command.Append:
		p.At = old.Len()
	case command.SetBit:
		was, err := text.ByteAt(p.At)
		if err != nil {
			return err
		}
		shift := 7 - c.Number%8
		out.OldBit, p.Data = was>>shift&1, []byte{was &^ (1 << shift)}
		if string(c.Value) == "1" {
			p.Data[0] |= 1 << shift
		}
		// As in Redis, WATCH sees no change if the bit has its value already.
		changes = p.At >= old.Len() || p.Data[0] != was || e.Store.Level() < past.Split
	default:
		if len(c.Value) == 0 {
			p.At, changes = 0, false
		}
	}
	if p.End() > command.MaxValue {
		out.Refusal = TooLarge
		return nil
	}
	out.Applied = true
	if c.Kind != command.SetBit {
		out.Length = uint32(max(old.Len(), p.End()))
	}
	if !changes {
		out.Version, out.Expiry = cmp.Or(old.Version, e.Store.Version()), old.Expiry
		return nil
	}
	edit := &StringChange{Patches: []collection.Patch{p}}
	return e.patch(Change{Key: c.Key, Record: *old, Replaced: stored, Kind: c.Kind, String: edit}, text, out)
}

// editBitmap executes an Append, SetRange or SetBit as an op, which is how watches and the commit of a job see it.
func (e *Evaluator) editBitmap(c *command.Command, before, stored *keys.Record, out *Outcome) error {
	op := collection.Op{Code: collection.SetRange, Ints: []int64{c.Number}, Args: [][]byte{c.Value}}
	switch c.Kind {
	case command.Append:
		op.Code, op.Ints[0] = collection.Append, int64(stringLen(before))
	case command.SetBit:
		op = collection.Op{Code: collection.SetBit, Ints: []int64{c.Number, 0}}
		if string(c.Value) == "1" {
			op.Ints[1] = 1
		}
	default:
	}
	var ran Outcome
	asOp := command.Command{Kind: command.Collection, Key: c.Key, Value: collection.AppendOp(nil, &op)}
	if err := e.writeTree(&asOp, &op, before, stored, &ran); err != nil {
		return err
	}
	out.Applied, out.Version, out.Expiry = ran.Applied, ran.Version, ran.Expiry
	switch number := collection.Reply(ran.Reply).Decode().Int; {
	case ran.OpRefused == collection.Loading:
		out.Refusal = BitmapLoading
	case !ran.Applied:
		out.Refusal = BitmapTooLong
	case c.Kind == command.SetBit:
		out.OldBit = uint8(number)
	default:
		out.Length = uint32(number)
	}
	return nil
}

// editByOp executes an op that writes to a string. Watches see BITFIELD as a SetBit, as in Redis, and the edits of a
// job as the Put that commits them for a small string.
func (e *Evaluator) editByOp(c *command.Command, op *collection.Op, before, stored *keys.Record, out *Outcome) error {
	old, text := cmp.Or(before, &keys.Record{}), e.openText(c.Key, before, c.Value)
	result, err := text.Run(op)
	e.Work += result.Work
	e.OpRefusal = result.Refused
	if err != nil || !out.takeReply(c, &result) {
		return err
	}
	if len(result.Patches) == 0 {
		out.Version, out.Expiry = old.Version, old.Expiry
		return nil
	}
	kind := command.SetBit
	if op.Code == collection.ApplyPatches {
		kind = command.Put
	}
	edit := &StringChange{Patches: result.Patches, Op: c.Value, NowMs: e.Store.Now()}
	return e.patch(Change{Key: c.Key, Record: *old, Replaced: stored, Kind: kind, String: edit}, text, out)
}

func (e *Evaluator) openText(key []byte, r *keys.Record, op []byte) *collection.Text {
	var s collection.Stored
	if r != nil {
		s.Exists, s.Type, s.Body = true, r.Type, r.Value
	}
	if r.IsChunked() {
		s.Nodes = e.Store.Nodes(key, r, op)
	}
	return collection.OpenText(s)
}

// patch applies the patches of a change to its record, which is still the old one, and writes the change.
func (e *Evaluator) patch(c Change, text *collection.Text, out *Outcome) (err error) {
	r, edit := &c.Record, c.String
	length, given := r.Len(), r.Len()
	for _, p := range edit.Patches {
		length = max(length, p.End())
		given += len(p.Data)
	}
	e.Created += max(0, length-given)
	if r.IsChunked() {
		if r.Value, edit.Chunks, err = text.Patched(edit.Patches); err != nil {
			return err
		}
		for _, chunk := range edit.Chunks {
			e.countCopy(len(chunk.Data))
		}
	} else {
		r.Value = e.overwrite(c.Key, r.Value, length, edit.Patches)
		e.divide(&c)
	}
	r.Version, out.Expiry = 0, r.Expiry
	out.Version, err = e.Store.Write(c)
	return err
}

// overwrite returns a value after the patches, with its new length.
func (e *Evaluator) overwrite(key, value []byte, length int, patches []collection.Patch) (next []byte) {
	if e.Editor != nil {
		next = e.Editor.Edit(key, length, patches)
	}
	inPlace := next != nil
	if !inPlace {
		next = make([]byte, length)
		copy(next, value)
	}
	written := 0
	for _, p := range patches {
		written += copy(next[p.At:], p.Data)
	}
	if inPlace {
		e.countCopy(max(written, length-len(value)))
	} else {
		e.countCopy(length)
	}
	return next
}

func (e *Evaluator) countCopy(bytes int) {
	e.Work += bytes
	e.Copied += bytes
}

// divide stores a large string in chunks, for a write that must rewrite it anyway. A job leaves that to the shard.
func (e *Evaluator) divide(c *Change) {
	if c.Record.IsHead() || e.Editor != nil || !collection.WorthChunks(len(c.Record.Value), e.Store.Level()) {
		return
	}
	c.String = cmp.Or(c.String, &StringChange{})
	c.String.Chunks = collection.Chunks(c.Record.Value)
	c.Record = c.Record.AsChunked()
}

// whole returns a chunked string as one record. It returns any other record, or nil, unchanged.
func (e *Evaluator) whole(key []byte, r *keys.Record) (*keys.Record, error) {
	if !r.IsChunked() {
		return r, nil
	}
	e.bytesRead += uint64(r.Len())
	assembled, err := r.Assemble(e.Store.Nodes(key, r, AllChunks))
	return &assembled, err
}

// test is like holds, but also compares the value of a chunked string, and in a job that of a long string.
func (e *Evaluator) test(c *command.Command, r *keys.Record) (held, known bool, err error) {
	switch {
	case c.Condition.Guard != command.IfValue || stringLen(r) != len(c.Condition.Value):
	case r.StoredType() == collection.Bitmap:
		r, err = e.assembleBitmap(c.Key, r)
	default:
		r, err = e.whole(c.Key, r)
	}
	if err != nil {
		return false, false, err
	}
	held, known = holds(&c.Condition, r)
	return held, known, nil
}

// visible returns what a client gets of the key's record, if any, when the condition of its write fails.
func (e *Evaluator) visible(c *command.Command, r *keys.Record) (*keys.Record, error) {
	if r.IsCollection() || (r != nil && c.Condition.OmitValue) {
		return &keys.Record{Type: r.Type.Visible(), Version: r.Version, Expiry: r.Expiry}, nil
	}
	return e.whole(c.Key, r)
}
