package access

import "time"

// For audit.go.
const (
	// Any client can cause refusals, so their rate and size are bounded.
	refusalsPerSecond = 100
	refusalBurst      = 2000
	maxRefusalField   = 256
	maxField          = 16 << 10
)

// For audit_repeats.go.
const (
	// The burst is large enough that each backup by an administrator or an hourly job gets its own line.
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
	// maxCached holds all passwords of the largest policy.
	maxCached = maxUsers * maxPasswords
)

// For namespace.go.
const (
	// maxNamespaces bounds the reports of routers, which describe every namespace each second.
	maxNamespaces = 1000
)

// For validate.go.
const (
	maxUsers = 2000
	maxRoles = 2000
	// A wrong password costs one hash for each of the user's passwords.
	maxPasswords  = 4
	maxIterations = 4 * Iterations
	// maxItems bounds each list of a user or role. A check reads a user's grants one by one.
	maxItems = 256
)
