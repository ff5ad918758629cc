package checklist

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// BackupPlan holds the location and the encryption keys that the backup is expected to have. An empty field means
// that the expected value is unknown. Encryption keys are given by their IDs, as in pdpb.BackupProcess.
type BackupPlan struct {
	// Source says where the expected location and encryption key were found, such as "this machine's bundle". It is
	// used in messages.
	Source              string
	Location, Recipient string
	// KeyFile names the file with the secret keys that decrypt the backup. SecretKeys has the IDs of those keys.
	KeyFile    string
	SecretKeys []string
	// Err says why cluster.json or the file with the backup's secret keys could not be read.
	Err error
}

const (
	readLog        = "read the log of miructl backup follow, and start it if it does not run"
	installBundles = "install the plan's bundles (miructl cluster install); if it is another cluster's plan, name the right one with --dir"
	findKey        = "name the backup's key with --identity; if it is lost, run miructl cluster rotate-backup-key, or give backup follow a new --recipient"
)

// checkBackup passes if at least one continuous backup runs and can restore the current state. If f.Plan names a
// location, only the backup to that location counts. Problems of other backups are left to `cluster health`.
func checkBackup(f Facts) Result {
	backups := slices.DeleteFunc(slices.Clone(f.Status.Backups), func(b *pdpb.BackupStatus) bool {
		return b.Standby || (f.Plan.Location != "" && b.Location != f.Plan.Location)
	})
	switch {
	case len(backups) == 0 && f.Plan.Location != "":
		return fail("no continuous backup to %s has reported, which %s names", f.Plan.Location, f.Plan.Source).
			do("read the log of the service miruvor-backup, or " + installBundles).pendingIf(true)
	case len(backups) == 0:
		return fail("no continuous backup has reported").
			do("start miructl backup follow (docs/operations/continuous-backup.md), or read its log if it runs").pendingIf(f.starting())
	}
	var best Result
	for _, b := range backups {
		r := checkBackupRuns(f, b)
		if r.OK() {
			r = checkBackupKeys(f.Plan, b)
		}
		if r.OK() {
			return r
		}
		if !best.Pending || r.AwaitsReport {
			best = r
		}
	}
	return best
}

func checkBackupRuns(f Facts, b *pdpb.BackupStatus) Result {
	switch local := slices.IndexFunc(b.Processes, (*pdpb.BackupProcess).GetOnOwnDisk); {
	case local >= 0:
		return fail("the backup process %s writes to %s on its machine's own disk, which would be lost with that machine", b.Processes[local].Name, b.Location).
			do("mount the backup's volume there and restart the process, or back up to S3").pendingIf(len(b.Processes) > 1)
	case b.Late:
		return fail("the backup to %s has had no delta for %v", b.Location, ageOf(b)).do(readLog).pendingIf(f.starting() || len(b.Processes) > 0)
	case b.LacksBase, b.NewestMs == 0:
		return fail("the backup to %s cannot be restored yet: %s", b.Location, cmp.Or(b.Error, "it is writing its first base")).
			do(readLog).pendingIf(b.Error == "" || f.starting())
	case b.Error != "":
		return fail("the backup to %s has an error: %s", b.Location, b.Error).do(readLog).pendingIf(true)
	case !hasProgressed(f.Began, b):
		r := fail("the backup to %s has written nothing since the check began", b.Location).do(readLog).pendingIf(true)
		r.AwaitsReport = true
		return r
	}
	return pass("")
}

// hasProgressed reports whether a continuous backup has shown that it is working since `cluster check` began. The
// normal proof is a new incremental backup.
//
// If the backup interval exceeds maxAwaitedInterval, that proof would take too long. A new status report from the
// backup process is then enough, provided that no incremental backup is overdue.
func hasProgressed(began *pdpb.ClusterStatusResponse, b *pdpb.BackupStatus) bool {
	var before *pdpb.BackupStatus
	for _, known := range began.GetBackups() {
		if known.Location == b.Location {
			before = known
		}
	}
	if b.NewestMs > before.GetNewestMs() {
		return true
	}
	return milliseconds(b.IntervalMs) > maxAwaitedInterval && b.AgeMs < b.IntervalMs && writerOf(b).GetReceivedMs() > writerOf(before).GetReceivedMs()
}

// writerOf returns the backup process that has written the newest incremental backup, or nil if there is no report
// from that process.
func writerOf(b *pdpb.BackupStatus) *pdpb.BackupProcess {
	for _, p := range slices.Backward(b.GetProcesses()) {
		if p.WrittenMs >= b.NewestMs {
			return p
		}
	}
	return nil
}

// checkBackupKeys checks that each backup process encrypts for the expected key. That includes the spare processes,
// which can take over at any time.
//
// If there are several status reports, one may be left over from before a process restarted with another key. A failure
// is then marked as Pending.
func checkBackupKeys(plan BackupPlan, b *pdpb.BackupStatus) Result {
	writer := writerOf(b)
	switch {
	case plan.Err != nil:
		return unknown("the backup to %s runs, but its key was not tested: %v", b.Location, plan.Err).do(findKey)
	case writer == nil:
		return unknown("the process that writes to %s does not report its keys", b.Location).
			do("start it if it has stopped").pendingIf(true)
	}
	for _, p := range b.Processes {
		opens := slices.ContainsFunc(p.KeyIds, func(id string) bool { return slices.Contains(plan.SecretKeys, id) })
		switch {
		case len(p.KeyIds) == 0 && (plan.KeyFile != "" || plan.Recipient != ""):
			return fail("the backup process %s does not encrypt", p.Name).do("give it a --recipient, or " + installBundles).pendingIf(len(b.Processes) > 1)
		case plan.KeyFile != "" && !opens:
			return fail("%s does not open what the backup process %s writes", plan.KeyFile, p.Name).do(findKey).pendingIf(len(b.Processes) > 1)
		case plan.Recipient != "" && !slices.Contains(p.KeyIds, plan.Recipient):
			return fail("the backup process %s does not encrypt for the key that %s names", p.Name, plan.Source).do(installBundles).pendingIf(len(b.Processes) > 1)
		}
	}
	if writer.NeedsFormerKey {
		return fail("a restore from %s needs the former key until the new base is complete", b.Location).do("wait, and keep that key").pendingIf(true)
	}
	without := ""
	if !writer.SavesUsers {
		without = ", without users"
	}
	return pass("runs, and the newest delta in %s is %v old%s; %s", b.Location, ageOf(b), without, plan.tested(writer))
}

// tested returns the text with which `cluster check` describes the backup's encryption, such as "backup.key opens
// it". If the check had no secret key, the text warns that the user's ability to decrypt the backup was not tested.
func (p BackupPlan) tested(writer *pdpb.BackupProcess) string {
	const untested = "not tested: whether you have its secret key (give --dir or --identity)"
	switch {
	case len(writer.KeyIds) == 0:
		return "it is not encrypted"
	case p.KeyFile != "":
		return p.KeyFile + " opens it"
	case p.Recipient != "":
		return "it is encrypted as " + p.Source + " says; " + untested
	}
	return untested
}

func ageOf(b *pdpb.BackupStatus) time.Duration { return milliseconds(b.AgeMs).Round(time.Second) }
