package runner

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"
)

// Flags holds the command-line flags of a study. It also holds the functions that validate the flags after parsing.
type Flags struct {
	*pflag.FlagSet

	runner *Runner
	checks []func() error
}

type number interface {
	int | int64 | uint64 | time.Duration
}

// Number declares a flag for a count, a size or a time. The flag's value must be positive, unless the caller changes
// the returned Limits.
func Number[T number](f *Flags, p *T, name string, byDefault T, usage string) *Limits[T] {
	switch p := any(p).(type) {
	case *int:
		f.IntVar(p, name, int(byDefault), usage)
	case *int64:
		f.Int64Var(p, name, int64(byDefault), usage)
	case *uint64:
		f.Uint64Var(p, name, uint64(byDefault), usage)
	case *time.Duration:
		f.DurationVar(p, name, time.Duration(byDefault), usage)
	}
	limits := &Limits[T]{least: 1}
	f.checks = append(f.checks, func() error { return limits.check(name, *p) })
	return limits
}

// Numbers declares a flag for a list of counts or sizes. The returned Limits apply to each item of the list.
func Numbers(f *Flags, p *[]int, name string, byDefault []int, usage string) *Limits[int] {
	f.IntSliceVar(p, name, byDefault, usage)
	limits := &Limits[int]{least: 1}
	f.checks = append(f.checks, func() error { return limits.check(name, *p...) })
	return limits
}

// Only is a helper that declares the flag --only. With this flag, the user selects which parts of a benchmark to run.
// "names" lists the valid parts, and the selection is stored in Runner.Only.
func (f *Flags) Only(usage string, names []string) {
	choices := strings.Join(names, ", ")
	f.StringSliceVar((*[]string)(&f.runner.Only), "only", nil, usage+": "+choices)
	f.checks = append(f.checks, func() error {
		for _, name := range f.runner.Only {
			if !slices.Contains(names, name) {
				return fmt.Errorf("--only names %q: choose from %s", name, choices)
			}
		}
		return nil
	})
}

func (f *Flags) validate() error {
	for _, check := range f.checks {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

// Limits are the lowest and the highest value of a flag.
type Limits[T number] struct {
	least T
	most  T // 0 means that there is no upper limit.
}

// AtLeast sets the lowest value that the flag accepts.
func (l *Limits[T]) AtLeast(least T) *Limits[T] {
	l.least = least
	return l
}

// AtMost sets the highest value that the flag accepts.
func (l *Limits[T]) AtMost(most T) { l.most = most }

func (l *Limits[T]) check(flag string, values ...T) error {
	for _, value := range values {
		switch {
		case l.most > 0 && (value < l.least || value > l.most):
			return fmt.Errorf("--%s is %v: give a value from %v to %v", flag, value, l.least, l.most)
		case value < l.least && l.least == 1:
			return fmt.Errorf("--%s is %v: it must be positive", flag, value)
		case value < l.least:
			return fmt.Errorf("--%s is %v: give at least %v", flag, value, l.least)
		}
	}
	return nil
}

// Only is the value of the flag --only. It names the parts of a benchmark that the user wants to run. An empty list
// means all parts.
type Only []string

// Has reports whether the flag --only selects the named part of a benchmark. An empty list selects all parts.
func (o Only) Has(name string) bool { return len(o) == 0 || slices.Contains(o, name) }
