package playground_test

import (
	"strings"
	"syscall"
	"testing"
	"time"
)

// An unresponsive process is killed and reported within 5 s.
func TestEndToEndCtrlCKillsUnresponsiveProcesses(t *testing.T) {
	p := startPlayground(t, "--ephemeral", "--stores", "1", "--shards", "2")
	freeze(t, p.ready.Stores[0].PID)
	p.interrupt(t)
	if said := p.out.String(); !strings.Contains(said, "Did not end in time and were killed: store 1") {
		t.Errorf("said\n%s", said)
	}
}

// A second Ctrl-C does not wait.
func TestEndToEndASecondCtrlCKillsAtOnce(t *testing.T) {
	p := startPlayground(t, "--ephemeral", "--stores", "1", "--shards", "2")
	freeze(t, p.ready.Stores[0].PID)
	freeze(t, p.ready.PD[0].PID)
	if err := p.cmd.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	p.waitSays(t, "Stopping.")
	took, _ := p.ends(func() { _ = p.cmd.Process.Signal(syscall.SIGINT) }) // as impatient people do
	// With patience for the frozen ones it would take 3.4 s.
	if took > 2*time.Second {
		t.Errorf("after more Ctrl-C it took %v", took)
	}
	p.expectAllExited(t)
	for _, s := range p.ready.Stores {
		if exists(s.DataDir) || exists(s.LogDir) {
			t.Errorf("store %d left data of an ephemeral playground behind", s.ID)
		}
	}
}

// freeze makes a process deaf to everything but SIGKILL.
func freeze(t *testing.T, pid int) {
	t.Helper()
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
}
