// Package scorecard checks all of Miruvor's performance targets in one run. It reports them in one table, with a row
// for each target.
//
// The file peers.go lists the rows that compare Miruvor with other systems, and studies.go lists the remaining rows.
// The packages bench, sweep, scripts, big and failover do most of the measuring. The measurements run one after
// another, and one that fails does not stop the rest.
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
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Study declares the command `miruload targets`. The performance targets assume that the command runs with its
// default flags.
func Study(base *runner.Runner) runner.Study {
	r := &run{Runner: base}
	return runner.Study{
		Name:  "targets",
		Short: "Measure every performance target, and show which are met",
		Long: `Compares Miruvor with etcd, Redis and Oxia, then measures many shards, expiring
keys, scripts, large values, a scan after deletions, failovers and reads from
disk. The report is rewritten as rows arrive. Rows of a peer whose server is not
found are skipped. The directory for temporary files (TMPDIR) must be on a disk,
and the row "disk" needs 22 GiB in it.`,
		Flags: func(f *runner.Flags) {
			f.StringVar(&r.Etcd, "etcd", "etcd", "etcd's server `binary`")
			f.StringVar(&r.Redis, "redis", "redis-server", "Redis's server `binary`")
			f.StringVar(&r.Oxia, "oxia", "oxia", "Oxia's `binary`")
			f.Only("measure only these rows", rowNames())
			runner.Number(f, &r.Rounds, "rounds", 3, "how often each load is measured")
			runner.Number(f, &r.Window, "window", 3*time.Second, "how long each load is measured").AtLeast(100 * time.Millisecond)
			runner.Number(f, &r.Keys, "keys", 100_000, "keys for the comparisons with peers")
			runner.Number(f, &r.ManyKeys, "many-keys", 50_000_000, "keys for the reads from disk").AtMost(maxKeys)
			runner.Number(f, &r.FewKeys, "few-keys", 1_000_000, "keys for the reads that those are compared with").AtMost(maxKeys)
			runner.Number(f, &r.Deletions, "deletions", 200_000, "keys deleted at the start of a range")
			runner.Number(f, &r.Kills, "kills", 25, "number of failovers")
		},
		Run: r.measureAll,
	}
}

// maxKeys is the most keys that may be loaded for measuring reads from disk. A limit is needed because miruload sorts
// all keys in memory before it writes them.
const maxKeys = 1_000_000_000

// rowNames lists the choices of --only, in the order of measurement.
func rowNames() (names []string) {
	for _, c := range comparisons() {
		names = append(names, c.name)
	}
	for _, s := range studies() {
		names = append(names, s.name)
	}
	return slices.Compact(names)
}

// run holds the command-line flags of `miruload targets`, and the rows of its report so far.
type run struct {
	*runner.Runner
	Etcd, Redis, Oxia       string
	Keys, ManyKeys, FewKeys uint64
	Deletions, Kills        int

	rows  []row
	notes []string
}

// measureAll measures the performance targets that --only has selected. Even with an error, it returns a report of
// the completed measurements.
func (r *run) measureAll(ctx context.Context) (*result.Study, error) {
	err := r.measure(ctx, study{"peers", (*run).peers})
	for _, s := range studies() {
		if r.Only.Has(s.name) && ctx.Err() == nil {
			err = errors.Join(err, r.measure(ctx, s))
		}
	}
	return r.table(), cmp.Or(err, ctx.Err())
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
