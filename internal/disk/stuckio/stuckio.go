// Package stuckio finds the threads of this process that are stuck in file I/O.
//
// A timeout cannot find them, because healthy background work can take long too. RocksDB's threads cannot report
// their progress either. So the package asks the kernel. A thread is stuck if it is blocked in one read, write or
// sync and never wakes up. During a long but healthy sync, the kernel keeps waking the thread as pages reach the
// disk.
//
// The package reads only /proc, and so never waits for the disk. It finds nothing if /proc does not show the threads'
// system calls. A Detector belongs to one goroutine.
package stuckio

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const threadsDir = "/proc/self/task/"

// Detector finds threads that are blocked on a file under the watched directories.
type Detector struct {
	dirs []string
	// waits holds, by thread ID, the threads that were blocked on a watched file when last inspected.
	waits map[string]Wait
}

// Wait describes a period in which a thread is blocked on file I/O without ever waking up.
type Wait struct {
	// Call is the kind of system call that is blocked: "read", "write" or "sync". File is the path of the file that
	// it waits for.
	Call, File string
	// Checks measures how long a thread has been blocked on the file. Each call of Detector.Check adds one while the
	// thread stays blocked.
	Checks int64
	// sleeps is the thread's count of voluntary context switches. If the count changes between two checks, the thread
	// has woken up in between.
	sleeps string
}

// New returns a Detector that watches the given directories. It skips directories that do not exist.
func New(dirs ...string) *Detector {
	d := &Detector{waits: map[string]Wait{}}
	for _, dir := range dirs {
		// Make the path absolute and resolve its symbolic links, so that it can be compared with the paths that the
		// kernel reports for open files.
		path, err := filepath.Abs(dir)
		if err == nil {
			path, err = filepath.EvalSymlinks(path)
		}
		if err == nil {
			d.dirs = append(d.dirs, path+"/")
		}
	}
	return d
}

// Scan inspects all threads of the process, and records the ones that are newly blocked on a watched file.
func (d *Detector) Scan() {
	if len(d.dirs) == 0 {
		return
	}
	threads, _ := os.ReadDir(threadsDir) // without /proc there is nothing to find
	for _, entry := range threads {
		thread := entry.Name()
		if _, known := d.waits[thread]; known {
			continue
		}
		if w, ok := d.waitOf(thread); ok {
			d.waits[thread] = w
		}
	}
}

// Check returns the longest ongoing wait of a thread for file I/O, or the zero Wait if there is none.
//
// It examines only the threads that Detector.Scan has found blocked, and forgets those that have woken up since.
// Usually no thread is blocked, so Check is cheap.
func (d *Detector) Check() (longest Wait) {
	for thread, w := range d.waits {
		if now, ok := d.waitOf(thread); !ok || now.sleeps != w.sleeps {
			delete(d.waits, thread)
			continue
		}
		w.Checks++
		d.waits[thread] = w
		if w.Checks > longest.Checks {
			longest = w
		}
	}
	return longest
}

func (d *Detector) waitOf(thread string) (Wait, bool) {
	call, fd := sleepsIn(thread)
	if call == "" {
		return Wait{}, false
	}
	file, err := os.Readlink("/proc/self/fd/" + strconv.FormatUint(fd, 10))
	if err != nil || !d.watches(file) {
		return Wait{}, false
	}
	sleeps, found := sleepsOf(thread)
	return Wait{Call: call, File: file, sleeps: sleeps}, found
}

// sleepsOf returns a thread's count of voluntary context switches.
func sleepsOf(thread string) (sleeps string, found bool) {
	status, _ := os.ReadFile(threadsDir + thread + "/status") // the thread may have ended
	_, rest, found := strings.Cut(string(status), "\nvoluntary_ctxt_switches:")
	sleeps, _, _ = strings.Cut(rest, "\n")
	return sleeps, found
}

func (d *Detector) watches(file string) bool {
	for _, dir := range d.dirs {
		if strings.HasPrefix(file+"/", dir) {
			return true
		}
	}
	return false
}

// sleepsIn returns the read, write or sync call in which a thread is blocked, and the call's file descriptor. It
// returns "" if there is none, as for a thread that is running or waiting for a core.
func sleepsIn(thread string) (call string, fd uint64) {
	fields := currentCall(thread)
	if len(fields) < 2 {
		return "", 0
	}
	number, badNumber := strconv.Atoi(fields[0])
	fd, badFD := strconv.ParseUint(fields[1], 0, 32)
	if badNumber != nil || badFD != nil {
		return "", 0
	}
	return callNamed(number), fd
}

// currentCall returns the number and the first arguments of the system call in which a thread is blocked. The number is -1
// for a thread that is blocked elsewhere, and "running" for one that has or wants a core. The result is empty if /proc hides the call.
func currentCall(thread string) []string {
	// Read the file through package unix, because an os.File would make twice as many system calls.
	file, err := unix.Open(threadsDir+thread+"/syscall", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	var buffer [32]byte
	n, _ := unix.Read(file, buffer[:])
	_ = unix.Close(file) // an error is harmless, because the file was only read
	return strings.Fields(string(buffer[:max(n, 0)]))
}

func callNamed(number int) string {
	switch number {
	case unix.SYS_READ, unix.SYS_PREAD64, unix.SYS_READAHEAD:
		return "read"
	case unix.SYS_WRITE, unix.SYS_PWRITE64, unix.SYS_FALLOCATE, unix.SYS_FTRUNCATE:
		return "write"
	case unix.SYS_FSYNC, unix.SYS_FDATASYNC, unix.SYS_SYNC_FILE_RANGE:
		return "sync"
	}
	return ""
}
