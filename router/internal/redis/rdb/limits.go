package rdb

const (
	// expansionFactor bounds the total decompressed size of a payload, as a multiple of the size limit that Decode is
	// given. A listpack takes up to twice as many bytes as its decoded elements, and a stream's listpack also holds
	// deleted entries.
	expansionFactor = 3
	// maxEntryFields bounds the fields of a stream's entry. No XADD command is large enough to reach this limit.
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
	// recordBytes is roughly the memory that a stream's node, group, consumer or pending entry takes in a slice or
	// map.
	recordBytes = 128
	// encodingFactor is roughly the memory that the buffers of Encode take, as a multiple of the value's size.
	encodingFactor = 3
)
