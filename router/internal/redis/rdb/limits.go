package rdb

const (
	// expansionFactor bounds all decompressed bytes of a payload, as a multiple of the limit on its value. A
	// listpack takes up to twice the bytes of a piece, and that of a stream also holds deleted entries.
	expansionFactor = 3
	// maxEntryFields bounds the fields of a stream's entry. It is more than fit into one XADD.
	maxEntryFields = 350_000
)

// A node of a stream is full at either of these limits, which are Redis's defaults.
const (
	nodeEntries = 100
	nodeBytes   = 4 << 10
)

// These estimates decide how much memory is charged.
const (
	// wordBytes is roughly the memory overhead of each string in an element, such as a hash field or its value.
	wordBytes = 48
	// recordBytes is about what a stream's node, group, consumer or pending entry takes in a slice or map.
	recordBytes = 128
	// encodingFactor is about what the buffers of Encode take, as a multiple of the value's size.
	encodingFactor = 3
)
