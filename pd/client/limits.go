package client

import "time"

// For access.go.
const (
	// maxEdits bounds the attempts of EditAccess. Each conflict means that another edit succeeded.
	maxEdits = 64
)

// For client.go.
const (
	// maxConns bounds the client's connections, including those to addresses from leader hints. A cluster has at most
	// a handful of placement drivers.
	maxConns = 16
	// maxMessageBytes is the bound of every message in the system.
	maxMessageBytes = 16 << 20
)

// For find.go.
const (
	// explorePause bounds a tool's wait for one connection, and its pause between two rounds over the endpoints. A
	// tool has only a few seconds for all endpoints, and several of them may be on dead machines.
	explorePause = 300 * time.Millisecond
	// loginTimeout bounds one attempt of a tool that presents a password. The server hashes the password at the first
	// call, which takes seconds on a busy machine.
	loginTimeout = 5 * time.Second
)

// For leader.go.
const (
	// maxHints bounds how many leader hints the client follows in one round over the endpoints. Two drivers that name
	// each other as leader thus cannot send the client in circles.
	maxHints = 3
	// firstPause is the shortest pause between two rounds over the endpoints, even if the backoff is ended early.
	firstPause = 50 * time.Millisecond
)

// For learn.go.
const (
	// Drivers may join or start after a stream has begun, so discovery repeats at growing
	// intervals.
	firstLearnPause = time.Second
	maxLearnPause   = 10 * time.Second
	// maxRemembered applies to drivers that discovery no longer lists. The client keeps such a driver only while its
	// list has fewer drivers than this.
	maxRemembered = 3
)

// For outage.go.
const (
	// maxCauses bounds how many different errors are logged during one outage.
	maxCauses = 8
)

// For router.go.
const (
	routerReportInterval = time.Second
	// announceTimeout bounds how long a router that stops waits for the placement driver.
	announceTimeout = time.Second
)

// For streams.go.
const (
	// minReportGap is the pause before an early report. It keeps a store whose leaders change all the time from
	// flooding the placement driver.
	minReportGap = 20 * time.Millisecond
)
