package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"regexp"
	"runtime"
	"time"
)

const (
	// processesPerCore keeps every core busy, although each process is paused for almost half of its time.
	processesPerCore = 6
	// batchTime is about how long the tests of one process should take without pauses. Starting it then costs little.
	batchTime = 2 * time.Second
	// maxBatchTime divides the tests of a large package over several processes.
	maxBatchTime = 10 * batchTime
	// maxBatchRepeats limits the repetitions in one process, so that each test meets several values of GOMAXPROCS.
	maxBatchRepeats = 30
	// hangTime ends a test process, which then prints its goroutines.
	hangTime = 10 * time.Minute
	// maxOutputBytes ends a test process that logs without end.
	maxOutputBytes = 64 << 20
	// quickTest divides the tests in the summary.
	quickTest = time.Second
	// logsPerTest is the number of failures of one test whose output is kept.
	logsPerTest = 3
	// progressInterval is the time between two lines of progress.
	progressInterval = time.Minute
)

// maxProcs are the values of GOMAXPROCS, which the batches of a test get in turn.
var maxProcs = []int{2, 1, 16, 4}

type config struct {
	packages []string
	tests    *regexp.Regexp
	repeats  int
	limit    time.Duration
	// longestPause is the longest time for which a test process is stopped.
	longestPause time.Duration
	processes    int
	dir          string
}

func parseFlags(args []string, out io.Writer) (config, error) {
	var c config
	flags := flag.NewFlagSet("flakes", flag.ContinueOnError)
	flags.SetOutput(out)
	tests := flags.String("run", "", "repeat only the top-level tests that match this regular expression")
	flags.IntVar(&c.repeats, "count", 300, "how often to run each test")
	flags.DurationVar(&c.limit, "time", 3*time.Hour, "start no further repetition after this time, which does not include the build")
	flags.DurationVar(&c.longestPause, "pause", 2*time.Second, "the longest pause of a test process; 0 for none")
	flags.IntVar(&c.processes, "p", processesPerCore*runtime.NumCPU(), "how many test processes to run at once")
	flags.StringVar(&c.dir, "dir", ".cache/flakes", "where to keep the test binaries, and the output of failures")
	if err := flags.Parse(args); err != nil {
		return c, err
	}
	var err error
	if c.tests, err = regexp.Compile(*tests); err != nil {
		return c, fmt.Errorf("-run: %w", err)
	}
	c.packages = flags.Args()
	return c, c.validate()
}

func (c config) validate() error {
	switch {
	case len(c.packages) == 0:
		return errors.New("name the packages to test, such as ./router/...")
	case c.repeats < 1 || c.limit <= 0 || c.processes < 1:
		return errors.New("-count, -time and -p must be above 0")
	case c.longestPause < 0:
		return errors.New("-pause cannot be negative")
	}
	return nil
}
