package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// BadDisksConfig configures RunBadDisks, the test that injects disk faults into a store.
type BadDisksConfig struct {
	BinDir       string
	LogDir       string // the directory in which the logs of failed test cases are saved
	Only         string // a regular expression; only test cases with a matching name are run
	Passes       int
	Parallel     int
	HealthWithin time.Duration
	Seed         uint64
	Out          io.Writer
}

// Validate returns an error for the first invalid setting.
func (c *BadDisksConfig) Validate() error {
	if c.Passes < 1 || c.Parallel < 1 {
		return fmt.Errorf("--passes %d, --parallel %d: at least one of each", c.Passes, c.Parallel)
	}
	if _, err := regexp.Compile(c.Only); err != nil {
		return fmt.Errorf("--only: %w", err)
	}
	if len(c.cases()) == 0 {
		return fmt.Errorf("--only %s matches no case; their names look like flip:table:running:leader:memory", c.Only)
	}
	return nil
}

// RunBadDisks tests disk faults, and prints a table of the results. Each test case starts a new cluster and injects
// one fault into one store. A case that fails does not end the run, and an interrupted run reports the cases that it
// has finished.
func RunBadDisks(ctx context.Context, c BadDisksConfig) error {
	cases := c.cases()
	fmt.Fprintf(c.Out, "seed %d\n", c.Seed)
	var results []diskResult
	slots := make(chan struct{}, c.Parallel)
	var running sync.WaitGroup
	var mu sync.Mutex // guards results and the output
	for i, next := range cases {
		slots <- struct{}{}
		if ctx.Err() != nil {
			break
		}
		running.Go(func() {
			defer func() { <-slots }()
			result := runDiskCase(ctx, c, i+1, next)
			if ctx.Err() != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			results = append(results, result)
			fmt.Fprintf(c.Out, "round %d of %d: %v\n", i+1, len(cases), &result)
		})
	}
	running.Wait()
	errs := []error{reportBadDisks(c.Out, results), ctx.Err()}
	for _, r := range results {
		if r.err != nil {
			errs = append(errs, fmt.Errorf("round %d, %s: %w", r.round, r.name(), r.err))
		}
	}
	return errors.Join(errs...)
}

// diskCase is one test case of RunBadDisks: a disk fault, the kind of file that it hits, and the state of the store
// at that time.
type diskCase struct {
	harm    harm
	file    fileKind // the kind of file to damage; zero if the fault hits the whole disk
	stopped bool     // the store is down when the fault is injected
	leader  bool
	raftLog string
}

func (c diskCase) kind() string { return c.harm.name + ":" + cmp.Or(c.file.name, "all") }

func (c diskCase) name() string {
	state, role := "running", "follower"
	if c.stopped {
		state = "stopped"
	}
	if c.leader {
		role = "leader"
	}
	return strings.Join([]string{c.kind(), state, role, c.raftLog}, ":")
}

// cases returns the test cases: every disk fault, repeated c.Passes times in different variants. After two passes,
// each fault has hit both a leader and a follower, and has run with the Raft log both in memory and on disk. Four
// passes cover all combinations.
func (c *BadDisksConfig) cases() (all []diskCase) {
	only := regexp.MustCompile(c.Only)
	for pass := range c.Passes {
		r := rand.New(rand.NewPCG(c.Seed, 0))
		faults := diskFaults()
		// Shuffle the faults, so that the expensive ones are spread over the run.
		r.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
		for _, fault := range faults {
			variants := slices.DeleteFunc(fault.variants(r), func(v diskCase) bool { return !only.MatchString(v.name()) })
			if len(variants) > 0 {
				all = append(all, variants[pass%len(variants)])
			}
		}
	}
	return all
}

func diskFaults() (all []diskCase) {
	add := func(h harm, file fileKind) {
		if h.when != whileStopped && file.when != whileStopped {
			all = append(all, diskCase{harm: h, file: file})
		}
		if h.when != whileRunning && file.when != whileRunning {
			all = append(all, diskCase{harm: h, file: file, stopped: true})
		}
	}
	for _, file := range fileKinds() {
		for _, h := range file.harms {
			add(h, file)
		}
	}
	for _, h := range diskHarms() {
		add(h, fileKind{})
	}
	return all
}

func (c diskCase) variants(r *rand.Rand) (all []diskCase) {
	const leads, onDisk = 1, 2
	first := r.IntN(4)
	for _, change := range []int{0, leads | onDisk, leads, onDisk} {
		c.leader = (first^change)&leads != 0
		c.raftLog = "memory"
		// Put the Raft log on disk if the onDisk bit is set. A fault that injects I/O errors into the log also needs
		// the log to be on disk.
		if (first^change)&onDisk != 0 || (c.harm.needsFUSE && c.file.name == raftLogKind) {
			c.raftLog = "disk"
		}
		all = append(all, c)
	}
	return all
}
