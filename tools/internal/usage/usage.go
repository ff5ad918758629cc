package usage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"
)

// Process identifies a process to be measured.
type Process struct {
	Kind string // the group under which the figures are summed, such as "kvnode"
	PID  int
	Host Host // nil for this machine
}

// Host reads the files of the machine that runs a process.
type Host interface {
	ReadFile(path string) ([]byte, error)
}

func (p Process) readProc(file string) ([]byte, error) {
	path := fmt.Sprintf("/proc/%d/%s", p.PID, file)
	if p.Host != nil {
		return p.Host.ReadFile(path)
	}
	return os.ReadFile(path)
}

// Self is this process.
func Self() Process { return Process{Kind: "client", PID: os.Getpid()} }

// Named returns the Process for a pid. It sets Process.Kind to the program's name, without the prefix "miruvor-".
func Named(pid int) (Process, error) {
	name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	if err != nil {
		return Process{}, readError(pid, err)
	}
	return Process{Kind: strings.TrimPrefix(strings.TrimSpace(string(name)), "miruvor-"), PID: pid}, nil
}

// Sample is one measurement of a process: its total CPU time so far, and its current memory.
type Sample struct {
	Process
	CPU      time.Duration // the user and system time of all its threads
	RSSBytes int64
	born     uint64 // the start time in ticks since boot, which shows whether the pid was reused
}

// Take samples all processes, one after another.
func Take(processes []Process) ([]Sample, error) {
	var all []Sample
	for _, p := range processes {
		s, err := take(p)
		if err != nil {
			return nil, err
		}
		all = append(all, s)
	}
	return all, nil
}

// Spent is what one process used between two samples.
type Spent struct {
	Process
	CPU      time.Duration
	RSSBytes int64 // the resident memory at the second sample
}

// Between returns what each process has used between two samples. Both lists must have the same processes in
// the same order.
func Between(before, after []Sample) ([]Spent, error) {
	if len(before) != len(after) {
		return nil, fmt.Errorf("%d processes were sampled before and %d after", len(before), len(after))
	}
	var all []Spent
	for i, b := range before {
		a := after[i]
		if a.Process != b.Process || a.born != b.born {
			return nil, fmt.Errorf("%s (pid %d) exited during the measurement, and its pid was reused", b.Kind, b.PID)
		}
		all = append(all, Spent{a.Process, a.CPU - b.CPU, a.RSSBytes})
	}
	return all, nil
}

func take(p Process) (Sample, error) {
	line, err := p.readProc("stat")
	if err != nil {
		return Sample{}, readError(p.PID, err)
	}
	s, err := parse(string(line))
	if err != nil {
		return Sample{}, fmt.Errorf("/proc/%d/stat: %w", p.PID, err)
	}
	s.Process = p
	return s, nil
}

// ticksPerSecond is USER_HZ, the unit of the times in /proc. It is 100 on every Linux architecture that Go supports,
// regardless of the kernel's own tick rate.
const ticksPerSecond = 100

// Indexes into the fields of /proc/PID/stat that follow the program's name. Each index is the field's number in
// proc(5), minus 3.
const (
	fieldState   = 0
	fieldUser    = 14 - 3
	fieldSys     = 15 - 3
	fieldThreads = 20 - 3
	fieldBorn    = 22 - 3
	fieldRSS     = 24 - 3
)

func parse(line string) (Sample, error) {
	// The program's name is in parentheses, and may itself contain parentheses.
	end := strings.LastIndexByte(line, ')')
	fields := strings.Fields(line[end+1:])
	if end < 0 || len(fields) <= fieldRSS {
		return Sample{}, fmt.Errorf("not understood: %q", line)
	}
	// Treat a zombie as ended only if it has no other thread. The daemons re-execute themselves, and their main
	// thread shows as a zombie while another thread calls exec.
	if fields[fieldState] == "Z" && fields[fieldThreads] == "1" {
		return Sample{}, errors.New("the process has ended")
	}
	var numbers [4]uint64
	for i, field := range [4]int{fieldUser, fieldSys, fieldBorn, fieldRSS} {
		n, err := strconv.ParseUint(fields[field], 10, 64)
		if err != nil {
			return Sample{}, fmt.Errorf("not understood: %w", err)
		}
		numbers[i] = n
	}
	ticks := numbers[0] + numbers[1]
	return Sample{
		CPU:      time.Duration(ticks) * time.Second / ticksPerSecond,
		born:     numbers[2],
		RSSBytes: int64(numbers[3]) * int64(os.Getpagesize()),
	}, nil
}

// PeakRSSBytes returns the most memory that a running process has had.
func PeakRSSBytes(p Process) (int64, error) {
	text, err := p.readProc("status")
	if err != nil {
		return 0, readError(p.PID, err)
	}
	_, line, _ := strings.Cut(string(text), "\nVmHWM:")
	var kiB int64
	if _, err := fmt.Sscan(line, &kiB); err != nil {
		return 0, fmt.Errorf("/proc/%d/status has no VmHWM, so the process has ended: %w", p.PID, err)
	}
	return kiB << 10, nil
}

// Busy returns the total time for which the machine's CPUs have been busy since boot, including steal time. A
// benchmark can subtract the CPU time of its own processes to see how much other work has disturbed it.
func Busy() (time.Duration, error) {
	text, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, err
	}
	return parseBusy(string(text))
}

func parseBusy(text string) (time.Duration, error) {
	// The first line has these fields: cpu user nice system idle iowait irq softirq steal guest ...
	const idle, iowait, steal = 4, 5, 8
	line, _, _ := strings.Cut(text, "\n")
	fields := strings.Fields(line)
	if len(fields) <= steal || fields[0] != "cpu" {
		return 0, fmt.Errorf("/proc/stat: not understood: %q", line)
	}
	var ticks uint64
	for i := 1; i <= steal; i++ {
		n, err := strconv.ParseUint(fields[i], 10, 64)
		if err != nil {
			return 0, fmt.Errorf("/proc/stat: not understood: %w", err)
		}
		if i != idle && i != iowait {
			ticks += n
		}
	}
	return time.Duration(ticks) * time.Second / ticksPerSecond, nil
}

func readError(pid int, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("no process %d: it has ended, or this is not Linux", pid)
	}
	return err
}
