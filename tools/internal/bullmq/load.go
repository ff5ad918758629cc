package bullmq

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// Mode says whether a Load adds jobs, processes them, or does both.
type Mode string

// These modes make the load generator load.ts add BullMQ jobs, process them, or do both.
const (
	Add        Mode = "add"
	Work       Mode = "work"
	AddAndWork Mode = "both"
)

// InFlight is how many BullMQ jobs the load generator load.ts adds concurrently.
const InFlight = 64

// Load describes one run of the BullMQ load generator, load.ts. Its workers end when the queue is empty.
type Load struct {
	Mode Mode
	// Mixed runs mixed.ts instead, which needs the mode AddAndWork and a single address, and ignores Wait.
	Mixed bool
	// Addrs are the servers' addresses on 127.0.0.1. Jobs are added through the first address. One BullMQ worker
	// connects to each address.
	Addrs []string
	// Jobs is the number of jobs to add. If it is 0, the producer goes on until the channel Stop is closed.
	Jobs int
	Stop <-chan struct{}
	// Concurrency is the number of jobs that all workers together process at once. The default is InFlight.
	Concurrency int
	// Wait makes the BullMQ clients send the Redis command WAIT 1 after each Lua script.
	Wait bool
	// Pause, if set, makes the producer add one job at a time, and pause after each.
	Pause time.Duration
	// Token, if set, makes the clients log in over TLS. They trust the CA in CAFile.
	Token, CAFile string
}

// Ledger records which jobs of one BullMQ queue were added and processed, over one or more calls of Programs.Run.
// Only Ledger.Ran is safe to call concurrently with Programs.Run.
type Ledger struct {
	Queue  string
	Errors []string // the errors that BullMQ reported

	added []int       // the numbers of the jobs that were added successfully
	runs  map[int]int // how often each job has run, by its number
	ran   atomic.Int64
}

// NewLedger returns an empty record of jobs for a new BullMQ queue.
func NewLedger(queue string) *Ledger { return &Ledger{Queue: queue, runs: map[int]int{}} }

// Run runs a load to its end. It returns the time from the first connection to the last job.
func (p Programs) Run(ctx context.Context, load Load, ledger *Ledger) (took time.Duration, _ error) {
	program := "load.ts"
	if load.Mixed {
		program = "mixed.ts"
	}
	args := []string{filepath.Join(string(p), program), string(load.Mode), ledger.Queue, strconv.Itoa(load.Jobs)}
	for _, addr := range load.Addrs {
		_, port, err := net.SplitHostPort(addr)
		if err != nil {
			return 0, err
		}
		args = append(args, port)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cmd := exec.CommandContext(ctx, "node", args...)
	cmd.Env = append(cmd.Environ(), "CONCURRENCY="+strconv.Itoa(cmp.Or(load.Concurrency, InFlight)))
	cmd.Env = append(cmd.Env, fmt.Sprint("PAUSE_MS=", load.Pause.Milliseconds()), "TOKEN="+load.Token, "NODE_EXTRA_CA_CERTS="+load.CAFile)
	if load.Wait {
		cmd.Env = append(cmd.Env, "WAIT_FOR_REPLICA=1")
	}
	var errOut bytes.Buffer
	cmd.Stderr = &errOut
	in, err := cmd.StdinPipe()
	if err != nil {
		return 0, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return 0, err
	}
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	go func() {
		select {
		case <-load.Stop:
			in.Close()
		case <-ctx.Done():
		}
	}()
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		event, detail, _ := strings.Cut(lines.Text(), " ")
		switch n, err := strconv.Atoi(detail); {
		case event == "added" && err == nil:
			ledger.added = append(ledger.added, n)
		case event == "ran" && err == nil:
			ledger.runs[n]++
			ledger.ran.Add(1)
		case event == "took" && err == nil:
			took = time.Duration(n) * time.Millisecond
		default:
			ledger.Errors = append(ledger.Errors, lines.Text())
		}
	}
	if lines.Err() != nil {
		cancel()
	}
	if err := errors.Join(lines.Err(), cmd.Wait()); err != nil {
		return 0, fmt.Errorf("BullMQ, after %d jobs and the errors %q: %w\n%s", ledger.Ran(), ledger.Errors[:min(3, len(ledger.Errors))], err, &errOut)
	}
	return took, nil
}

// Ran returns how often a worker has begun a job.
func (l *Ledger) Ran() int { return int(l.ran.Load()) }

// Added returns how many BullMQ jobs were added successfully.
func (l *Ledger) Added() int { return len(l.added) }

// Repeats returns how often a worker has begun a job that had run before.
func (l *Ledger) Repeats() int { return l.Ran() - len(l.runs) }

// Key returns the name of one of the queue's keys, such as "wait".
func (l *Ledger) Key(name string) string { return "bull:" + l.Queue + ":" + name }

// CheckEachRanOnce verifies that BullMQ has reported no error, and that each job which was added has run exactly once.
func (l *Ledger) CheckEachRanOnce() error {
	lost := slices.DeleteFunc(slices.Clone(l.added), func(n int) bool { return l.runs[n] > 0 })
	if len(l.Errors) == 0 && len(lost) == 0 && l.Repeats() == 0 {
		return nil
	}
	return fmt.Errorf("of %d jobs of the queue %s, %d did not run and %d ran again; BullMQ reported %d errors, such as %q",
		len(l.added), l.Queue, len(lost), l.Repeats(), len(l.Errors), l.Errors[:min(3, len(l.Errors))])
}

// Check verifies that no BullMQ job was lost. Each job that was added successfully must have run, and the server must
// list it as completed with the right result.
func (l *Ledger) Check(ctx context.Context, c *redis.Client) error {
	pipe := c.Pipeline()
	finished, results := make([]*redis.FloatCmd, len(l.added)), make([]*redis.StringCmd, len(l.added))
	for i, n := range l.added {
		id := fmt.Sprint("job-", n)
		finished[i] = pipe.ZScore(ctx, l.Key("completed"), id)
		results[i] = pipe.HGet(ctx, l.Key(id), "returnvalue")
	}
	_, _ = pipe.Exec(ctx) // the error of each command is checked below
	var lost []int
	for i, n := range l.added {
		for _, err := range []error{finished[i].Err(), results[i].Err()} {
			if err != nil && !errors.Is(err, redis.Nil) {
				return fmt.Errorf("read job %d: %w", n, err)
			}
		}
		if l.runs[n] == 0 || finished[i].Err() != nil || results[i].Val() != strconv.Itoa(2*n) {
			lost = append(lost, n)
		}
	}
	if len(lost) > 0 {
		return fmt.Errorf("safety violation: %d of %d acknowledged jobs did not run or have no result, such as %v; "+
			"the first has the fields %v, and %d jobs have failed",
			len(lost), len(l.added), lost[:min(10, len(lost))], c.HGetAll(ctx, l.Key(fmt.Sprint("job-", lost[0]))).Val(), c.ZCard(ctx, l.Key("failed")).Val())
	}
	return nil
}
