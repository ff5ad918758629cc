package untrusted

// For gate.go.
const (
	// MaxHeaderBytes bounds the metadata of a call. gRPC's default is 16 MiB, which compression lets
	// a client send in a few KiB.
	MaxHeaderBytes = 128 << 10
	// CallBytes estimates the memory of an open call: its goroutines, contexts and headers.
	CallBytes = 16 << 10
	// These are the sizes of the budgets that all unidentified callers share. They allow one message with a value of
	// the maximum size.
	unknownCallBytes    = 512 * CallBytes
	unknownMessageBytes = 16 << 20
)

// For measure.go.
const (
	// maxOverhead is how much more memory a decoded request may take than its encoding. It is enough for the largest
	// access policy.
	maxOverhead = 12 << 20
	// When a message is decoded in parts, a part ends once decoding it takes partOverhead bytes more than its
	// encoding.
	partOverhead = 1 << 20
	// These are the estimated bytes that decoding adds for a nested message, a list element and a packed number.
	messageOverhead = 128
	elementOverhead = 24
	numberOverhead  = 8
)

// For receive.go.
const (
	// partBytes is the size of the parts in which a message is read and charged. Each part must arrive within
	// Config.Timeout.
	partBytes = 64 << 10
	// A part that arrives in more than maxPartFrames frames is copied into one buffer, because each frame holds a
	// buffer of its own.
	maxPartFrames = 8
	// unmeasuredBytes is the size up to which a user's message is decoded without first estimating the memory needed.
	// The estimate would slow down small requests.
	unmeasuredBytes = 256 << 10
	// quietBytes is how much an unidentified caller may send before it is charged for a whole flow-control window. A
	// caller that has sent more can block its handler by not reading the responses. The handler then stops reading,
	// and gRPC buffers a whole window.
	quietBytes = 4 << 10
)
