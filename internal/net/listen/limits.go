package listen

import "time"

// For limit.go.
const (
	// maxSurplus bounds the connections above the limit.
	maxSurplus = 64
	// surplusTimeout is how long a connection above the limit stays open.
	surplusTimeout = 2 * time.Second
)

// For shares.go.
const (
	// If there are several tenants, each must leave 1/sparedPart of the available slots to the others, as in
	// budget.Shared.
	sparedPart = 8
	// 1/adminPart of the connections are reserved for administrators, but at most maxAdminRoom.
	adminPart, maxAdminRoom = 32, 8
	// loginTime is how long a full port must not close a new connection to admit another. The time is enough for a
	// handshake and for hashing a password.
	loginTime = 2 * time.Second
)

// For ports.go.
const (
	firstPort = 12_000
	// A few tries per port are plenty: most ports are free.
	triesPerPort = 50
)

// maxReservations bounds the ports that Reserve holds at one time. It is enough for some dozens of test clusters.
const maxReservations = 1024
