package collection

import (
	"github.com/miruvor/miruvor/internal/glob"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/internal/past"
)

// A hint is a flag that saves an op some work. The entries of levels below past.Large ignore it.
const (
	// HScanNoValues lets HScan return empty values. HScanMatch allows that for the fields that do not match the pattern
	// in Args[0].
	HScanNoValues uint32 = 1 << (16 + iota)
	HScanMatch
	// ShortPage lets Dump and ZInputPage stop after Ints[1] elements.
	ShortPage
	// listLocated says that the last of the Args of LRem or LInsert is the result of [Op.Locator].
	listLocated
)

func (c *call) hasHint(op *Op, hint uint32) bool { return op.Has(hint) && c.level >= past.Large }

// pageLen returns how many elements a page should have.
func (c *call) pageLen(op *Op, most int64) int64 {
	if c.hasHint(op, ShortPage) {
		return min(max(op.Int(1), 1), most)
	}
	return most
}

func scanFields(c *call, op *Op) error {
	pattern := glob.Pattern(op.Arg(0))
	return scanMembers(func(b *Builder, e tree.Entry) {
		name := memberName(e)
		b.Bulk(name)
		// Matching can take quadratic time, so it is tried only where that costs less than the value.
		mismatch := c.hasHint(op, HScanMatch) && len(pattern)*len(name) < e.Size() && !pattern.Matches(name)
		if mismatch || c.hasHint(op, HScanNoValues) {
			b.Bulk(nil)
			return
		}
		writeFieldValue(b, e)
	})(c, op)
}
