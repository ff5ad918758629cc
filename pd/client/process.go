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
		UptimeMs:           uint64(time.Since(started).Milliseconds()),
		ClockMs:            time.Now().UnixMilli(),
		MemoryBytes:        uint64(share.Size),
		MachineMemoryBytes: uint64(share.Machine),
		CgroupMemoryBytes:  uint64(share.CgroupLimit),
		Cgroup:             strings.ToValidUTF8(share.Cgroup, "?"),
		RequiresRole:       files.RequireRole,
	}
	report.Kernel, report.Machine = machineIDs()
	if tls := files.Report(); tls.Cert != nil {
		report.CertificateExpiresMs = tls.Cert.NotAfter.UnixMilli()
		report.Authorities = describeAuthorities(tls.Ancestry)
	}
	return report
}

// maxReportedAuthorities keeps a report small even if the process trusts a whole bundle of public CAs.
const maxReportedAuthorities = 12

func describeAuthorities(a tlsconfig.Ancestry) *pdpb.Authorities {
	described := &pdpb.Authorities{}
	if a.Authority != nil {
		described.ExpiresMs = a.Authority.NotAfter.UnixMilli()
	}
	if len(a.ChainIDs) <= maxReportedAuthorities {
		described.Chain = a.ChainIDs
	}
	if len(a.TrustedIDs) <= maxReportedAuthorities {
		described.Trusted = a.TrustedIDs
	}
	return described
}

// KernelID is equal for all processes on one machine, also in different containers. It is empty if unknown.
func KernelID() string {
	kernel, _ := machineIDs()
	return kernel
}

// machineIDs returns an ID of the running kernel, and an ID of the network namespace. The second ID tells containers
// on one machine apart. Host names and /etc/machine-id would not do, because machines cloned from one image share
// them.
func machineIDs() (kernel, container string) {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", ""
	}
	network, _ := os.Readlink("/proc/self/ns/net") // some sandboxes hide it
	ofKernel, ofContainer := sha256.Sum256(boot), sha256.Sum256(append(boot, network...))
	return hex.EncodeToString(ofKernel[:8]), hex.EncodeToString(ofContainer[:8])
}
