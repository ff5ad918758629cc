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

// Running is a handle on a running process, which need not be a child of this one. If the process has ended and its
// pid was reused, signals do not reach the new process.
type Running struct {
	Name   string
	Pid    int
	signal func(os.Signal) error
	done   <-chan struct{} // nil if the process is not a child of this process
}

func (r Running) String() string { return fmt.Sprintf("%s (pid %d)", r.Name, r.Pid) }

// Find returns the running processes that match the given Specs. A process matches a Spec if it runs a binary with
// the expected file name, and has Spec.Mark among its arguments. Find reads the process table, because pid files
// could be stale or missing.
func Find(specs []Spec) []Running {
	var found []Running
	for _, pid := range pids() {
		args := arguments(pid)
		for _, s := range specs {
			if !s.matches(args) {
				continue
			}
			// The pid may have been reused since the check above. So get a handle, which always refers to the same
			// process, and then check the arguments again.
			p, err := os.FindProcess(pid)
			if err == nil && s.matches(arguments(pid)) {
				found = append(found, Running{Name: s.Name, Pid: pid, signal: p.Signal})
			}
		}
	}
	return found
}

// matches reports whether a command line belongs to this Spec. The binary must have the same name, in any directory.
// The arguments must include the identifying flag s.Mark, as "--flag=value" or "--flag value".
func (s Spec) matches(args []string) bool {
	if len(args) == 0 || filepath.Base(args[0]) != filepath.Base(s.Path) {
		return false
	}
	line := " " + strings.Join(args[1:], " ") + " "
	flag, value, _ := strings.Cut(s.Mark, "=")
	return strings.Contains(line, " "+s.Mark+" ") || strings.Contains(line, " "+flag+" "+value+" ")
}

// wait waits for the process to end. It returns false if ctx ends first.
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

// alive reports whether the process still runs. Signal 0 alone cannot tell, because it also succeeds for a zombie. A
// zombie may linger: only its parent can reap it, and the caller may not be the parent.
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

func zombie(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return false
	}
	_, after, _ := strings.Cut(string(stat), ") ")
	return strings.HasPrefix(after, "Z")
}
