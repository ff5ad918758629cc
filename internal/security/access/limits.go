package access

import "time"

// The limits on the lines of the audit log (audit.go).
const (
	// Any client could flood the audit log with refused requests. So lines about refusals are rate-limited, and each
	// of their fields is cut to maxRefusalField bytes. In other lines, each field is cut to maxField bytes.
	refusalsPerSecond = 100
	refusalBurst      = 2000
	maxRefusalField   = 256
	maxField          = 16 << 10
)

// The limits on repeated events in the audit log (audit_repeats.go).
const (
	// These constants limit how often the audit log records the same routine event. Each series of identical events
	// gets an initial burst of repeatBurst lines, and then one line per repeatInterval. That is enough to log every
	// manual or hourly backup. maxSeries bounds how many different series are tracked.
	repeatBurst    = 10
	repeatInterval = time.Hour
	maxSeries      = 1024
)

// The limits on checking passwords (authenticator.go).
const (
	// Logins wait in a queue to have their password hashed. The queue holds at most maxWaiting logins, and each waits
	// at most maxWait.
	//
	// The queue is long enough for a large connection pool that logs in all at once. Such a burst clears quickly: the
	// logins share one password, which is cached after the first hash.
	maxWaiting = 4096
	maxWait    = 10 * time.Second
	// maxCached bounds the cache of verified passwords. All passwords of the largest policy fit.
	maxCached = maxUsers * maxPasswords
)

// The limit on the number of namespaces (namespace.go).
const (
	// maxNamespaces bounds the number of namespaces in a cluster. A bound is needed because each change sends
	// the whole access policy to every router and store.
	maxNamespaces = 1000
)

// The limits on the size of an access policy (validate.go).
const (
	maxUsers = 2000
	maxRoles = 2000
	// A user may have only a few passwords, because a failed login costs one hash for each of them.
	maxPasswords  = 4
	maxIterations = 4 * Iterations
	// maxItems bounds each list in a user or role, such as the grants. The bound keeps permission checks fast,
	// because they read a user's grants one by one.
	maxItems = 256
)
