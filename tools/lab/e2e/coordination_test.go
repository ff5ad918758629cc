package e2e

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/coord"
)

// One lock passes through the failures of a store, of its holder's router, and of all logs.
func TestEndToEndALockPassesOnOnlyAfterItsHolderIsTold(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 1)
	other := c.secondRouter()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	mutexAt := func(router *process, newMutex func(*client.Client, string, coord.Options) *coord.Mutex) *coord.Mutex {
		kv, err := client.Open(ctx, router.addr, client.Options{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { kv.Close() })
		return newMutex(kv, "lock", coord.Options{TTL: 4 * time.Second, Margin: 200 * time.Millisecond})
	}
	// takeOver waits for the lock that last has.
	takeOver := func(mutex *coord.Mutex, last *coord.Claim) *coord.Claim {
		t.Helper()
		claim, err := mutex.Lock(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if last != nil && (last.Context().Err() == nil || claim.Fence() <= last.Fence()) {
			t.Errorf("safety violation: fence %d follows %d, whose claim has the error %v", claim.Fence(), last.Fence(), last.Err())
		}
		return claim
	}
	near, far := mutexAt(other, coord.NewMutex), mutexAt(c.router, coord.NewFairMutex)

	first := takeOver(near, nil)
	c.killLeader()
	waiting, giveUp := context.WithTimeout(ctx, 4500*time.Millisecond)
	defer giveUp()
	if _, err := far.Lock(waiting); !errors.Is(err, context.DeadlineExceeded) || first.Err() != nil {
		t.Fatalf("a TTL after the death of a store the waiter has %v, and the holder %v", err, first.Err())
	}

	signal(other, syscall.SIGSTOP)
	second := takeOver(far, first)
	signal(other, syscall.SIGCONT)
	if err := first.Release(ctx); err != nil || !errors.Is(first.Err(), coord.ErrLost) {
		t.Errorf("the release ended with %v, and the claim with %v", err, first.Err())
	}
	if _, err := near.TryLock(ctx); !errors.Is(err, coord.ErrHeld) {
		t.Fatalf("safety violation: after the release by an earlier holder, TryLock returns %v", err)
	}

	killAll(c.stores...)
	<-second.Context().Done()
	for _, s := range c.stores {
		if err := os.RemoveAll(s.logDir); err != nil {
			t.Fatal(err)
		}
		s.start()
	}
	if err := takeOver(near, second).Release(ctx); err != nil {
		t.Error(err)
	}
}

// background is an example program that runs until it gets a signal.
type background struct {
	t      *testing.T
	cmd    *exec.Cmd
	output string // the file
}

func (p programs) background(t *testing.T, line string) background {
	t.Helper()
	out, err := os.Create(filepath.Join(t.TempDir(), "output"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	cmd := exec.CommandContext(t.Context(), "sh", "-c", "exec "+p.line(line))
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = p.dir, p.env, out, out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Wait() })
	return background{t, cmd, out.Name()}
}

// prints waits until these lines are all of the output.
func (b background) prints(lines ...string) {
	b.t.Helper()
	eventually(b.t, time.Minute, "the output of "+b.cmd.String(), func() error {
		text, _ := os.ReadFile(b.output)
		return example{output: strings.Join(lines, "\n")}.compare(string(text), varying)
	})
}

func (b background) interrupt() {
	b.t.Helper()
	if err := errors.Join(b.cmd.Process.Signal(os.Interrupt), b.cmd.Wait()); err != nil {
		b.t.Errorf("%v: %v", b.cmd, err)
	}
}

// shownBelow returns the output that the examples' page shows for a command in a terminal of its own.
func shownBelow(t *testing.T, command string) []string {
	all := examples(t, "examples/README.md", "go run ./go/")
	at := slices.IndexFunc(all, func(e example) bool { return strings.TrimSpace(e.command) == command })
	if at < 0 {
		t.Fatalf("the page lacks %q", command)
	}
	return strings.Split(strings.TrimSpace(all[at].output), "\n")
}

func (p programs) discovery(t *testing.T) {
	lines := shownBelow(t, "discovery api")
	follower := p.background(t, "discovery api")
	follower.prints(lines[:1]...)
	first := p.background(t, "discovery api 10.0.0.7:80")
	follower.prints(lines[:2]...)
	p.background(t, "discovery api 10.0.0.8:80")
	follower.prints(lines[:3]...)
	first.interrupt()
	follower.prints(lines...)
	follower.interrupt()
}

func (p programs) election(t *testing.T) {
	lines := shownBelow(t, "election billing")
	observer := p.background(t, "election billing")
	observer.prints(lines[:1]...)
	ann := p.background(t, "election billing ann")
	ann.prints(shownBelow(t, "election billing ann")...)
	bob := p.background(t, "election billing bob")
	observer.prints(lines[:2]...)
	ann.interrupt()
	bob.prints(shownBelow(t, "election billing ann")...)
	observer.prints(lines...)
	bob.interrupt()
	p.expectKeys(t, "leader/", "")
}
