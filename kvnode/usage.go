package kvnode

import (
	"time"

	"github.com/prometheus/procfs"

	"github.com/miruvor/miruvor/internal/version"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// usageMeter measures the store's process for its heartbeats. Only the [reporter] uses it.
type usageMeter struct {
	started     time.Time
	memoryBytes uint64
	// read returns the CPU time that the process has used, and its resident memory.
	read func() (cpuSeconds float64, residentBytes uint64)

	sampledAt     time.Time
	cpuSeconds    float64
	cores         float64
	residentBytes uint64
}

// usage describes the process. It takes a new sample if the last one is older than usageInterval.
func (m *usageMeter) usage(now time.Time) *pdpb.ProcessUsage {
	if elapsed := now.Sub(m.sampledAt); elapsed >= usageInterval {
		cpuSeconds, residentBytes := m.read()
		if m.cpuSeconds > 0 {
			m.cores = max(0, cpuSeconds-m.cpuSeconds) / elapsed.Seconds()
		}
		m.sampledAt, m.cpuSeconds, m.residentBytes = now, cpuSeconds, residentBytes
	}
	return &pdpb.ProcessUsage{
		Version: version.Release(), UptimeMs: uint64(now.Sub(m.started).Milliseconds()),
		CpuCores: m.cores, ResidentBytes: m.residentBytes, MemoryBytes: m.memoryBytes,
	}
}

// readOwnUsage returns zeros where /proc cannot be read.
func readOwnUsage() (cpuSeconds float64, residentBytes uint64) {
	self, err := procfs.Self()
	if err != nil {
		return 0, 0
	}
	stat, err := self.Stat()
	if err != nil {
		return 0, 0
	}
	return stat.CPUTime(), uint64(stat.ResidentMemory())
}
