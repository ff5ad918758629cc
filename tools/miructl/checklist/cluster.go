package checklist

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	phaseRunning = "running"
	upgrade      = "upgrade the placement drivers to the release of this miructl"
)

func checkHealth(f Facts) Result {
	health := adminview.HealthOf(f.Status)
	if f.Status.Phase != phaseRunning {
		return unknown("the cluster is not running yet: %s, with %s up", f.Status.Phase, plural.Of(f.Status.StoresUp, "store")).
			do("start the remaining stores; miructl cluster health shows what is missing").pendingIf(true)
	}
	if health.Health == adminview.Healthy {
		return pass("%s on %s", plural.Of(f.Status.ShardsTotal, "shard"), plural.Of(f.Status.StoresUp, "store"))
	}
	first := health.Findings[0]
	if more := len(health.Findings) - 1; more > 0 {
		first.What += fmt.Sprintf(" (miructl cluster health lists %d more)", more)
	}
	return fail("%s", first.What).do("%s", todoOr(first.Todo)).pendingIf(first.Todo == "" || f.starting())
}

// checkDurability judges the mode that all stores have confirmed, which may be weaker than the settings.
func checkDurability(f Facts) Result {
	if f.Status.Settings == nil {
		return unknown("the placement driver does not report its settings").do(upgrade)
	}
	held := adminview.ClusterOf(f.Status).Settled
	mode := fmt.Sprintf("raft.log=%s, wal.sync=%s", held.RaftLog, held.WALSync)
	switch {
	case held.WALSync == "always", held.RaftLog == "disk":
		return pass("%s", mode)
	case f.setting("wal.sync") == "always":
		return fail("%s holds until all stores have confirmed the new settings", mode).
			do("see miructl cluster health for the stores that have not").pendingIf(true)
	case f.setting("raft.log") == "disk":
		return fail("%s holds until all stores have moved their logs to disk", mode).do("restart the stores that miructl cluster health names")
	}
	return fail("with %s, a power failure can lose acknowledged writes", mode).do("run miructl config set wal.sync always")
}

func (f Facts) setting(name string) string {
	for _, s := range f.Settings {
		if s.Name == name {
			return s.Value
		}
	}
	return ""
}

func checkUsers(f Facts) Result {
	switch f.Status.Authentication {
	case pdpb.Authentication_AUTHENTICATION_REQUIRED:
		return pass("every client must log in")
	case pdpb.Authentication_AUTHENTICATION_OPTIONAL:
		return fail("clients without credentials act as the user default").do("run miructl user set default --anonymous=false")
	case pdpb.Authentication_AUTHENTICATION_OFF:
		return fail("every client may read, write and administer everything").do("run miructl auth enable (docs/operations/security.md)")
	default:
		return unknown("the placement driver does not report whether clients must log in").do(upgrade)
	}
}

// checkBackup needs one continuous backup that can restore the present. Health reports others that are late.
func checkBackup(f Facts) Result {
	backups := slices.DeleteFunc(slices.Clone(f.Status.Backups), func(b *pdpb.BackupStatus) bool { return b.Standby })
	if len(backups) == 0 {
		return fail("no continuous backup has reported").
			do("start miructl backup follow (docs/operations/continuous-backup.md), or read its log if it runs").pendingIf(f.starting())
	}
	var worst Result
	for _, b := range backups {
		r := judgeBackup(b, f.starting())
		if r.OK() {
			return r
		}
		if !worst.Pending {
			worst = r
		}
	}
	return worst
}

func judgeBackup(b *pdpb.BackupStatus, starting bool) Result {
	const readLog = "read the log of miructl backup follow, and start it if it does not run"
	age := milliseconds(b.AgeMs).Round(time.Second)
	switch {
	case b.Late:
		return fail("the backup to %s has had no delta for %v", b.Location, age).do(readLog).pendingIf(starting)
	case b.LacksBase, b.NewestMs == 0:
		return fail("the backup to %s cannot be restored yet: %s", b.Location, cmp.Or(b.Error, "it is writing its first base")).
			do(readLog).pendingIf(b.Error == "" || starting)
	}
	return pass("the newest delta in %s is %v old", b.Location, age)
}
