package proc

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Running is a process, not necessarily a child. A reused pid is never signalled.
type Running struct {
	Name   string
	Pid    int
	signal func(os.Signal) error
	done   <-chan struct{} // nil if the process is not a child of this process
}

func (r Running) String() string { return fmt.Sprintf("%s (pid %d)", r.Name, r.Pid) }

// Find searches the process table for the processes of the specs. A process matches if its binary has the same name
// and its arguments include Spec.Mark. Find uses no pid files, which could be stale or missing.
func Find(specs []Spec) []Running {
	var found []Running
	for _, pid := range pids() {
		args := arguments(pid)
		for _, s := range specs {
			if !s.matches(args) {
				continue
			}
			// FindProcess returns a handle that is safe against pid reuse. Check the arguments again, in case the pid
			// was reused before the call.
			p, err := os.FindProcess(pid)
			if err == nil && s.matches(arguments(pid)) {
				found = append(found, Running{Name: s.Name, Pid: pid, signal: p.Signal})
			}
		}
	}
	return found
}

// matches reports whether a command line belongs to this Spec. It compares the binary's name without its
// directory, and looks for the Mark as "--flag=value" or "--flag value".
func (s Spec) matches(args []string) bool {
	if len(args) == 0 || filepath.Base(args[0]) != filepath.Base(s.Path) {
		return false
	}
	line := " " + strings.Join(args[1:], " ") + " "
	flag, value, _ := strings.Cut(s.Mark, "=")
	return strings.Contains(line, " "+s.Mark+" ") || strings.Contains(line, " "+flag+" "+value+" ")
}

// wait reports whether the process ended before ctx did.
func (r Running) wait(ctx context.Context) bool {
	if r.done != nil {
		select {
		case <-r.done:
			return true
		case <-ctx.Done():
			return false
		}
	}
	look := time.NewTicker(20 * time.Millisecond)
	defer look.Stop()
	for r.alive() {
		select {
		case <-look.C:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// alive reports whether the process still runs. A zombie counts as ended, because only its parent can reap it.
func (r Running) alive() bool {
	return r.signal(syscall.Signal(0)) == nil && !zombie(r.Pid)
}

// pids lists the processes in /proc. On a system without /proc, it lists this user's processes.
func pids() []int {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return pidsByPs()
	}
	var found []int
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			found = append(found, pid)
		}
	}
	return found
}

// pidsByPs lists the processes with the command ps, for systems without /proc.
func pidsByPs() []int {
	out, err := exec.Command("ps", "-xo", "pid=").Output()
	if err != nil {
		return nil
	}
	var found []int
	for _, word := range strings.Fields(string(out)) {
		if pid, err := strconv.Atoi(word); err == nil {
			found = append(found, pid)
		}
	}
	return found
}

// arguments returns the command line of a process, nothing if it has ended or
// cannot be seen.
func arguments(pid int) []string {
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err == nil {
		return strings.FieldsFunc(string(line), func(r rune) bool { return r == 0 })
	}
	if _, err := os.Stat("/proc/self"); err == nil {
		return nil
	}
	out, err := exec.Command("ps", "-o", "command=", "-p", strconv.Itoa(pid)).Output()
	if err != nil {
		return nil
	}
	return strings.Fields(string(out))
}

// zombie reports whether the process has ended and only waits to be reaped.
func zombie(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return false
	}
	_, after, _ := strings.Cut(string(stat), ") ")
	return strings.HasPrefix(after, "Z")
}
