package proc

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// Spec says what to run.
type Spec struct {
	Name string   // the name in messages, such as "store 2"
	Path string   // the binary
	Args []string // the arguments after the binary's path
	Mark string   // an argument that no other process has, by which Find recognizes this process
	Log  string   // the file to which the process's output is appended

	// Stdin and Stdout, if set, let the parent talk to the process. With Stdout set, the log file gets only the
	// standard error.
	Stdin, Stdout *os.File
}

// Command returns a shell command that starts the process.
func (s Spec) Command() string {
	words := append([]string{s.Path}, s.Args...)
	for i, w := range words {
		words[i] = Quote(w)
	}
	return strings.Join(words, " ")
}

// Quote quotes a string so that a POSIX shell reads it as a single word.
func Quote(word string) string {
	plain := func(r rune) bool {
		return ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z') || ('0' <= r && r <= '9') || strings.ContainsRune("-_./:=,@%+", r)
	}
	if word != "" && strings.TrimFunc(word, plain) == "" {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// Child is a running process, or one that has ended.
type Child struct {
	Spec Spec
	cmd  *exec.Cmd
	done chan struct{}
	err  error // how the process ended; valid once the channel done is closed
}

// Start runs the process.
func Start(spec Spec) (*Child, error) {
	if err := os.MkdirAll(filepath.Dir(spec.Log), 0o755); err != nil {
		return nil, fmt.Errorf("start %s: %w", spec.Name, err)
	}
	log, err := os.OpenFile(spec.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, fmt.Errorf("start %s: open its log: %w", spec.Name, err)
	}
	defer log.Close() // the child has its own descriptor

	cmd := exec.Command(spec.Path, spec.Args...)
	cmd.Stdout, cmd.Stderr = log, log
	if spec.Stdin != nil {
		cmd.Stdin = spec.Stdin
	}
	if spec.Stdout != nil {
		cmd.Stdout = spec.Stdout
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", spec.Name, err)
	}
	c := &Child{Spec: spec, cmd: cmd, done: make(chan struct{})}
	go func() {
		c.err = cmd.Wait()
		close(c.done)
	}()
	return c, nil
}

// Pid returns the process ID, even after the process has ended.
func (c *Child) Pid() int { return c.cmd.Process.Pid }

// Done is closed when the process has ended.
func (c *Child) Done() <-chan struct{} { return c.done }

// Ended reports whether the process has ended, and how: "exit status 1",
// "signal: killed", or "exit status 0".
func (c *Child) Ended() (how string, ended bool) {
	select {
	case <-c.done:
	default:
		return "", false
	}
	if c.err != nil {
		return c.err.Error(), true
	}
	return "exit status 0", true
}

// Signal sends a signal to the process. It fails if the process has ended, so it never reaches another process that
// has reused the pid.
func (c *Child) Signal(s os.Signal) error { return c.cmd.Process.Signal(s) }

// Running returns a handle on the child's process, which can be passed to Stop.
func (c *Child) Running() Running {
	return Running{Name: c.Spec.Name, Pid: c.Pid(), signal: c.cmd.Process.Signal, done: c.done}
}

// Stop sends SIGTERM to all processes. It kills those that still run after the grace period, or when ctx ends. It
// returns the names of the killed processes.
func Stop(ctx context.Context, grace time.Duration, processes ...Running) []string {
	for _, p := range processes {
		_ = p.signal(syscall.SIGTERM) // fails if the process has ended already, which is fine
	}
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	var killed []string
	for _, p := range processes {
		if p.wait(ctx) {
			continue
		}
		if p.signal(syscall.SIGKILL) == nil {
			killed = append(killed, p.String())
		}
	}
	for _, p := range processes {
		reaped, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		p.wait(reaped)
		cancel()
	}
	return killed
}
