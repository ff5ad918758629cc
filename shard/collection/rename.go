package collection

import (
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/internal/past"
)

// Rename moves a collection and its expiry from the key Args[0] to the op's key. Both keys must have the same hash
// (C28). It also moves a string that a job gets in chunks (C33).
//
// The function Run does not perform the move. Given the collection at Args[0], it only checks that the move is
// allowed, and leaves the rest to its caller.
const Rename Code = 6

var renameOps = []spec{{code: Rename, name: "rename", event: "restore", does: writes | grows, args: 1, run: permitRename}}

func permitRename(c *call, _ *Op) error {
	if !c.exists {
		return failed("ERR no such key")
	}
	c.reply.OK()
	return nil
}

// SourceOf returns the source key of an encoded Rename op, or nil for any other op.
func SourceOf(encoded []byte) []byte {
	if CodeOf(encoded) != Rename {
		return nil
	}
	op, _ := ParseOp(encoded) // The error can be ignored, because a malformed op is refused when it runs.
	return op.Arg(0)
}

// LevelOf returns the feature level that an encoded op needs.
func LevelOf(encoded []byte) level.Level {
	if CodeOf(encoded).OnString() {
		return past.Large
	}
	if code := CodeOf(encoded); code == Rename || code == Footprint {
		return past.Renames
	}
	return past.Collections
}
