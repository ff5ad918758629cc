package client

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// DescribeProcess returns what a store, router or placement driver reports for miructl cluster check.
func DescribeProcess(name string, share memory.Share, files tlsconfig.Files, started time.Time) *pdpb.ProcessReport {
	report := &pdpb.ProcessReport{
		Name:               name,
		Machine:            machineID(),
		UptimeMs:           uint64(time.Since(started).Milliseconds()),
		ClockMs:            time.Now().UnixMilli(),
		MemoryBytes:        uint64(share.Size),
		MachineMemoryBytes: uint64(share.Machine),
		CgroupMemoryBytes:  uint64(share.CgroupLimit),
		Cgroup:             strings.ToValidUTF8(share.Cgroup, "?"),
		RequiresRole:       files.RequireRole,
	}
	if cert := files.Report().Cert; cert != nil {
		report.CertificateExpiresMs = cert.NotAfter.UnixMilli()
	}
	return report
}

// machineID identifies the running kernel and the network namespace, so a container counts as a
// machine. Host names and /etc/machine-id would not do: machines cloned from one image share them.
func machineID() string {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	network, _ := os.Readlink("/proc/self/ns/net") // some sandboxes hide it
	sum := sha256.Sum256(append(boot, network...))
	return hex.EncodeToString(sum[:8])
}
