package rdb

const (
	// expansionFactor limits how much Decode decompresses, as a multiple of its size limit for the decoded value. The
	// factor is above 1 because the decompressed data includes overhead. For example, a listpack can be twice as
	// large as its elements, and can hold deleted stream entries.
	expansionFactor = 3
	// maxEntryFields bounds the fields of a stream's entry. No XADD command is large enough to reach this limit.
	maxEntryFields = 350_000
)

// Redis stores a stream's entries in listpacks called nodes. A node is full at either of these limits, which are
// Redis's defaults.
const (
	nodeEntries = 100
	nodeBytes   = 4 << 10
)

// These constants estimate the memory that Decode and Encode use, which they report to their Charge callback.
const (
	// wordBytes is roughly the memory overhead of one word. A word is a string in a collection, such as a hash field
	// or its value.
	wordBytes = 48
	// recordBytes is roughly the memory overhead of each listpack, consumer group, consumer and pending entry of a
	// stream.
	recordBytes = 128
	// encodingFactor is roughly the memory that the buffers of Encode take, as a multiple of the value's size.
	encodingFactor = 3
)

const (
	// MaxFileString bounds a string that a File reads, which may be a packed node with several elements.
	MaxFileString = 32 << 20
	// maxTemplateBytes bounds the memory of a file's hash templates. That suffices for 500,000 with ten names each.
	maxTemplateBytes = 256 << 20
	// windowBytes is how much a File reads at once.
	windowBytes = 256 << 10
)
