package client

import "time"

// For access.go.
const (
	// maxEdits bounds the attempts of EditAccess. Each conflict means that another edit succeeded.
	maxEdits = 64
)

// For client.go.
const (
	// maxConns bounds the connections that hints may open beside the endpoints: a
	// cluster has at most a handful of placement drivers.
	maxConns = 16
	// maxMessageBytes is the bound of every message in the system.
	maxMessageBytes = 16 << 20
)

// For find.go.
const (
	// explorePause bounds the wait for one connection and the pause between two rounds. A tool has a few
	// seconds for all endpoints, of which several may be on dead machines.
	explorePause = 300 * time.Millisecond
	// loginTimeout bounds one attempt of a tool that presents a password. The server hashes it at the
	// first call, which takes seconds on a busy machine.
	loginTimeout = 5 * time.Second
)

// For leader.go.
const (
	// maxHints bounds how often one round follows a hint, so that two drivers which
	// name each other cannot send it in circles.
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
	// maxRemembered bounds the drivers that are remembered although no longer listed.
	maxRemembered = 3
)

// For outage.go.
const (
	// maxCauses bounds what an outage remembers; further causes stay unlogged.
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
	// minReportGap keeps a store whose leaders change all the time from flooding.
	minReportGap = 20 * time.Millisecond
)
