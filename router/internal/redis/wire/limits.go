package wire

import "math"

// The limits of a Reader.
const (
	// maxLineBytes bounds the length of a line, which is either a header or an inline command.
	maxLineBytes = 64 << 10
	// Redis's default limits. Exceeding them is a protocol error; a command that exceeds only our
	// limits is skipped and refused.
	maxProtocolBulk = 512 << 20
	maxProtocolArgs = math.MaxInt32
	// MaxCommandBytes bounds the total size of one command's arguments. Each argument counts as its length plus
	// ArgOverhead.
	MaxCommandBytes = 16 << 20
	ArgOverhead     = 24

	minReadBytes = 2 << 10
	MaxReadBytes = 64 << 10
	arenaBytes   = 4 << 10
)

// The limits of a Writer.
const (
	// Buffered replies are sent when they reach ownReplyBytes, or maxReplyBytes if the Writer can borrow a larger
	// buffer.
	ownReplyBytes = 4 << 10
	maxReplyBytes = 64 << 10
	// headBytes is enough for a reply's type byte and a number. Such a header is appended without a check for free
	// space.
	headBytes = 32
)
