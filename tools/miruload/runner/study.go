package runner

import (
	"context"
	"time"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/tools/miruload/result"
)

// Study defines one benchmark, which becomes a subcommand of miruload. The command parses and checks its flags, calls
// Run, and measures each selected entry of Tables. It then prints the report, and writes it as JSON, Markdown and
// HTML.
//
// A Study is constructed before its flags are parsed. So read the flags' values in callbacks such as Run, not in the
// constructor.
type Study struct {
	// Name is the name of the command and of its report files. The fields Short, Long and Example are the command's
	// help texts.
	Name, Short, Long, Example string
	// Flags declares the benchmark's command-line flags, with their defaults and limits.
	Flags func(*Flags)
	// Validate, if set, returns an error if the parsed flags do not fit together.
	Validate func() error
	// Run is the benchmark's first step. If the parts listed in Tables share any clusters, Run starts them. It
	// returns a report with the title and the introduction.
	//
	// A benchmark without separate parts does all its work in Run. A report is written even if Run returns it
	// together with an error.
	Run func(context.Context) (*result.Study, error)
	// Tables lists the parts of the benchmark, which run in this order. Each part produces one table of the report.
	// If there are several parts, the user can choose among them with --only.
	Tables []Table
}

// Table is an independent part of a benchmark, and produces one table of the report. Its function Measure may start
// clusters and clients through the Runner. The Runner stops them when Measure returns.
type Table struct {
	Name    string
	Measure func(context.Context) (result.Table, error)
}

// CheckError means that a benchmark has run, but has found a fault in the system under test, such as a missed watch
// event. miruload then exits with code 6.
type CheckError struct{ Err error }

func (e CheckError) Error() string { return e.Err.Error() }
func (e CheckError) Unwrap() error { return e.Err }

// AddFlags adds the study's flags to a set. The returned function checks their values after parsing.
func (s Study) AddFlags(r *Runner, set *pflag.FlagSet) (validate func() error) {
	f := &Flags{FlagSet: set, runner: r}
	s.Flags(f)
	if len(s.Tables) > 1 && set.Lookup("only") == nil {
		var names []string
		for _, t := range s.Tables {
			names = append(names, t.Name)
		}
		f.Only("measure only these `tables`", names)
	}
	if s.Validate != nil {
		f.checks = append(f.checks, s.Validate)
	}
	return f.validate
}

// Measure runs the study, and then stops all clusters and clients of the study. After an error, the returned report
// has the completed tables, or is nil if no table was completed.
func (s Study) Measure(ctx context.Context, r *Runner) (*result.Study, error) {
	r.Began = time.Now()
	defer r.cleanUp(0)
	report, err := s.Run(ctx)
	if err == nil {
		err = s.addTables(ctx, r, report)
	}
	if report == nil || (err != nil && len(report.Tables) == 0) {
		return nil, err
	}
	report.Stamp(r.Began)
	return report, err
}

func (s Study) addTables(ctx context.Context, r *Runner, report *result.Study) error {
	shared := len(r.cleanups)
	for _, t := range s.Tables {
		if !r.Only.Has(t.Name) {
			continue
		}
		table, err := t.Measure(ctx)
		r.cleanUp(shared)
		if err != nil {
			return err
		}
		report.Tables = append(report.Tables, table)
	}
	return nil
}
