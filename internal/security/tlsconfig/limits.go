package tlsconfig

import "time"

// For contents.go.
const (
	// maxFileBytes is many times a bundle of all public authorities.
	maxFileBytes = 4 << 20
)

// For watch.go.
const (
	watchInterval = time.Second
)
