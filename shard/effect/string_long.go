package effect

import (
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
)

// LongStrings lets a job use a long string like any other (C44). A long string has more than command.MaxValue bytes,
// and at most collection.MaxLongString. A shard stores it as a bitmap. A job keeps one that it has put as a plain value.
type LongStrings interface {
	// AllowLong prepares the job for a long string.
	AllowLong() error
}

// editStepBytes is what one op writes of a long Append or SetRange. It is above command.MaxValue, so the first op
// already makes a bitmap.
const editStepBytes = 7 << 20

// storeAsBitmap converts the Put of a long string into the creation of a bitmap. Watches still see one put.
func (e *Evaluator) storeAsBitmap(c *Change) error {
	result, err := collection.NewBitmap(c.Record.Value, func() error {
		if e.Pause == nil {
			return nil
		}
		return e.Pause()
	})
	e.Work += result.Work
	c.Record.Type, c.Record.Value = result.Type, result.Body
	c.Op = &OpChange{Created: true, Changes: result.Changes}
	return err
}

// storeDraft is like storeAsBitmap, for a string whose nodes the pieces of the transaction have written.
func storeDraft(c *Change, d *collection.Draft) {
	c.Record.Type, c.Record.Collection, c.Record.Value = collection.Bitmap, d.ID, d.Head
	if d.Form == collection.ChunksDraft {
		c.Record.Type = collection.Chunked
	}
	c.Op = &OpChange{Created: true, Draft: d}
}

// canLink reports whether the pages of an edit are stored under the bitmap that its op changes or creates.
func canLink(d *collection.Draft, op *collection.Op, before *keys.Record) bool {
	if before.StoredType() == collection.Bitmap {
		return before.Collection == d.Owner
	}
	return d.Owner == d.ID && !op.EditsText(before.StoredType())
}

// writeWholeOp executes an edit as if it had no draft, which then becomes garbage.
func (e *Evaluator) writeWholeOp(c command.Command, before, stored *keys.Record, out *Outcome) (err error) {
	if c.Value, err = c.Draft.WholeOp(e.Store.Nodes(c.Key, &keys.Record{Collection: c.Draft.Owner}, nil)); err != nil {
		return err
	}
	c.Draft = nil
	return e.writeOp(&c, before, stored, out)
}

// assembleBitmap returns a bitmap as one record, if a job may read it whole. Otherwise it returns r.
func (e *Evaluator) assembleBitmap(key []byte, r *keys.Record) (*keys.Record, error) {
	if e.LongStrings == nil || collection.BitmapLen(r.Value) > collection.MaxLongString {
		return r, nil
	}
	if err := e.LongStrings.AllowLong(); err != nil {
		return r, err
	}
	op, _ := collection.ParseOp(collection.WholeString) // it is valid
	result, err := e.runOp(&command.Command{Key: key, Value: collection.WholeString}, &op, r)
	if err != nil || result.Refused != 0 {
		return r, err
	}
	return &keys.Record{Value: result.Reply.Decode().Bytes, Version: r.Version, Expiry: r.Expiry}, nil
}

// seeBitmap returns the record for a write that needs the value of a bitmap, or refuses the write.
func (e *Evaluator) seeBitmap(c *command.Command, r *keys.Record) (seen *keys.Record, why Refusal, err error) {
	if e.LongStrings == nil || collection.IsLoading(r.Value) {
		return r, NoWholeValue, nil
	}
	switch {
	case c.Kind == command.Increment:
		return r, NotInteger, nil
	case c.Kind == command.IncrementFloat:
		return r, NotNumber, nil
	case !c.ReturnPrevious:
		return r, 0, nil // Evaluator.test compares it
	}
	if seen, err = e.assembleBitmap(c.Key, r); seen == r {
		why = NoWholeValue
	}
	return seen, why, err
}

// editsLongString reports whether an edit has a long value, or appends beyond the limit of a plain string.
func editsLongString(c *command.Command, before *keys.Record) bool {
	if c.Kind == command.Append && before != nil && !before.IsCollection() {
		return before.Len()+len(c.Value) > command.MaxValue
	}
	return len(c.Value) > command.MaxValue
}

// editLong executes such an edit in a job, as ops on a bitmap.
func (e *Evaluator) editLong(c *command.Command, before, stored *keys.Record, out *Outcome) error {
	if err := e.LongStrings.AllowLong(); err != nil {
		out.Refusal = TooLarge
		return err
	}
	step, at := *c, c.Number
	if c.Kind == command.Append {
		at = int64(stringLen(before))
	}
	if at > int64(collection.MaxBitmap-len(c.Value)) {
		out.Refusal = BitmapTooLong
		return nil
	}
	for done := 0; ; {
		step.Value, step.Number = c.Value[done:min(done+editStepBytes, len(c.Value))], c.Number+int64(done)
		done += len(step.Value)
		err := e.editBitmap(&step, before, stored, out)
		if err != nil || !out.Applied || done == len(c.Value) {
			return err
		}
		if stored, _, err = e.Store.Get(c.Key); err != nil {
			return err
		}
		before = stored
	}
}

// stringLen returns the length of a string in any form, or zero for nil.
func stringLen(r *keys.Record) int {
	switch {
	case r == nil:
		return 0
	case r.Type == collection.Bitmap:
		return collection.BitmapLen(r.Value)
	}
	return r.Len()
}
