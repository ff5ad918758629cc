package pd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// A continuous backup sends a report after each incremental backup that it writes. The leading driver raises a health
// issue if the reports stop. The latest reports are stored in etcd, so that this check survives a change of leader.

const (
	maxBackups         = 16
	maxBackupTextBytes = 1024
	maxBackupInterval  = 24 * time.Hour
	// A continuous backup counts as late after three times its configured interval, plus backupGrace. The extra time
	// allows for an election or a failover.
	backupGrace = 30 * time.Second
	// brokenChainNotice is how long cluster health reports that a chain (a series of incremental backups) was
	// interrupted or corrupted.
	brokenChainNotice = 24 * time.Hour
)

// backupReports holds the latest progress report that the driver has received from each continuous backup.
type backupReports struct {
	// all holds the latest progress report of each backup, as saved in etcd. Only the driver's coordinator goroutine
	// writes it.
	all       atomic.Pointer[[]meta.Backup]
	processes backupProcesses
}

func (b *backupReports) load(ctx context.Context, from *meta.Term) error {
	all, err := from.ReadBackups(ctx)
	b.all.Store(&all)
	return err
}

func (b *backupReports) store(t *term, all []meta.Backup) error {
	if err := t.metaTerm.WriteBackups(t.ctx, all); err != nil {
		return err
	}
	b.all.Store(&all)
	return nil
}

// ReportBackup implements pdpb.PlacementServer.
func (a *admin) ReportBackup(ctx context.Context, req *pdpb.ReportBackupRequest) (*pdpb.ReportBackupResponse, error) {
	return &pdpb.ReportBackupResponse{}, a.do(ctx, func(c *coordinator) error {
		if req.Process != nil {
			c.backups.processes.note(req.Process, time.Now())
			if req.Backup == nil {
				return nil
			}
		}
		all, err := withReport(*c.backups.all.Load(), req.Backup, time.Now())
		if err != nil {
			return err
		}
		return c.backups.store(c.term, all)
	})
}

func withReport(all []meta.Backup, r *pdpb.BackupStatus, now time.Time) ([]meta.Backup, error) {
	if l := r.GetLocation(); l == "" || l != plainText(l) || r.IntervalMs == 0 || r.IntervalMs > uint64(maxBackupInterval.Milliseconds()) {
		return nil, meta.Refuse("a backup needs a location of up to %d bytes without control characters, and an interval of up to %v",
			maxBackupTextBytes, maxBackupInterval)
	}
	b := meta.Backup{
		Location: r.Location, Interval: time.Duration(r.IntervalMs) * time.Millisecond, Since: now,
		Newest: reportedTime(r.NewestMs, now), LacksBase: r.LacksBase, Error: plainText(r.Error),
		Broken: reportedTime(r.BrokenMs, now), BrokenBy: plainText(r.BrokenBy), Standby: r.Standby,
	}
	// Reports also come from a standby cluster, which replays the backups from a single location. If this is a
	// standby's report, drop the standby's reports about other locations, which it no longer follows.
	all = slices.DeleteFunc(slices.Clone(all), func(known meta.Backup) bool {
		return b.Standby && known.Standby && known.Location != b.Location
	})
	switch i := slices.IndexFunc(all, func(known meta.Backup) bool { return known.Location == b.Location }); {
	case i < 0 && len(all) == maxBackups:
		return nil, meta.Refuse("%d backups have reported: end those that have stopped with miructl backup forget", maxBackups)
	case i < 0:
		all = append(all, b)
	// If the new report would move the time of the newest backup backwards, take only its error. This happens when a
	// backup process has not found the existing backups yet. A time in the future stems from a wrong clock, and yields.
	case b.Newest.Before(all[i].Newest) && !all[i].Newest.After(now) && !b.Standby:
		all[i].Error = b.Error
	default:
		b.Since = all[i].Since
		all[i] = b
	}
	return all, nil
}

// reportedTime converts a time from a backup's report. One that is slightly ahead counts as the present. One that is
// further ahead stays so, or a failing process that keeps repeating it would seem to make progress.
func reportedTime(ms uint64, now time.Time) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	limit := now
	if ms > uint64(now.Add(backupGrace).UnixMilli()) {
		limit = now.AddDate(100, 0, 0) // JSON cannot store every year.
	}
	return time.UnixMilli(int64(min(ms, uint64(limit.UnixMilli()))))
}

// plainText makes text from a backup's report safe to print. It truncates the text, and replaces control characters
// and invalid UTF-8 with spaces.
func plainText(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || r == utf8.RuneError {
			return ' '
		}
		return r
	}, text[:min(len(text), maxBackupTextBytes)])
}

// ForgetBackup implements pdpb.PlacementServer.
func (a *admin) ForgetBackup(ctx context.Context, req *pdpb.ForgetBackupRequest) (*pdpb.ForgetBackupResponse, error) {
	return &pdpb.ForgetBackupResponse{}, a.do(ctx, func(c *coordinator) error {
		all := *c.backups.all.Load()
		rest := slices.DeleteFunc(slices.Clone(all), func(b meta.Backup) bool { return b.Location == req.Location })
		unknown := meta.Refuse("no backup to %.300q has reported: miructl cluster status names those that have", req.Location)
		if err := c.checkRemoval(ctx, len(rest) < len(all), unknown); err != nil {
			return err
		}
		return c.backups.store(c.term, rest)
	})
}

// addBackups adds the continuous backups and their health issues to the cluster status.
func addBackups(status *pdpb.ClusterStatusResponse, all []meta.Backup, now time.Time) {
	for _, b := range all {
		s := &pdpb.BackupStatus{
			Location: b.Location, IntervalMs: uint64(b.Interval.Milliseconds()), LacksBase: b.LacksBase, Error: b.Error, BrokenBy: b.BrokenBy,
			NewestMs: uint64(max(0, b.Newest.UnixMilli())), BrokenMs: uint64(max(0, b.Broken.UnixMilli())), Standby: b.Standby,
		}
		age := now.Sub(b.Newest)
		if b.Newest.IsZero() {
			age = now.Sub(b.Since)
		}
		s.AgeMs = uint64(age.Abs().Milliseconds())
		s.Late = isLate(b, age)
		status.Backups = append(status.Backups, s)
		if b.Standby {
			health.AddIssues(status, []health.Issue{standbyIssue(b, age)})
			continue
		}
		health.AddIssues(status, backupIssues(b, age, now))
	}
}

// isLate also holds for a delta that is dated far ahead, because its true age is unknown.
func isLate(b meta.Backup, age time.Duration) bool { return age.Abs() > 3*b.Interval+backupGrace }

func datedAhead(age time.Duration) string {
	return fmt.Sprintf("its newest delta is dated %v ahead of the placement driver's clock", age.Abs().Round(time.Second))
}

func backupIssues(b meta.Backup, age time.Duration, now time.Time) (issues []health.Issue) {
	name := "the backup to " + b.Location
	switch {
	case isLate(b, age) && age < 0:
		issues = append(issues, health.Issue{
			Kind: pdpb.FindingBackupLate, What: name + " may have stopped: " + datedAhead(age),
			Todo: "correct the clocks; if they are right, start miructl backup follow or read its log",
		})
	case isLate(b, age):
		what := fmt.Sprintf("%s has had no delta for %v", name, age.Round(time.Second))
		if b.Error != "" {
			what += " (" + b.Error + ")"
		}
		todo := "start miructl backup follow or read its log; if it was stopped for good, run miructl backup forget with this location"
		issues = append(issues, health.Issue{Kind: pdpb.FindingBackupLate, What: what, Todo: todo})
	case b.LacksBase && b.Error != "":
		issues = append(issues, health.Issue{
			Kind: pdpb.FindingBackupLacksBase, What: fmt.Sprintf("%s cannot be restored to the present (%s)", name, b.Error),
			Todo: "read the log of miructl backup follow",
		})
	case b.LacksBase:
		issues = append(issues, health.Issue{Kind: pdpb.FindingBackupLacksBase, Notice: true, What: name + " is writing the first base of its chain"})
	case b.Error != "":
		issues = append(issues, health.Issue{Kind: pdpb.NoticeBackupFailed, Notice: true, What: name + " will try again: " + b.Error})
	}
	switch {
	case now.Sub(b.Broken).Abs() >= brokenChainNotice:
	case lineage.SaysRolledBack(b.BrokenBy):
		issues = append(issues, health.Issue{
			Kind: pdpb.FindingRolledBack,
			What: fmt.Sprintf("the cluster has lost writes, as %s has found at %s: %s", name, b.Broken.UTC().Format(time.RFC3339), b.BrokenBy),
			Todo: "check that the last writes of your applications are present; the chain before that time has the lost ones, and so has a stopped standby",
		})
	default:
		what := fmt.Sprintf("%s cannot restore some times before %s: %s", name, b.Broken.UTC().Format(time.RFC3339), b.BrokenBy)
		issues = append(issues, health.Issue{Kind: pdpb.NoticeBackupBroken, Notice: true, What: what})
	}
	return issues
}

// backupMetrics describes the gauges of continuous backups. They exist even without a backup, so that alerting
// rules can be tested on any cluster.
type backupMetrics struct {
	age, count, unrestorable *prometheus.Desc
	standby                  standbyMetrics
}

func newBackupMetrics() backupMetrics {
	return backupMetrics{
		age: prometheus.NewDesc("miruvor_pd_backup_age_seconds",
			"Age of the newest delta of the continuous backup that is furthest behind; 0 without one.", nil, nil),
		count: prometheus.NewDesc("miruvor_pd_backups", "Continuous backups by state: current, late or no_base.", []string{"state"}, nil),
		unrestorable: prometheus.NewDesc("miruvor_pd_backups_unrestorable",
			"Continuous backups that cannot restore the present, because a file is missing or damaged, or their first base has failed.", nil, nil),
		standby: newStandbyMetrics(),
	}
}

func (m backupMetrics) describe(ch chan<- *prometheus.Desc) {
	ch <- m.age
	ch <- m.count
	ch <- m.unrestorable
	m.standby.describe(ch)
}

func (m backupMetrics) collect(ch chan<- prometheus.Metric, all []*pdpb.BackupStatus) {
	ageMs, states := uint64(0), map[string]int{"current": 0, "late": 0, "no_base": 0}
	unrestorable := 0
	m.standby.collect(ch, all)
	for _, b := range all {
		if b.Standby {
			continue
		}
		ageMs = max(ageMs, b.AgeMs)
		if b.LacksBase && b.Error != "" {
			unrestorable++
		}
		switch {
		case b.Late:
			states["late"]++
		case b.LacksBase:
			states["no_base"]++
		default:
			states["current"]++
		}
	}
	ch <- prometheus.MustNewConstMetric(m.age, prometheus.GaugeValue, float64(ageMs)/1000)
	ch <- gauge(m.unrestorable, unrestorable)
	for state, n := range states {
		ch <- gauge(m.count, n, state)
	}
}
