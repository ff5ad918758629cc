package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// search runs the batches of a plan until it is done or the time is up, and keeps the output of failures.
type search struct {
	config config
	runner runner
	plan   *plan
	out    io.Writer
	// logs has the files with the output of each test's first failures.
	logs map[*test][]string
}

type finishedBatch struct {
	batch  batch
	result *batchResult
	err    error
}

func run(ctx context.Context, args []string, out io.Writer) error {
	c, err := parseFlags(args, out)
	if err != nil {
		return err
	}
	binaries, err := buildAll(ctx, c, out)
	if err != nil {
		return err
	}
	test2json, err := output(ctx, "", "go", "tool", "-n", "test2json")
	if err != nil {
		return err
	}
	s := search{
		config: c, out: out, plan: newPlan(binaries, c.repeats), logs: map[*test][]string{},
		runner: runner{test2json: strings.TrimSpace(test2json), longestPause: c.longestPause},
	}
	if err := os.RemoveAll(s.logDir()); err != nil {
		return err
	}
	fmt.Fprintf(out, "Running each of %d tests %d times, for at most %v. Ctrl-C prints the results so far.\n", len(s.plan.tests), c.repeats, c.limit)
	err = s.repeat(ctx)
	return errors.Join(err, report(out, s.plan, s.logs))
}

func (s *search) repeat(ctx context.Context) error {
	began := time.Now()
	progress := time.NewTicker(progressInterval)
	defer progress.Stop()
	finished := make(chan finishedBatch)
	var err error
	for running := 0; ; {
		for running < s.config.processes && err == nil && time.Since(began) < s.config.limit {
			b, ok := s.plan.next()
			if !ok {
				break
			}
			running++
			go func() {
				result, err := s.runner.run(ctx, b)
				finished <- finishedBatch{b, result, err}
			}()
		}
		if running == 0 {
			return err
		}
		select {
		case f := <-finished:
			running--
			err = cmp.Or(err, s.complete(f))
		case <-progress.C:
			fmt.Fprintf(s.out, "After %v: %s\n", time.Since(began).Round(time.Second), describeRuns(s.plan))
		}
	}
}

func (s *search) complete(f finishedBatch) error {
	if f.err != nil {
		return f.err
	}
	for _, t := range s.plan.record(f.batch, f.result) {
		n := len(s.logs[t]) + 1
		if n > logsPerTest {
			continue
		}
		file := filepath.Join(s.logDir(), t.binary.name, fmt.Sprintf("%s.%d.log", t.name, n))
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(file, f.result.log, 0o644); err != nil {
			return err
		}
		s.logs[t] = append(s.logs[t], file)
		if n == 1 {
			fmt.Fprintf(s.out, "FAIL %s %s\n", t.binary.name, t.name)
		}
	}
	return nil
}

func (s *search) logDir() string { return filepath.Join(s.config.dir, "failures") }
