package cluster

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// levels holds the state for deciding when to raise the cluster's feature level (L8).
type levels struct {
	stored     level.Level // the cluster's feature level, as saved in etcd
	reported   level.Level // the highest level that any replica has reported
	raiseAfter time.Duration
	drivers    []Process
	// absentDrivers names the members of the embedded etcd whose placement drivers do not run.
	absentDrivers []string
	// seen lists the known stores, routers and drivers, so that raiseIn can detect a change. The feature level is not
	// raised before lastChange + raiseAfter. A new leading driver knows no processes yet, so it restarts this wait.
	seen       []Process
	lastChange time.Time
}

// Process is one run of a store, router or placement driver.
type Process struct {
	Name string // such as "store 3"
	// Start is a number that identifies this run of the process. It changes with each restart.
	Start uint64
	// Newest is the highest feature level that the process supports. It is zero if the process is not connected.
	Newest level.Level
	// removal is the command that removes the process if it is gone for good.
	removal string
}

func (p Process) isAmong(all []Process) bool {
	return slices.ContainsFunc(all, func(q Process) bool { return p.Name == q.Name && p.Start == q.Start })
}

// Level is the cluster's feature level.
func (v *View) Level() level.Level { return level.Of(v.levels.stored) }

// SetLevel gives the view the feature level that etcd holds. The view's level never decreases.
func (v *View) SetLevel(l level.Level) { v.levels.stored = max(v.levels.stored, l) }

// SetRaiseAfter sets the delay before the feature level is raised.
func (v *View) SetRaiseAfter(d time.Duration) { v.levels.raiseAfter = d }

// SetDrivers records which placement drivers are running.
func (v *View) SetDrivers(drivers []Process) { v.levels.drivers = drivers }

// SetAbsentDrivers records the names of the placement drivers that belong to the cluster, but do not run.
func (v *View) SetAbsentDrivers(names []string) { v.levels.absentDrivers = names }

// DueLevel returns the feature level that the cluster should have now. Call it regularly, so that it notices the
// changes that postpone a raise.
func (v *View) DueLevel(now time.Time) level.Level {
	if !v.bootstrapped || v.Level() == level.Newest {
		return v.Level()
	}
	if v.levels.reported > v.Level() {
		// A replica has reported a higher feature level than the one stored in etcd. This means that etcd was
		// restored from an old backup. Use the replica's level.
		return min(v.levels.reported, level.Newest)
	}
	if v.raiseIn(now) > 0 {
		return v.Level()
	}
	supported, _ := v.SupportedLevel(now)
	return supported
}

// raiseIn returns the time until the feature level may be raised. The wait restarts when a process has started since
// the last call, or when one has left that was not known to support the newest level. That one may be about to return.
func (v *View) raiseIn(now time.Time) time.Duration {
	l, all := &v.levels, v.processes(now)
	started := slices.ContainsFunc(all, func(p Process) bool { return !p.isAmong(l.seen) })
	oldOneLeft := slices.ContainsFunc(l.seen, func(p Process) bool { return p.Newest < level.Newest && !p.isAmong(all) })
	if started || oldOneLeft {
		l.lastChange = now
	}
	l.seen = all
	return max(0, l.raiseAfter-now.Sub(l.lastChange))
}

// SupportedLevel returns the highest feature level that all processes support. It also returns a health issue for
// each process that keeps the level from rising.
func (v *View) SupportedLevel(now time.Time) (supported level.Level, blockers []*pdpb.Finding) {
	supported = level.Newest
	if v.Level() == supported {
		return supported, nil
	}
	for _, p := range v.processes(now) {
		switch {
		case p.Newest == 0:
			todo := fmt.Sprintf("start it; if it is gone for good, `miructl %s`", p.removal)
			blockers = append(blockers, &pdpb.Finding{What: fmt.Sprintf("%s is not connected, so its release is unknown", p.Name), Todo: todo})
		case p.Newest <= v.Level():
			blockers = append(blockers, &pdpb.Finding{What: fmt.Sprintf("%s supports only level %d", p.Name, p.Newest), Todo: "upgrade it"})
		}
		supported = min(supported, p.Newest)
	}
	return max(supported, v.Level()), blockers
}

// BootstrapLevel returns the feature level of a new cluster: the highest that the given stores and the drivers all
// support (L14).
func (v *View) BootstrapLevel(stores []ident.StoreID) level.Level {
	l := level.Newest
	for _, id := range stores {
		l = min(l, v.stores[id].newest)
	}
	for _, d := range v.levels.drivers {
		l = min(l, d.Newest)
	}
	return max(l, v.Level())
}

// processes lists all that belong to the cluster, whether or not they run.
func (v *View) processes(now time.Time) []Process {
	all, running := slices.Clone(v.levels.drivers), v.RunningStores(now)
	for _, name := range v.levels.absentDrivers {
		all = append(all, Process{Name: "placement driver " + name, removal: "pd remove " + name})
	}
	for _, id := range v.StoreIDs() {
		p := Process{Name: fmt.Sprintf("store %v", id), Start: v.stores[id].record.Boot, removal: fmt.Sprintf("store remove %v", id)}
		if slices.Contains(running, id) {
			p.Newest = v.stores[id].newest
		}
		all = append(all, p)
	}
	return append(all, v.routerProcesses(now)...)
}

// routerProcesses lists the silent routers of the roster, which may still be serving, and then the connected ones.
func (v *View) routerProcesses(now time.Time) (all []Process) {
	connected := maps.Clone(v.routers)
	for _, id := range v.Roster() {
		if r := v.roster[id]; !v.routerPresent(r, now) && !v.routerReplaced(r, now) {
			delete(connected, r.attachment)
			all = append(all, Process{Name: "router " + id.Addr, Start: uint64(r.attachment), removal: "cluster forget-router " + id.Addr})
		}
	}
	for _, a := range slices.Sorted(maps.Keys(connected)) {
		r := connected[a]
		all = append(all, Process{Name: "router " + phrase.Printable(r.GetGrpcAddr()), Start: uint64(a), Newest: level.Of(r.GetNewestLevel())})
	}
	return all
}

// startEmpty sets the feature level and start time of a generation that starts without data. The shard derives the
// versions of its keys from that time. If the cluster promises a majority's syncs, the shard does so from its first write (R96).
func (v *View) startEmpty(f *metapb.Formation, now time.Time) {
	f.Level, f.AtMs = uint32(v.Level()), uint64(now.UnixMilli())
	if v.Level() >= level.MajoritySync && v.Durability().Plan().Certain.WantsMajority() {
		f.MajoritySync = metapb.MajoritySync_MAJORITY_SYNC_ON
	}
}

func (v *View) levelStatus(now time.Time) *pdpb.LevelStatus {
	status := &pdpb.LevelStatus{Level: uint32(v.Level()), NewestLevel: uint32(level.Newest)}
	supported, blockers := v.SupportedLevel(now)
	status.Blockers = blockers
	if supported > v.Level() && v.bootstrapped {
		status.RaiseInMs = uint64(v.raiseIn(now).Milliseconds())
	}
	for _, sh := range v.shards {
		if v.shardLevel(sh) < v.Level() {
			status.ShardsBehind++
		}
	}
	return status
}

// shardLevel returns the highest feature level that any replica of the shard's current generation has reached.
func (v *View) shardLevel(sh *shard) level.Level {
	l := level.Of(sh.record.GetFormation().GetLevel())
	for _, id := range sh.record.Stores {
		s := v.stores[ident.StoreID(id)]
		if s == nil {
			continue
		}
		if r := s.replicas[sh.id()]; r.GetEpoch().GetGeneration() == sh.record.Generation {
			l = max(l, level.Of(r.GetLevel()))
		}
	}
	return l
}
