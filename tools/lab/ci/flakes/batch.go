package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/miruvor/miruvor/tools/lab/ci/testevents"
)

// marker begins the lines that a test binary prints for test2json.
const marker = "\x16"

// batch is the work of one test process: some tests of a package, each of which it runs "repeats" times.
type batch struct {
	binary   *binary
	tests    []*test
	repeats  int
	maxProcs int
}

// batchResult is what a test process did.
type batchResult struct {
	testevents.Package
	cpu time.Duration
	// log has the command and all its output.
	log []byte
}

// runner runs batches.
type runner struct {
	// test2json is the program of Go that turns the output of a test binary into events.
	test2json    string
	longestPause time.Duration
}

func (r runner) run(ctx context.Context, b batch) (*batchResult, error) {
	// The process gets a directory of its own, because one that crashes does not remove its files.
	tmp, err := os.MkdirTemp("", "flakes")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(tmp)

	var names []string
	for _, t := range b.tests {
		names = append(names, t.name)
	}
	limited, cancel := context.WithTimeout(ctx, hangTime+time.Minute)
	defer cancel()
	cmd := exec.CommandContext(limited, b.binary.path, "-test.v=test2json", "-test.short", "-test.paniconexit0", "-test.parallel=8",
		"-test.shuffle=on", fmt.Sprint("-test.count=", b.repeats), fmt.Sprint("-test.timeout=", hangTime), "-test.run=^("+strings.Join(names, "|")+")$")
	text := boundedOutput{full: cancel}
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = b.binary.dir, append(testEnvironment(b.maxProcs), "TMPDIR="+tmp), &text, &text
	if err := cmp.Or(r.runWithPauses(cmd), ctx.Err()); err != nil {
		return nil, err
	}

	result := &batchResult{
		cpu: cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(),
		log: fmt.Appendf(nil, "GOMAXPROCS=%d %s\n%s\n%v\n", b.maxProcs, cmd, bytes.ReplaceAll(text.bytes, []byte(marker), nil), cmd.ProcessState),
	}
	if !cmd.ProcessState.Success() {
		// test2json reports the end of a test only when the next event comes, and a crash prints none. The check for leaked
		// goroutines fails a process after it has printed "PASS".
		text.bytes = append(text.bytes, "\n"+marker+"FAIL\n"...)
	}
	convert := exec.CommandContext(ctx, r.test2json, "-t", "-p", b.binary.name)
	convert.Stdin = bytes.NewReader(text.bytes)
	events, err := convert.Output()
	for line := range bytes.Lines(events) {
		if e, ok := testevents.Parse(line); ok {
			result.Add(e)
		}
	}
	return result, err
}

// runWithPauses runs a command to its end, and then kills the processes that it has left behind. It returns an error
// only if the command did not start.
func (r runner) runWithPauses(cmd *exec.Cmd) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Minute
	if err := cmd.Start(); err != nil {
		return err
	}
	ended := make(chan struct{})
	var pauses sync.WaitGroup
	pauses.Go(func() { r.pauseUntil(ended, cmd.Process.Pid) })
	_ = cmd.Wait() // cmd.ProcessState has the result
	close(ended)
	pauses.Wait()
	_ = cmd.Cancel() // fails if no process is left
	return nil
}

// pauseUntil stops and continues a group of processes, as a busy or virtual machine does. Every order of magnitude of
// the pauses is equally likely. After each, the group runs at least as long, so that pauses do not add up
// to a longer one. The embedded etcd gives up a request after some seconds, and no setting lifts that limit.
func (r runner) pauseUntil(ended <-chan struct{}, group int) {
	if r.longestPause == 0 {
		return
	}
	draw := func() time.Duration { return time.Duration(float64(r.longestPause) / math.Pow(1000, rand.Float64())) }
	wait := func(d time.Duration) bool {
		select {
		case <-time.After(d):
			return true
		case <-ended:
			return false
		}
	}
	for pause := time.Duration(0); wait(max(draw(), pause)); {
		pause = draw()
		// An error only means that the processes have ended.
		_ = syscall.Kill(-group, syscall.SIGSTOP)
		wait(pause)
		_ = syscall.Kill(-group, syscall.SIGCONT)
	}
}

// boundedOutput keeps the output of a process, and calls "full" once that is too long.
type boundedOutput struct {
	bytes []byte
	full  func()
}

func (o *boundedOutput) Write(p []byte) (int, error) {
	if len(o.bytes) > maxOutputBytes {
		o.full()
	} else {
		o.bytes = append(o.bytes, p...)
	}
	return len(p), nil
}
