package rdb

const (
	// expansionFactor limits how much Decode decompresses. If the decoded value may have maxBytes, the decompressed
	// data may have expansionFactor * maxBytes. The extra room is for overhead that decoding discards. A listpack
	// takes up to twice as many bytes as its elements, and a stream's listpack also holds deleted entries.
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
	// recordBytes estimates the memory for tracking one part of a stream in a slice or map: a listpack, a consumer
	// group, a consumer or a pending entry.
	recordBytes = 128
	// encodingFactor is roughly the memory that the buffers of Encode take, as a multiple of the value's size.
	encodingFactor = 3
)
