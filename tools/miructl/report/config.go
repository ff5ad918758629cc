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
	// parallelProcesses limits how many processes are asked for their diagnostics at once. It matches the number of
	// such requests that a router will forward at once.
	parallelProcesses = 8
	// profileSlack is the extra time that a process gets to deliver a CPU profile, on top of the profile's duration.
	profileSlack = 2 * time.Second
	// miructl can fetch a process's diagnostics through a router, which then acts as a relay. maxRelays is the most
	// routers to try for one process. It is above 1 because one router may be unable to reach the process.
	maxRelays = 2
	// maxRelayCandidates bounds how many of the cluster's routers are asked whether they can fetch the diagnostics of
	// other processes.
	maxRelayCandidates = 8
	maxOperations      = 1000
)

// Config holds the options for collecting a diagnostic report. The fields MetricsAddrs, TLS, Login and CPUProfile are
// optional. All other fields are required.
type Config struct {
	// Endpoints are routers or placement drivers.
	Endpoints []string
	// MetricsAddrs names extra daemons to collect diagnostics from, by their metrics addresses. It helps when the
	// cluster is unable to list its daemons.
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
