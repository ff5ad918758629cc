package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/miruvor/miruvor/tools/internal/proc"
)

// Ready returns the processes and addresses of a cluster that `miructl playground` has started. It reads them from
// the playground's file on each call, because a restarted store has a new pid.
func (c *Cluster) Ready() (Ready, error) { return ReadReady(filepath.Join(c.dir, readyFile)) }

// Kill sends SIGKILL to a store and waits for its exit.
func (c *Cluster) Kill(ctx context.Context, store uint64) error {
	return c.end(ctx, store, syscall.SIGKILL)
}

// Terminate stops a store gracefully and waits for its exit.
func (c *Cluster) Terminate(ctx context.Context, store uint64) error {
	return c.end(ctx, store, syscall.SIGTERM)
}

// endTimeout is how long a store may take to exit after SIGTERM or SIGKILL.
const endTimeout = 30 * time.Second

func (c *Cluster) end(ctx context.Context, store uint64, how syscall.Signal) error {
	s, err := c.store(store)
	if err != nil {
		return err
	}
	if err := syscall.Kill(s.PID, how); err != nil {
		return fmt.Errorf("%v to store %d (pid %d): %w", how, store, s.PID, err)
	}
	ctx, cancel := context.WithTimeout(ctx, endTimeout)
	defer cancel()
	// Poll often to notice the store's exit promptly. The failover benchmark counts only writes sent after the exit,
	// so a delay here could make an outage look longer.
	const often = time.Millisecond
	return poll(ctx, often, func() error {
		if alive(s.PID) {
			return fmt.Errorf("store %d (pid %d) still runs after %v", store, s.PID, how)
		}
		return nil
	})
}

// restartTimeout bounds the restart of a store. It is long enough for a store with much data to replay its log on a
// busy machine.
const restartTimeout = 5 * time.Minute

// Restart starts a stopped store again with its original command line. It waits until `miructl playground` has
// noticed, so that c.Ready returns the new pid.
func (c *Cluster) Restart(ctx context.Context, store uint64) error {
	before, err := c.store(store)
	if err != nil {
		return err
	}
	child, err := proc.Start(proc.Spec{
		Name: fmt.Sprintf("store %d", store), Path: "/bin/sh", Args: []string{"-c", "exec " + before.Command},
		Log: filepath.Join(c.dir, fmt.Sprintf("store-%d.log", store)),
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	return poll(ctx, lookEvery, func() error {
		now, err := c.store(store)
		if err == nil && now.PID == before.PID {
			err = fmt.Errorf("the playground has not noticed that store %d is back; its log ends with:\n%s", store, proc.Tail(child.Spec.Log, 10))
		}
		return err
	})
}

func (c *Cluster) store(id uint64) (ReadyStore, error) {
	ready, err := c.Ready()
	if err != nil {
		return ReadyStore{}, err
	}
	for _, s := range ready.Stores {
		if s.ID == id {
			return s, nil
		}
	}
	return ReadyStore{}, fmt.Errorf("the playground has no store %d", id)
}

// alive reports whether a process exists and has not fully exited. A process whose main thread is a zombie counts as
// alive while it has other threads, because those threads may still hold the process's files and locks.
func alive(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return false
	}
	_, state, _ := bytes.Cut(stat, []byte(") "))
	threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	return !bytes.HasPrefix(state, []byte("Z")) || len(threads) > 1
}

// poll repeats a check until it succeeds.
func poll(ctx context.Context, often time.Duration, holds func() error) error {
	look := time.NewTicker(often)
	defer look.Stop()
	for {
		err := holds()
		if err == nil {
			return nil
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return errors.Join(err, ctx.Err())
		}
	}
}
