package runner

import (
	"context"
	"time"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/tools/miruload/result"
)

// Study declares a command of miruload. The command's steps follow the order of the fields: the flags are parsed and
// checked, Run is called, and each selected table is measured. The command then prints the report, and writes it as
// JSON, Markdown and HTML.
//
// A Study is built before its flags are parsed, so its functions must read the flags' values through a pointer
// instead of capturing a copy.
type Study struct {
	// Name is the name of the command and of its report files. The fields Short, Long and Example are the command's
	// help texts.
	Name, Short, Long, Example string
	// Flags declares each flag with its default and its limits.
	Flags func(*Flags)
	// Validate, if set, refuses combinations of flags.
	Validate func() error
	// Run starts the clusters that the tables share, and returns the report with its title and introduction. If all
	// tables of a study show the same measurements, Run also takes those measurements and builds the tables, and the
	// field Tables stays empty. A report that is returned together with an error is still written.
	Run func(context.Context) (*result.Study, error)
	// Tables are measured in order, and added to the report. If there are several, --only selects among them.
	Tables []Table
}

// Table is a part of a study that can be measured alone. The clusters and clients that its function Measure starts
// are stopped when that function returns.
type Table struct {
	Name    string
	Measure func(context.Context) (result.Table, error)
}

// CheckError says that a study has run and found a wrong result. It selects exit code 6.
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
	if report == nil || err != nil && len(report.Tables) == 0 {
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
