package untrusted

// For gate.go.
const (
	// MaxHeaderBytes bounds the metadata of a call. gRPC's default is 16 MiB, which compression lets
	// a client send in a few KiB.
	MaxHeaderBytes = 128 << 10
	// CallBytes is about what an open call takes: its goroutines, contexts and headers.
	CallBytes = 16 << 10
	// The budgets of all unknown callers together. One message with the largest value fits.
	unknownCallBytes    = 512 * CallBytes
	unknownMessageBytes = 16 << 20
)

// For measure.go.
const (
	// maxOverhead is what decoding may add to the size of a request. The largest access policy fits.
	maxOverhead = 12 << 20
	// When a message is decoded in parts, a part ends once its overhead reaches partOverhead.
	partOverhead = 1 << 20
	// Estimates, in bytes.
	messageOverhead = 128
	elementOverhead = 24
	numberOverhead  = 8
)

// For receive.go.
const (
	// partBytes of a message are charged at a time, and must arrive within Config.Timeout.
	partBytes = 64 << 10
	// A part that arrives in more than maxPartFrames frames is copied into one buffer, because each frame holds a
	// buffer of its own.
	maxPartFrames = 8
	// A user's message up to this size is decoded without measuring, which would slow down small
	// requests.
	unmeasuredBytes = 256 << 10
	// A caller that has sent more than quietBytes can make its handler stop reading, by not reading the responses.
	// gRPC then buffers a whole flow-control window.
	quietBytes = 4 << 10
)
