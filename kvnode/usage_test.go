package kvnode

import (
	"runtime"
	"testing"
	"time"
)

func TestUsageIsMeasuredOverItsIntervalHoweverOftenTheStoreReports(t *testing.T) {
	start, cpuSeconds := time.Unix(1_800_000_000, 0), 0.0
	m := usageMeter{started: start, read: func() (float64, uint64) { return cpuSeconds, 1 << 20 }}
	for _, step := range []struct {
		at                time.Duration
		cpuSeconds, cores float64
	}{
		{time.Second, 5, 0},
		{2 * time.Second, 7, 0},
		{3 * time.Second, 8, 1.5},
		{4 * time.Second, 8, 1.5},
		{7 * time.Second, 9, 0.25},
	} {
		cpuSeconds = step.cpuSeconds
		got := m.usage(start.Add(step.at))
		if got.CpuCores != step.cores || got.UptimeMs != uint64(step.at.Milliseconds()) || got.ResidentBytes != 1<<20 {
			t.Errorf("after %v: %v, want %v cores", step.at, got, step.cores)
		}
	}
}

func TestAProcessKnowsItsResidentMemory(t *testing.T) {
	if _, resident := readOwnUsage(); runtime.GOOS == "linux" && resident < 1<<20 {
		t.Errorf("%d bytes are resident", resident)
	}
}
