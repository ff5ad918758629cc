package load

import (
	"context"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/version"
	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// measurement collects the results of one call of Load.Run, after its warm-up. Only the goroutine that calls Run uses
// it.
type measurement struct {
	load *Load
	window
	total    tally
	timeline []result.Interval
	last     time.Time // when the timeline's latest interval ended

	interrupted bool // true if the measurement ended early; window.end is then the actual end

	begun           marks
	servers, client []usage.Spent
	others          time.Duration // the CPU time of all processes except the servers and miruload
	notes           []string
}

// A result includes a timeline of throughput and latency. The constant "intervals" is the default number of points on
// that timeline. A short measurement has fewer points.
const intervals = 60

const (
	minInterval = 250 * time.Millisecond
	maxInterval = 10 * time.Second
)

// watch waits for the warm-up to end, and then collects latencies and errors at regular intervals until the
// measurement ends. It samples the processes' CPU time and memory at the start and at the end.
func (m *measurement) watch(ctx context.Context) error {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	if !wait(ctx, timer, time.Until(m.begin)) {
		return ctx.Err()
	}
	m.last = time.Now()
	var err error
	if m.begun, err = m.mark(); err != nil {
		return fmt.Errorf("measure the servers: %w", err)
	}
	every := min(max(m.load.config.Duration/intervals, minInterval), maxInterval)
	if asked := m.load.config.Interval; asked > 0 {
		every = max(asked, minInterval)
	}
	for at := m.begin.Add(every); ; at = at.Add(every) {
		if m.end.Sub(at) < every/2 {
			at = m.end
		}
		if !wait(ctx, timer, time.Until(at)) {
			m.interrupt()
			return ctx.Err()
		}
		m.pass(m.load.shared.recorder.drain(), time.Now())
		if at.Equal(m.end) {
			break
		}
	}
	m.charge()
	return nil
}

// interrupt ends the measurement now, before its planned end.
func (m *measurement) interrupt() {
	m.interrupted, m.end = true, time.Now()
	m.notes = append(m.notes, fmt.Sprintf("Interrupted before the planned %v had passed.", m.load.config.Duration))
	m.charge()
}

// The type "marks" holds the CPU time and memory use of the servers and of miruload at one moment. One reading is
// taken at the start of a measurement, and another at the end.
type marks struct {
	servers, client []usage.Sample
	busy            time.Duration
}

func (m *measurement) mark() (at marks, err error) {
	if at.servers, err = usage.Take(m.load.config.Servers); err != nil {
		return at, err
	}
	if at.client, err = usage.Take([]usage.Process{usage.Self()}); err != nil {
		return at, err
	}
	at.busy, err = usage.Busy()
	return at, err
}

// charge computes the CPU time that was used during the measurement. That can fail, for example if a server has died.
// A failure only adds a note to the result, because the measured latencies are still valid.
func (m *measurement) charge() {
	now, err := m.mark()
	if err == nil {
		m.servers, err = usage.Between(m.begun.servers, now.servers)
	}
	if err == nil {
		m.client, err = usage.Between(m.begun.client, now.client)
	}
	if err != nil {
		m.notes = append(m.notes, fmt.Sprintf("CPU time is not known: %v.", err))
		return
	}
	m.others = now.busy - m.begun.busy
	for _, s := range append(m.client, m.servers...) {
		m.others -= s.CPU
	}
}

// The method "pass" adds one interval's results to the measurement's totals and to its timeline. "now" is the end of
// the interval. If "now" is zero, only the totals are updated. Use that for replies that arrive after the measurement
// has ended.
func (m *measurement) pass(t *tally, now time.Time) {
	m.total.merge(t)
	if now.IsZero() {
		return
	}
	all := t.all()
	interval := result.Interval{
		Seconds:      now.Sub(m.begin).Seconds(),
		OpsPerSecond: float64(t.done) / now.Sub(m.last).Seconds(),
		P50:          all.ValueAtPercentile(50),
		P99:          all.ValueAtPercentile(99),
		Max:          all.Max(),
		Errors:       t.failures(),
	}
	m.last = now
	m.timeline = append(m.timeline, interval)
	m.load.config.Progress(interval)
}

func (m *measurement) result(start time.Time) *result.Run {
	all := m.total.all()
	r := &result.Run{
		Format: result.Format, Version: version.Release() + " " + version.Commit(),
		Started: start.UTC().Truncate(time.Second), Machine: result.ThisMachine(), Load: m.load.config.describe(),
		Seconds:    m.end.Sub(m.begin).Seconds(),
		Operations: m.total.done,
		Missing:    m.total.missing, Unsent: m.total.unsent, Errors: m.total.errors,
		Latency:     map[string]result.Latency{result.All: result.LatencyOf(all)},
		Percentiles: result.PercentilesOf(all),
		Timeline:    m.timeline,
		Notes:       m.notes,
	}
	r.OpsPerSecond = float64(r.Operations) / r.Seconds
	for kind, h := range m.total.latency {
		if h != nil {
			r.Latency[workload.Kind(kind).String()] = result.LatencyOf(h)
		}
	}
	r.Charge(m.servers)
	if r.Operations > 0 && len(m.client) > 0 {
		r.ClientCPUPerOp = float64(m.client[0].CPU.Microseconds()) / float64(r.Operations)
		r.OtherCPUPercent = max(0, 100*m.others.Seconds()/r.Seconds)
	}
	if m.load.shared.ledger != nil {
		r.Verify = m.load.shared.ledger.verdict()
	}
	return r
}
