package report

import (
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
)

const (
	// maxDuration bounds the time for collecting a report. After that time, the archive is completed with what has
	// arrived.
	maxDuration = 10 * time.Minute
	// maxArchiveBytes bounds the total size of the files before compression. The files of one process take about 200
	// KiB.
	maxArchiveBytes = 256 << 20
	// maxProfileBytes bounds a profile after decompression.
	maxProfileBytes = 32 << 20
	maxProcesses    = 1000
	// parallelProcesses is how many processes are read concurrently. It equals the number of diagnostic pages that a
	// relaying router fetches at once.
	parallelProcesses = 8
	// profileSlack is the extra time that a process gets to deliver a CPU profile, on top of the profile's duration.
	profileSlack = 2 * time.Second
	// maxRelays is how many routers are asked to fetch the diagnostics of a process on behalf of miructl. The second
	// router helps if the first router cannot reach the process.
	maxRelays = 2
	// maxRelayCandidates bounds how many of the cluster's routers are asked whether they can fetch the diagnostics of
	// other processes.
	maxRelayCandidates = 8
	maxOperations      = 1000
)

// Config says how to reach the cluster. Only the fields MetricsAddrs, TLS, Login and CPUProfile may be zero.
type Config struct {
	// Endpoints are routers or placement drivers.
	Endpoints []string
	// MetricsAddrs are the metrics addresses of further processes to read, in case the cluster cannot list those
	// processes.
	MetricsAddrs []string
	TLS          tlsconfig.Files
	Login        access.Credentials
	// ContactTimeout bounds the first request to a process. The field Timeout bounds each later request.
	ContactTimeout, Timeout time.Duration
	// CPUProfile is the length of each CPU profile, in whole seconds. If it is zero, no CPU profiles are taken.
	CPUProfile time.Duration
	// Progress receives lines for the user, one at a time. They are not part of the archive.
	Progress func(line string)
}
