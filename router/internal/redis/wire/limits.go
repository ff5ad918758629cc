package wire

import (
	"math"

	"github.com/miruvor/miruvor/shard/collection"
)

// The limits of a Reader.
const (
	// maxLineBytes bounds the length of a line, which is either a header or an inline command.
	maxLineBytes = 64 << 10
	// These are Redis's default limits on an argument's length and on the number of arguments. Exceeding them is a
	// protocol error, which closes the connection. A command that exceeds only the lower limit MaxCommandBytes just
	// gets an error reply.
	maxProtocolBulk = 512 << 20
	maxProtocolArgs = math.MaxInt32
	// MaxCommandBytes bounds the total size of one command's arguments. Each argument counts as its length plus
	// ArgOverhead.
	MaxCommandBytes = 16 << 20
	ArgOverhead     = 24

	// An argument above LongArgBytes is a long string, which only the commands of takesLongStrings can use (C44).
	LongArgBytes = collection.MaxValue

	minReadBytes = 2 << 10
	MaxReadBytes = 64 << 10
	arenaBytes   = 4 << 10
)

// MaxLargeBytes takes the place of MaxCommandBytes for RESTORE, for long strings, and for the queue of a MULTI. Running
// these takes up to four times their size from the budget. The maximum holds 64 MiB in commands of 1 KB.
func MaxLargeBytes(budgetBytes int64) int {
	return int(min(max(budgetBytes/4, MaxCommandBytes), 96<<20))
}

// The limits of a Writer.
const (
	// ownReplyBytes is the size of a Writer's own reply buffer. maxReplyBytes is the size of the larger buffer that
	// it borrows if memory allows. A Writer sends its replies when the buffer is full.
	ownReplyBytes = 4 << 10
	maxReplyBytes = 64 << 10
	// headBytes is enough for a reply's type byte and a number. Such a header is appended without a check for free
	// space.
	headBytes = 32
)
