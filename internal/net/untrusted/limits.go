package untrusted

import "github.com/miruvor/miruvor/internal/budget"

// The sizes that bound the memory of open calls (gate.go).
const (
	// MaxHeaderBytes bounds the metadata of a call. Headers are compressed. With gRPC's default limit, a client could
	// send a few KiB and make the server allocate 16 MiB.
	MaxHeaderBytes = 128 << 10
	// CallBytes estimates the memory of an open call: its goroutines, contexts and headers.
	CallBytes = 16 << 10
	// All unidentified callers share these two memory limits, one for their open calls and one for their messages.
	// The second limit is enough for one message with the largest allowed value.
	unknownCallBytes    = 512 * CallBytes
	unknownMessageBytes = 16 << 20
)

// The estimates and limits for the memory that a protobuf request takes once it is decoded (measure.go).
const (
	// maxOverhead limits how many bytes a request may grow by when it is decoded. It is enough for a request that
	// carries the largest access policy.
	maxOverhead = 12 << 20
	// These are the estimated bytes that decoding adds for a nested message, a list element and a packed number.
	messageOverhead = 128
	elementOverhead = 24
	numberOverhead  = 8
)

// The limits for reading a message (receive.go).
const (
	// partBytes is how much of a message is read at a time. Memory is reserved separately for each such part, and
	// each part must arrive within Config.Timeout.
	partBytes = 64 << 10
	// Each HTTP/2 frame of a message occupies a buffer of its own, which wastes memory if the frames are small. So if
	// one read returns more than maxPartFrames frames, the frames are copied into a single buffer.
	maxPartFrames = 8
	// unmeasuredBytes is the size up to which a user's message is decoded without an estimate of its growth. It would need
	// no reservation even if it had only empty nested messages, of two bytes each.
	unmeasuredBytes = 2 * budget.FreeBytes / messageOverhead
	// quietBytes is how much an unidentified caller may send on a stream before the server reserves memory for gRPC's
	// receive buffer. A caller can fill that buffer by sending requests and never reading the responses. The buffer
	// holds up to one flow-control window.
	quietBytes = 4 << 10
)
