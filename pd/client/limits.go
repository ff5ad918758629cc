package client

import "time"

// These limits apply to edits of the access policy (access.go).
const (
	// maxEdits is how many times EditAccess tries before it gives up. An attempt is repeated only if a concurrent
	// edit has succeeded first.
	maxEdits = 64
)

// These limits apply to the client's connections (client.go).
const (
	// maxConns limits how many connections one client keeps, even if drivers redirect it to further addresses. A
	// cluster has only a handful of placement drivers.
	maxConns = 16
	// maxMessageBytes is the largest size of a message. The whole system uses the same limit.
	maxMessageBytes = 16 << 20
)

// These limits apply when a command-line tool looks for the cluster (find.go).
const (
	// explorePause is how long a command-line tool waits for a connection to one endpoint. It is also the longest
	// pause before the tool tries all endpoints again. It is short because a tool has only a few seconds in total,
	// and several endpoints may be on dead machines.
	explorePause = 300 * time.Millisecond
	// loginTimeout is the timeout of each call attempt when a command-line tool logs in with a password. It is long
	// because the server must first hash the password, which takes seconds on a busy machine.
	loginTimeout = 5 * time.Second
)

// These limits apply to the search for the leading driver (leader.go).
const (
	// maxHints bounds how many redirects to the leader the client follows in one pass over the endpoints. Without it,
	// two drivers that name each other as leader would send the client in circles.
	maxHints = 3
	// firstPause is the initial backoff after all endpoints have failed. When one call reaches the leader again, the
	// other calls cut their remaining backoff to this time.
	firstPause = 50 * time.Millisecond
)

// These limits apply to the discovery of further drivers (learn.go).
const (
	// The client keeps asking for the drivers' addresses, because drivers may join or start later. The pause between
	// these requests grows from firstLearnPause to maxLearnPause.
	firstLearnPause = time.Second
	maxLearnPause   = 10 * time.Second
	// maxRemembered limits how many old driver addresses the client keeps. A Discover response may omit drivers that
	// are briefly down. So the client adds previously known drivers to that list, but only up to this total.
	maxRemembered = 3
)

// These limits apply while no driver can be reached (outage.go).
const (
	// maxCauses bounds how many different errors are logged during one outage.
	maxCauses = 8
)

// These limits apply to a router's reports (router.go).
const (
	routerReportInterval = time.Second
	// announceTimeout bounds how long a router waits at shutdown to tell the placement driver that it is stopping.
	announceTimeout = time.Second
)

// These limits apply to a store's reports (streams.go).
const (
	// minReportGap delays a report that a store sends ahead of schedule, such as after a leader change. The delay
	// keeps frequent leader changes from flooding the placement driver.
	minReportGap = 20 * time.Millisecond
)

// MaxNonces is how many of its latest edits an access policy lists by their nonces. With them a driver recognises a
// repeated request, and a router a policy of another history (access_fence.go).
const MaxNonces = 64
