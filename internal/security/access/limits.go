package access

import "time"

// For audit.go.
const (
	// Any client can cause refusals, so the audit log bounds the rate and the size of its lines about refusals.
	refusalsPerSecond = 100
	refusalBurst      = 2000
	maxRefusalField   = 256
	maxField          = 16 << 10
)

// For audit_repeats.go.
const (
	// These limit how often the audit log repeats a routine event. The burst is large enough that each backup by an
	// administrator or an hourly job gets its own line.
	repeatBurst    = 10
	repeatInterval = time.Hour
	maxSeries      = 1024
)

// For authenticator.go.
const (
	// maxWaiting and maxWait bound the queue for password hashes. The queue is long enough for all logins of a large
	// connection pool that starts at once. Those logins share a password, so they need only one hash.
	maxWaiting = 4096
	maxWait    = 10 * time.Second
	// maxCached bounds the cache of verified passwords. All passwords of the largest policy fit.
	maxCached = maxUsers * maxPasswords
)

// For namespace.go.
const (
	// maxNamespaces bounds the number of namespaces, because each router reports on every namespace once a second.
	maxNamespaces = 1000
)

// For validate.go.
const (
	maxUsers = 2000
	maxRoles = 2000
	// A user may have only a few passwords, because a failed login costs one hash for each of them.
	maxPasswords  = 4
	maxIterations = 4 * Iterations
	// maxItems bounds each list in a user or role, such as the grants. A permission check reads a user's grants one
	// by one.
	maxItems = 256
)
