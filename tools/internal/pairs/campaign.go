package pairs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
)

// Case is an ordered pair of faults with a seed. The seed chooses the timing, and the stores that the faults hit.
type Case struct {
	first, second kind
	Seed          uint64
}

// Pair returns the names of the test case's two faults, such as "kill,split".
func (c Case) Pair() string { return c.first.name + "," + c.second.name }

func (c Case) String() string { return fmt.Sprint(c.Pair(), ",", c.Seed) }

// StepsClocks reports whether the case calls Machine.SetClock.
func (c Case) StepsClocks() bool { return c.first.stepsClocks || c.second.stepsClocks }

// Campaign runs a series of test cases.
type Campaign struct {
	// Only is a regular expression that selects the pairs of faults to test. It must match a pair's whole name, such
	// as "kill,split". The default in the simulator is all pairs. With real processes, the default is the pairs in
	// which both faults involve RocksDB's files. It can also select [directedCases].
	Only        string
	Real        bool
	From, Seeds uint64
	Parallel    int
	Out         io.Writer
}

// Cases returns one test case for each selected pair of faults and each seed. It fails if there is none.
func (c Campaign) Cases() (all []Case, err error) {
	only, err := regexp.Compile("^(?:" + c.Only + ")$")
	if err != nil {
		return nil, err
	}
	for i := range c.Seeds {
		for _, next := range directedCases(c.From + i) {
			if !c.Real && only.MatchString(next.Pair()) {
				all = append(all, next)
			}
		}
		for _, first := range kinds() {
			for _, second := range kinds() {
				next := Case{first, second, c.From + i}
				runs := !c.Real || (!first.simulatedOnly && !second.simulatedOnly)
				usual := !c.Real || (first.onFiles && second.onFiles)
				if runs && ((c.Only == "" && usual) || only.MatchString(next.Pair())) {
					all = append(all, next)
				}
			}
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%q with %d seeds selects no pair that can run here; a name looks like kill,split (docs/internals/pairs.md)", c.Only, c.Seeds)
	}
	return all, nil
}

// Run tests each selected pair of faults with each seed. It prints a line for each test, and then a summary. It
// continues after a test has failed.
func (c Campaign) Run(ctx context.Context, run func(Case) (Outcome, error)) error {
	cases, err := c.Cases()
	if err != nil {
		return err
	}
	var (
		running errgroup.Group
		mu      sync.Mutex // guards c.Out and the variables below
		failed  []string
		counts  = map[string]int{}
	)
	running.SetLimit(max(1, c.Parallel))
	for i, next := range cases {
		if ctx.Err() != nil {
			break
		}
		running.Go(func() error {
			outcome, err := run(next)
			if ctx.Err() != nil {
				return nil
			}
			mu.Lock()
			defer mu.Unlock()
			result, class := outcome.String(), outcome.class()
			if err != nil {
				failed = append(failed, next.String())
				result, class = fmt.Sprintf("FAILED after the remedies %q: %v", outcome.Remedies, err), "fails"
			}
			counts[class]++
			fmt.Fprintf(c.Out, "%d of %d: %v: %s\n", i+1, len(cases), next, result)
			return nil
		})
	}
	err = errors.Join(running.Wait(), ctx.Err())
	for _, class := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(c.Out, "%5d  %s\n", counts[class], class)
	}
	if len(failed) > 0 {
		return Violation("these cases have failed: " + strings.Join(failed, " "))
	}
	return err
}

// Sample returns a value for Campaign.Only that selects a few pairs, which together include every kind of fault
// that is in none of the given pairs.
func Sample(besides ...string) string {
	var names []string
	covered := strings.Split(strings.Join(besides, ","), ",")
	all := slices.DeleteFunc(kinds(), func(k kind) bool { return slices.Contains(covered, k.name) })
	for i := range (len(all) + 1) / 2 {
		names = append(names, Case{first: all[len(all)-1-i], second: all[i]}.Pair())
	}
	return strings.Join(names, "|")
}
