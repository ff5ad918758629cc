package untrusted

// The sizes that bound the memory of open calls (gate.go).
const (
	// MaxHeaderBytes bounds the metadata of a call. gRPC's default of 16 MiB is too high, because a client can
	// compress that much metadata into a few KiB.
	MaxHeaderBytes = 128 << 10
	// CallBytes estimates the memory of an open call: its goroutines, contexts and headers.
	CallBytes = 16 << 10
	// These bound the memory that all unidentified callers together may use for open calls and for messages. There is
	// room for one message with a value of the maximum size.
	unknownCallBytes    = 512 * CallBytes
	unknownMessageBytes = 16 << 20
)

// The estimates and limits for the memory that a protobuf request takes once it is decoded (measure.go).
const (
	// maxOverhead is how much more memory a decoded request may take than its encoding. It is enough for a request
	// that carries the largest access policy (the cluster's users, roles and namespaces).
	maxOverhead = 12 << 20
	// partOverhead limits the extra memory for decoding a message that holds many requests. Such a message is decoded
	// in parts. A part ends once its decoded size exceeds its encoded size by this many bytes.
	partOverhead = 1 << 20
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
	// Before decoding a message, the server normally estimates how much memory the result will need. That would slow
	// down small requests. So the server skips the estimate if an identified user's message has at most
	// unmeasuredBytes.
	unmeasuredBytes = 256 << 10
	// A caller can fill gRPC's receive buffer for a stream, by sending requests and never reading the responses. The
	// buffer holds up to one flow-control window. The server reserves memory for this buffer as soon as an
	// unidentified caller has sent more than quietBytes on the stream.
	quietBytes = 4 << 10
)
