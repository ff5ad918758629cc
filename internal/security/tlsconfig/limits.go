package tlsconfig

import "time"

// For ancestry.go.
const (
	// maxAncestors bounds the search among CAs that have signed each other.
	maxAncestors = 16
)

// For contents.go.
const (
	// maxFileBytes bounds a PEM file. It is many times the size of a bundle of all public CAs.
	maxFileBytes = 4 << 20
)

// For watch.go.
const (
	watchInterval = time.Second
)
