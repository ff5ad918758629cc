package checklist

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	phaseRunning = "running"
	otherRelease = "use the miructl of the cluster's release"
)

func checkHealth(f Facts) Result {
	health := adminview.HealthOf(f.Status)
	if f.Status.Phase != phaseRunning {
		return unknown("the cluster is not running yet: %s, with %s up", f.Status.Phase, plural.Of(f.Status.StoresUp, "store")).
			do("start the remaining stores; miructl cluster health shows what is missing").pendingIf(true)
	}
	if health.Health == adminview.Healthy {
		// The health summary takes some seconds to show a dead process, so also require that each process has
		// reported since the check began.
		return f.ifAllReported(pass("%s on %s", plural.Of(f.Status.ShardsTotal, "shard"), plural.Of(f.Status.StoresUp, "store")))
	}
	first := health.Findings[0]
	if more := len(health.Findings) - 1; more > 0 {
		first.What += fmt.Sprintf(" (miructl cluster health lists %d more)", more)
	}
	return fail("%s", first.What).do("%s", todoOr(first.Todo)).pendingIf(first.Todo == "" || f.starting())
}

// checkDurability fails if a power failure could lose acknowledged writes. A changed durability setting counts only
// once all stores have confirmed it, and the default mode once all shards have.
func checkDurability(f Facts) Result {
	if f.Status.Settings == nil {
		return unknown("the placement driver does not report its settings").do(otherRelease)
	}
	held := adminview.PromiseOf(f.Status)
	mode := fmt.Sprintf("the %s mode: %s", held.Durability, held.Meaning)
	switch {
	case held.MajoritySync:
		return pass("%s", mode)
	case held.Durability == metapb.DurabilityDefault && level.Of(f.Status.Level.GetLevel()) < level.MajoritySync:
		// The cluster is as safe as before its upgrade, whose steps may depend on this check.
		return pass("%s", mode)
	case held.Durability == metapb.DurabilityDefault:
		return unknown("%s", mode).do("%s", todoOr("")).pendingIf(true)
	case f.setting("wal.sync") == "always":
		return fail("the fast mode holds until all stores have confirmed the new settings").
			do("see miructl cluster health for the stores that have not").pendingIf(true)
	case f.setting("raft.log") == "disk":
		return fail("the fast mode holds until all stores have moved their logs to disk").do("restart the stores that miructl cluster health names")
	}
	return fail("in the fast mode, a power failure can lose acknowledged writes").do("run miructl cluster durability default")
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
		if i := slices.IndexFunc(f.Status.Details, func(d *pdpb.Finding) bool { return d.Kind == pdpb.FindingRouterLost }); i >= 0 {
			lost := f.Status.Details[i]
			return unknown("router %s does not report, and may serve with outdated users", lost.Router).do("%s", todoOr(lost.Todo)).pendingIf(f.starting())
		}
		return pass("every client must log in")
	case pdpb.Authentication_AUTHENTICATION_OPTIONAL:
		return fail("clients without credentials act as the user default").do("run miructl user set default --anonymous=false")
	case pdpb.Authentication_AUTHENTICATION_OFF:
		return fail("every client may read, write and administer everything").do("run miructl auth enable (docs/operations/security.md)")
	default:
		return unknown("the placement driver does not report whether clients must log in").do(otherRelease)
	}
}
