package wire

import "math"

// The limits of a Reader.
const (
	// A line, be it a header or an inline command, ends within so many bytes.
	maxLineBytes = 64 << 10
	// Redis's default limits. Exceeding them is a protocol error; a command that exceeds only our
	// limits is skipped and refused.
	maxProtocolBulk = 512 << 20
	maxProtocolArgs = math.MaxInt32
	// The arguments of one command together, each counted with ArgOverhead.
	MaxCommandBytes = 16 << 20
	ArgOverhead     = 24

	minReadBytes = 2 << 10
	MaxReadBytes = 64 << 10
	arenaBytes   = 4 << 10
)

// The limits of a Writer.
const (
	// Replies are sent at ownReplyBytes, or at maxReplyBytes if a larger buffer can be borrowed.
	ownReplyBytes = 4 << 10
	maxReplyBytes = 64 << 10
	// headBytes is room for a type and a number, which are appended unchecked.
	headBytes = 32
)
