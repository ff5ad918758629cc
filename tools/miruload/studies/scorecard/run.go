package scorecard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// Run measures the selected rows. It returns the table so far even with an error.
// The configuration must be valid.
func Run(ctx context.Context, c Config) (*result.Study, error) {
	r := &run{Config: c}
	err := r.measure(ctx, study{"peers", (*run).peers})
	for _, s := range studies() {
		if c.Only.Has(s.name) && ctx.Err() == nil {
			err = errors.Join(err, r.measure(ctx, s))
		}
	}
	return r.table(), cmp.Or(err, ctx.Err())
}

// run holds the results of Run.
type run struct {
	Config
	rows  []row
	notes []string
}

func (r *run) measure(ctx context.Context, s study) error {
	first := len(r.rows)
	err := s.measure(r, ctx)
	if err != nil {
		err = fmt.Errorf("%s: %w", s.name, err)
		r.rows = append(r.rows, row{name: s.name, instead: "failed"})
		r.notes = append(r.notes, err.Error())
		fmt.Fprintln(r.Out, err)
	}
	for _, one := range r.rows[first:] {
		r.Say("after %v: %s", time.Since(r.Began).Round(time.Second), one)
	}
	return errors.Join(err, r.Save(r.table()))
}

func (r *run) table() *result.Study {
	rows := result.Table{
		Title: "Targets", Numbers: 3,
		Header: []string{"row", "work", "compared with", "ours", "theirs", "ratio (range)", "target", "result"},
	}
	all := slices.Clone(r.notes)
	for _, one := range r.rows {
		rows.Rows = append(rows.Rows, one.cells())
		all = append(all, one.notes...)
	}
	notes := result.Table{Title: "Notes", Header: []string{"note"}, Numbers: 1}
	for i, note := range all {
		if slices.Index(all, note) == i {
			notes.Rows = append(notes.Rows, []string{note})
		}
	}
	s := &result.Study{
		Title: "Miruvor and its performance targets",
		Intro: []string{fmt.Sprintf("Medians of %s of %v. Ratios are taken round by round. us/op is the CPU time of all servers per operation. "+
			"Keys have 16 B and values 100 B, on three replicas and 16 shards.", plural.Of(r.Rounds, "round"), r.Window)},
		Tables: []result.Table{rows},
	}
	s.Stamp(r.Began)
	if len(notes.Rows) > 0 {
		s.Tables = append(s.Tables, notes)
	}
	return s
}
