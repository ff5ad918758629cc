package listen

import "time"

// The handling of connections that arrive while a port is full (limit.go).
const (
	// maxSurplus is how many connections a full port may keep open beyond its limit, only to send them an error.
	maxSurplus = 64
	// surplusTimeout is how long a full port keeps an excess connection open, so that the server can send it an
	// error.
	surplusTimeout = 2 * time.Second
)

// These constants control how a port's connection limit is divided among its clients (shares.go).
const (
	// sparedPart keeps the clients of one namespace from taking all of a port's connections, if there are several
	// namespaces. Each namespace must leave 1/8 of the available connections free. For example, if other namespaces
	// leave room for 80 connections, it may open 70.
	sparedPart = 8
	// A port reserves 1/32 of its connection limit for administrators, up to 8 connections.
	adminPart, maxAdminRoom = 32, 8
	// loginTime is the grace period in which a new connection can log in. If it has not logged in by then, a full
	// port may close it to admit another connection. The period is long enough for a handshake and for hashing a
	// password.
	loginTime = 2 * time.Second
)

// These constants control how FreePorts searches for unused ports (ports.go).
const (
	firstPort = 12_000
	// triesPerPort is how many candidates FreePorts may try for each requested port. That is plenty, because most
	// ports are free.
	triesPerPort = 50
)

// maxReservations bounds the ports that Reserve holds at one time. It is enough for some dozens of test clusters.
const maxReservations = 1024
