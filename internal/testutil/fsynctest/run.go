// Package fsynctest shows a test what a power failure would keep, by observing the calls of fsync and fdatasync that
// reach the kernel. Only tests import it.
//
//	fsynctest.Run(t, func(disk *fsynctest.Disk) {
//		err := durable.WriteFile(disk.Path("file"), data, 0o600)
//		...
//		disk.WantDurable("file")
//	})
//
// A seccomp filter holds each sync of every thread, also those of C++, until the [Disk] has noted the state of the
// file. That needs no privileges, and works on any file system. A process cannot remove such a filter, so the test
// runs in a child process.
package fsynctest

import (
	"bytes"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"
)

const (
	// childVariable is set in the environment of the child process.
	childVariable = "MIRUVOR_FSYNCTEST_CHILD"
	unsupported   = "needs Linux 5.7 or newer, and no sandbox that forbids seccomp's user notifications"
)

// Run starts the test again in a child process, and there calls body with an empty [Disk]. The call must be the
// test's only statement, because both processes run the rest. Run skips the test if the kernel refuses the filter.
func Run(t *testing.T, body func(disk *Disk)) {
	t.Helper()
	if os.Getenv(childVariable) == "" {
		runChild(t)
		return
	}
	disk := newDisk(t)
	l, err := listen()
	if err != nil {
		t.Skipf("%s; seccomp: %v", unsupported, err)
	}
	stopped := make(chan error)
	go func() { stopped <- l.serve(disk) }()
	t.Cleanup(func() {
		l.stop()
		if err := <-stopped; err != nil {
			t.Errorf("observe the syncs: %v", err)
		}
	})
	body(disk)
}

func runChild(t *testing.T) {
	t.Helper()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	only := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	child := exec.CommandContext(t.Context(), program, "-test.v", "-test.run="+only)
	if deadline, ok := t.Deadline(); ok {
		child.Args = append(child.Args, "-test.timeout="+time.Until(deadline).String()) // so that it cannot outlive the test
	}
	// The race detector otherwise sleeps for a second at the exit.
	child.Env = append(os.Environ(), childVariable+"=1", "GORACE="+os.Getenv("GORACE")+" atexit_sleep_ms=0")
	out, err := child.CombinedOutput()
	switch {
	case err == nil && bytes.Contains(out, []byte(unsupported)):
		t.Logf("%s", regexp.MustCompile(`seccomp: .*`).Find(out))
		t.Skip(unsupported)
	case err != nil || !bytes.Contains(out, []byte("--- PASS: "+t.Name()+" ")):
		t.Fatalf("the test did not pass in its child process (%v):\n%s", child.ProcessState, out)
	}
}
