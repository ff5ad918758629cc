package chaos

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// enduranceReport collects the results of the endurance test. It prints each result as soon as it is known, and saves
// a complete report at the end.
type enduranceReport struct {
	dir      string
	began    time.Time
	steps    []enduranceStep
	figures  [][]string
	clusters int // counts the calls of saveLogs, to give each cluster's log files distinct names

	mu              sync.Mutex // guards the fields below, which are used to print the test's progress
	out             io.Writer
	current, status string
}

type enduranceStep struct {
	name       string
	from, took time.Duration
	failed     bool
	load       *result.Run // nil if no load ran during the step
}

func (r *enduranceReport) printf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(r.out, "%8v  %s\n", time.Since(r.began).Round(time.Second), fmt.Sprintf(format, args...))
}

// setStatus sets the text in the progress output that says what the test is waiting for.
func (r *enduranceReport) setStatus(status string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status = status
}

func (r *enduranceReport) progress(resources string) {
	r.mu.Lock()
	line := fmt.Sprintf("%s: %s; %s", r.current, resources, r.status)
	r.mu.Unlock()
	r.printf("%s", strings.TrimSuffix(line, "; "))
}

func (r *enduranceReport) begin(name string) {
	r.steps = append(r.steps, enduranceStep{name: name, from: time.Since(r.began)})
	r.mu.Lock()
	defer r.mu.Unlock()
	r.current = name
}

func (r *enduranceReport) end(err error) {
	s := &r.steps[len(r.steps)-1]
	s.took = time.Since(r.began) - s.from
	s.failed = err != nil
	if s.failed {
		r.printf("%s: FAILED after %.1f s: %v", s.name, s.took.Seconds(), err)
		return
	}
	r.printf("%s: done in %.1f s", s.name, s.took.Seconds())
}

// addLoad records the latencies and errors that clients saw during the latest step of the test, and prints a summary.
func (r *enduranceReport) addLoad(run *result.Run) {
	s := &r.steps[len(r.steps)-1]
	s.load = run
	r.printf("%s: %d puts with a p99 of %s", s.name, r.puts(s.name).Count, report.Micros(r.puts(s.name).P99))
	if run != nil && len(run.Errors) > 0 {
		r.printf("%s: failed calls: %v", s.name, run.Errors)
	}
}

// puts returns the count and latency of the acknowledged puts during a step.
func (r *enduranceReport) puts(step string) result.Latency {
	for _, s := range r.steps {
		if s.name == step && s.load != nil {
			return s.load.Latency[workload.Update.String()]
		}
	}
	return result.Latency{}
}

func (r *enduranceReport) figure(name string, value any) {
	r.figures = append(r.figures, []string{name, fmt.Sprint(value)})
	r.printf("%s: %v", name, value)
}

func (r *enduranceReport) saveLogs(clusterDir string) {
	r.clusters++
	logs, _ := filepath.Glob(filepath.Join(clusterDir, "*.log")) // Glob fails only for a malformed pattern.
	for _, log := range logs {
		text, err := os.ReadFile(log)
		if err == nil {
			err = os.WriteFile(filepath.Join(r.dir, fmt.Sprintf("cluster-%d-%s", r.clusters, filepath.Base(log))), text, 0o644)
		}
		if err != nil {
			r.printf("save a log: %v", err)
		}
	}
}

func (r *enduranceReport) write(scale enduranceScale, charts []result.Chart, failure error) error {
	study := &result.Study{
		Title: "Endurance: passed",
		Intro: []string{fmt.Sprintf("Three stores with %s began with %s each, in values of %s. The load was %d puts and as many gets a second.",
			strings.Join(scale.storeFlags, " "), humanize.Bytes(scale.dataBytes()), humanize.IBytes(enduranceValueBytes), endurancePutRate)},
		Tables: []result.Table{r.stepTable(), {Title: "Figures", Header: []string{"figure", "value"}, Rows: r.figures, Numbers: 1}},
		Charts: append([]result.Chart{r.latencyChart()}, charts...),
	}
	if failure != nil {
		study.Title = "Endurance: FAILED"
		study.Intro = append(study.Intro, strings.Split(failure.Error(), "\n")...)
	}
	study.Stamp(r.began)
	report.Study(r.out, study)
	jsonErr := result.WriteFile(filepath.Join(r.dir, "report.json"), study)
	var page bytes.Buffer
	if err := report.StudyHTML(&page, study); err != nil {
		return errors.Join(jsonErr, err)
	}
	path := filepath.Join(r.dir, "report.html")
	fmt.Fprintf(r.out, "\nThe plots are in %s.\n", path)
	return errors.Join(jsonErr, os.WriteFile(path, page.Bytes(), 0o644))
}

func (r *enduranceReport) stepTable() result.Table {
	table := result.Table{
		Title: "Steps", Intro: "The latency of a put counts from when it was due.", Numbers: 1,
		Header: []string{"step", "from minute", "seconds", "puts", "p99", "of quiet", "slowest", "failed calls"},
	}
	for _, s := range r.steps {
		name := s.name
		if s.failed {
			name += " (FAILED)"
		}
		row := []string{name, fmt.Sprintf("%.1f", s.from.Minutes()), fmt.Sprintf("%.1f", s.took.Seconds())}
		table.Rows = append(table.Rows, append(row, r.loadCells(s)...))
	}
	return table
}

func (r *enduranceReport) loadCells(s enduranceStep) []string {
	if s.load == nil {
		return make([]string, 5)
	}
	puts, ratio := r.puts(s.name), ""
	if quiet := r.puts(quietPhase); quiet.Count > 0 {
		ratio = fmt.Sprintf("%.1f x", float64(puts.P99)/float64(quiet.P99))
	}
	var failed int64
	for _, count := range s.load.Errors {
		failed += count
	}
	return []string{fmt.Sprint(puts.Count), report.Micros(puts.P99), ratio, report.Micros(puts.Max), fmt.Sprint(failed)}
}

func (r *enduranceReport) latencyChart() result.Chart {
	chart := result.Chart{Title: "Latency of puts and gets", X: "minutes", Y: "milliseconds", LogY: true}
	for _, s := range r.steps {
		if s.load == nil {
			continue
		}
		for _, interval := range s.load.Timeline {
			minute := s.from.Minutes() + interval.Seconds/60
			chart.Add("p50", minute, float64(interval.P50)/1000)
			chart.Add("p99", minute, float64(interval.P99)/1000)
		}
	}
	return chart
}
