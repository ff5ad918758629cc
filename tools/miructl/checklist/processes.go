package checklist

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func checkTLS(f Facts) Result {
	if plain := f.namesWhere(func(p *pdpb.ProcessStatus) bool { return p.Report.GetCertificateExpiresMs() == 0 }); len(plain) > 0 {
		return fail("no TLS: %s", some(plain)).do("set up TLS (docs/operations/enable-tls.md)")
	}
	if lax := f.namesWhere(func(p *pdpb.ProcessStatus) bool { return !p.Report.GetRequiresRole() }); len(lax) > 0 {
		return fail("a client's certificate passes as that of a process: %s", some(lax)).
			do("set --tls-require-role (docs/operations/certificates.md)")
	}
	return f.ifAllReported(pass("every process uses TLS and requires node certificates"))
}

// checkClocks fails if the clock of a process is too far from the median of all clocks. It does not compare with the
// placement driver's own clock, because an error there would make all other clocks look wrong.
func checkClocks(f Facts) Result {
	const todo = "synchronize the clock of its machine (NTP)"
	for _, s := range f.Stores {
		for _, problem := range s.GetStats().GetProblems() {
			if problem.Kind == pdpb.ProblemClockSkew {
				return fail("store %d: %s", s.GetStore().GetId(), problem.What).do(todo)
			}
		}
	}
	if r := f.ifAllReported(pass("")); !r.OK() {
		return r
	}
	if unmeasured := f.namesWhere(func(p *pdpb.ProcessStatus) bool { return p.ClockAheadMs == nil }); len(unmeasured) > 0 {
		return unknown("not measured yet: %s", some(unmeasured)).do("repeat the check in a few seconds").pendingIf(true)
	}
	all := slices.SortedFunc(slices.Values(f.processes), func(a, b *pdpb.ProcessStatus) int {
		return cmp.Compare(a.GetClockAheadMs(), b.GetClockAheadMs())
	})
	median := all[len(all)/2].GetClockAheadMs()
	var largest time.Duration
	for _, p := range all {
		skew := milliseconds(p.GetClockAheadMs() - median).Abs()
		if skew > maxClockSkew {
			// While the cluster is starting, treat the failure as possibly temporary. A busy machine can send its
			// reports late, which looks like clock skew.
			return fail("the clock of the %s is off by %v", p.Report.GetName(), skew).do(todo).pendingIf(f.starting())
		}
		largest = max(largest, skew)
	}
	// This is only a note, because some machines get a right time without telling their kernel, as from a hypervisor.
	if adrift := f.namesWhere(func(p *pdpb.ProcessStatus) bool { return p.Report.GetClockUnsynchronized() }); len(adrift) > 0 {
		return pass("all are within %v of the median; note: the kernel calls the clock unsynchronized for the %s, so check that NTP runs there",
			largest, some(adrift))
	}
	return pass("all are within %v of the median", largest)
}

// memoryPool identifies memory that processes share. It is either a machine's memory, or the memory of a cgroup on
// that machine.
type memoryPool struct {
	machine, cgroup string
}

type poolUse struct {
	size, planned uint64
	users         []string
}

func checkMemory(f Facts) Result {
	pools := map[memoryPool]poolUse{}
	add := func(pool memoryPool, size uint64, p *pdpb.ProcessReport) {
		use := pools[pool]
		user := fmt.Sprintf("%s with %s", p.Name, mebibytes(p.MemoryBytes))
		pools[pool] = poolUse{size, use.planned + p.MemoryBytes, append(use.users, user)}
	}
	for _, status := range f.processes {
		p := status.Report
		if p.GetMachine() == "" || p.MemoryBytes == 0 || p.MachineMemoryBytes == 0 {
			return unknown("the %s does not know its memory", p.GetName()).do("let it read /proc")
		}
		add(memoryPool{machine: p.GetKernel()}, p.MachineMemoryBytes, p)
		if p.CgroupMemoryBytes > 0 {
			add(memoryPool{p.Machine, cmp.Or(p.Cgroup, "/")}, p.CgroupMemoryBytes, p)
		}
	}
	var fullest uint64
	for _, pool := range slices.SortedFunc(maps.Keys(pools), func(a, b memoryPool) int { return strings.Compare(a.machine+a.cgroup, b.machine+b.cgroup) }) {
		use := pools[pool]
		if use.planned > use.size {
			owner := "machine"
			if pool.cgroup != "" {
				owner = "cgroup"
			}
			return fail("%s are planned in a %s of %s: %s", mebibytes(use.planned), owner, mebibytes(use.size), some(use.users)).
				do("give each a --memory so that they fit together, and restart them (docs/operations/sizing.md)")
		}
		fullest = max(fullest, 100*use.planned/use.size)
	}
	return f.ifAllReported(pass("the daemons plan at most %d %% of a machine or cgroup", fullest))
}

func mebibytes(bytes uint64) string { return fmt.Sprintf("%d MiB", bytes/memory.MiB) }
