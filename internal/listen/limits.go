package listen

import "time"

// For limit.go.
const (
	// maxSurplus bounds the connections above the limit.
	maxSurplus = 64
	// surplusTimeout is how long each stays open.
	surplusTimeout = 2 * time.Second
)

// For ports.go.
const (
	firstPort = 12_000
	// A few tries per port are plenty: most ports are free.
	triesPerPort = 50
)

// maxReservations bounds the sockets of reserve.go. It covers the ports of some dozens of test clusters.
const maxReservations = 1024
