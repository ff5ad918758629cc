package checklist

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/process/flagconfig"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// checkSettings fails if daemons of one kind differ in their [flagconfig.Settings].
func checkSettings(f Facts) Result {
	var all []string
	for _, prefix := range []string{driverPrefix, storePrefix, routerPrefix} {
		all = append(all, differences(f.reportsOfKind(prefix))...)
	}
	if len(all) == 0 {
		return f.ifAllReported(pass("the daemons of each kind have the same settings"))
	}
	if more := len(all) - maxNamesShown; more > 0 {
		all = append(all[:maxNamesShown], fmt.Sprintf("and %d more", more))
	}
	r := fail("%s", strings.Join(all, "; ")).do("give them the same configuration, and restart those that change (docs/operations/check.md)")
	r.AwaitsReport = f.ifAllReported(r).AwaitsReport // A later report may name more daemons.
	return r.pendingIf(r.AwaitsReport)
}

// differences returns a sentence for each setting in which the daemons differ.
func differences(daemons []*pdpb.ProcessStatus) (all []string) {
	used := flagconfig.Settings{}
	for _, p := range daemons {
		maps.Copy(used, p.Report.Settings.Values)
	}
	for _, name := range slices.Sorted(maps.Keys(used)) {
		byEffect := map[string][]string{}
		for _, p := range daemons {
			effect := flagconfig.Settings(p.Report.Settings.Values).Effect(name)
			byEffect[effect] = append(byEffect[effect], p.Report.Name)
		}
		if len(byEffect) == 1 {
			continue
		}
		effects := slices.Sorted(maps.Keys(byEffect))
		slices.SortStableFunc(effects, func(a, b string) int { return len(byEffect[a]) - len(byEffect[b]) })
		rare, usual := effects[0], effects[len(effects)-1]
		all = append(all, fmt.Sprintf("%s is %s for the %s, but %s for the %s", name, rare, some(byEffect[rare]), usual, byEffect[usual][0]))
	}
	return all
}
