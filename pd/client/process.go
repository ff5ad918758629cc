package client

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/process/flagconfig"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// DescribeProcess describes the memory, clock, machine, certificates and settings of a store, router or placement
// driver. The command "miructl cluster check" uses this report.
func DescribeProcess(name string, share memory.Share, settings flagconfig.Settings, files tlsconfig.Files, started time.Time) *pdpb.ProcessReport {
	report := &pdpb.ProcessReport{
		Name:               name,
		UptimeMs:           uint64(time.Since(started).Milliseconds()),
		ClockMs:            time.Now().UnixMilli(),
		MemoryBytes:        uint64(share.Size),
		MachineMemoryBytes: uint64(share.Machine),
		CgroupMemoryBytes:  uint64(share.CgroupLimit),
		Cgroup:             strings.ToValidUTF8(share.Cgroup, "?"),
		RequiresRole:       files.RequireRole,
		Settings:           &pdpb.DaemonSettings{Values: settings},
	}
	report.ClockUnsynchronized = clockIsUnsynchronized()
	report.Kernel, report.Machine = machineIDs()
	if tls := files.Report(); tls.Cert != nil {
		report.CertificateExpiresMs = tls.Cert.NotAfter.UnixMilli()
		report.Authorities = describeAuthorities(tls.Ancestry)
	}
	return report
}

// maxReportedAuthorities is the longest list of certificate authorities that a process reports. A longer list, such
// as a bundle of public CAs, is left out to keep the report small.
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

// KernelID returns an ID of this machine, or "" if it is unknown. All processes on the machine get the same ID, even
// in different containers.
func KernelID() string {
	kernel, _ := machineIDs()
	return kernel
}

// machineIDs returns an ID of the running kernel, which identifies the machine, and an ID of the network namespace,
// which identifies the container. The host name and /etc/machine-id are not used, because they are equal on machines
// cloned from one image.
func machineIDs() (kernel, container string) {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", ""
	}
	network, _ := os.Readlink("/proc/self/ns/net") // Ignore the error, because some sandboxes hide this link.
	ofKernel, ofContainer := sha256.Sum256(boot), sha256.Sum256(append(boot, network...))
	return hex.EncodeToString(ofKernel[:8]), hex.EncodeToString(ofContainer[:8])
}
