package report

import (
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
)

const (
	// maxDuration ends the collection. The archive then has what has arrived.
	maxDuration = 10 * time.Minute
	// maxArchiveBytes bounds the files before compression. A process takes about 200 KiB.
	maxArchiveBytes = 256 << 20
	// maxProfileBytes bounds a profile after decompression.
	maxProfileBytes = 32 << 20
	maxProcesses    = 1000
	// parallelProcesses is how many processes are read concurrently. It equals the number of diagnostic pages that a
	// relaying router fetches at once.
	parallelProcesses = 8
	// profileSlack is the time that a process needs to finish a CPU profile, beyond its length.
	profileSlack = 2 * time.Second
	// maxRelays is how many routers are tried as relays to a process. The second router helps if the first cannot
	// reach the process.
	maxRelays = 2
	// maxRelayCandidates is how many of the routers that the cluster lists are asked whether they can relay.
	maxRelayCandidates = 8
	maxOperations      = 1000
)

// Config says how to reach the cluster. Only MetricsAddrs, TLS, Login and CPUProfile may be zero.
type Config struct {
	// Endpoints are routers or placement drivers.
	Endpoints []string
	// MetricsAddrs are the metrics ports of processes that the cluster may be unable to name.
	MetricsAddrs []string
	TLS          tlsconfig.Files
	Login        access.Credentials
	// ContactTimeout bounds the first request to a process, and Timeout each later one.
	ContactTimeout, Timeout time.Duration
	// CPUProfile is the length of each CPU profile, in whole seconds. Zero takes none.
	CPUProfile time.Duration
	// Progress receives lines for the user, one at a time. They are not part of the archive.
	Progress func(line string)
}
