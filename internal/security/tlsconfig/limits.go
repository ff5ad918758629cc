package tlsconfig

import "time"

// The limit on the search for a certificate's issuers (ancestry.go).
const (
	// maxAncestors bounds the search for a certificate's ancestors: its issuer, that issuer's issuer, and so on.
	// chainsOf stops after it has visited about this many certificates. Without a bound, CAs that have signed each
	// other could make the search very long.
	maxAncestors = 16
)

// The size limit for TLS files (contents.go).
const (
	// maxFileBytes bounds a PEM file. It is many times the size of a bundle of all public CAs.
	maxFileBytes = 4 << 20
)

// How often a daemon reloads and checks its TLS files (watch.go).
const (
	watchInterval = time.Second
)
