// Package cgroup limits the processes of tests and benchmarks, under cgroup v1 and v2.
//
// It creates groups only below the cgroup of this process, and changes no existing group. The caller owns a Group,
// and removes it after the group's processes have ended.
package cgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Group is the directory of a cgroup.
type Group string

// setting is a file of a cgroup and its content.
type setting struct{ file, value string }

// LimitMemory creates a cgroup whose processes may together use the given number of bytes.
func LimitMemory(bytes int64) (Group, error) {
	limit := fmt.Sprint(bytes)
	return create("memory", []setting{{"memory.limit_in_bytes", limit}}, []setting{{"memory.max", limit}})
}

const (
	// cpuPeriod is the period over which a cgroup's CPU quota is enforced. It is short, because a process that has
	// used up its quota stalls for the rest of the period. With the kernel's default, a request could stall for up to
	// 100 ms in each process that it passes through.
	cpuPeriod = 20 * time.Millisecond
	// minCPUQuota is the smallest CPU quota per period that the kernel accepts.
	minCPUQuota = time.Millisecond
)

// LimitCPU creates a cgroup whose processes may together use the given number of cores, such as 0.1.
func LimitCPU(cores float64) (Group, error) {
	quota := max(minCPUQuota, time.Duration(cores*float64(cpuPeriod))).Microseconds()
	period := int64(float64(quota) / cores)
	return create("cpu",
		[]setting{{"cpu.cfs_period_us", fmt.Sprint(period)}, {"cpu.cfs_quota_us", fmt.Sprint(quota)}},
		[]setting{{"cpu.max", fmt.Sprint(quota, period)}})
}

func create(controller string, v1, v2 []setting) (Group, error) {
	parent, err := own(controller)
	if err != nil {
		return "", err
	}
	dir, err := os.MkdirTemp(parent, "miruvor-")
	if err != nil {
		return "", err
	}
	g := Group(dir)
	switch {
	case g.has(v1[0].file):
		err = g.write(v1...)
	case g.has(v2[0].file):
		err = g.write(v2...)
	default:
		err = fmt.Errorf("%s does not delegate the %s controller", parent, controller)
	}
	if err != nil {
		return "", errors.Join(err, g.Remove())
	}
	return g, nil
}

func own(controller string) (string, error) {
	text, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", err
	}
	// Use the first line that is for this controller (cgroup v1), or for no controller (cgroup v2). The v2 line comes
	// last in the file, so v1 takes precedence.
	for line := range strings.Lines(string(text)) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) == 3 && (f[1] == "" || slices.Contains(strings.Split(f[1], ","), controller)) {
			return filepath.Join("/sys/fs/cgroup", f[1], f[2]), nil
		}
	}
	return "", errors.New("this process is in no cgroup")
}

func (g Group) has(file string) bool {
	_, err := os.Stat(filepath.Join(string(g), file))
	return err == nil
}

func (g Group) write(settings ...setting) error {
	for _, s := range settings {
		if err := os.WriteFile(filepath.Join(string(g), s.file), []byte(s.value), 0); err != nil {
			return err
		}
	}
	return nil
}

// Add moves a running process into the group, with all its threads.
func (g Group) Add(pid int) error { return g.write(setting{"cgroup.procs", fmt.Sprint(pid)}) }

// Remove deletes the cgroup. It fails while the cgroup contains a process.
func (g Group) Remove() error { return os.Remove(string(g)) }
