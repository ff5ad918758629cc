package cluster

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// levels is what the view needs to decide when the feature level is raised (L8).
type levels struct {
	stored     level.Level // the level that etcd holds
	reported   level.Level // the highest level that any replica has reported
	raiseAfter time.Duration
	drivers    []Process
	// seen lists the processes at the last check, and lastStart is when a check last found a new process. To a driver
	// that has just become leader all processes are new, so that driver waits for the whole duration raiseAfter.
	seen      []Process
	lastStart time.Time
}

// Process is one run of a store, router or placement driver.
type Process struct {
	Name string // such as "store 3"
	// Start distinguishes two runs of a process that have the same name.
	Start uint64
	// Newest is the highest feature level that the process supports. It is zero if the process is not connected.
	Newest level.Level
	// KnowsStorageQuotas is set only for placement drivers.
	KnowsStorageQuotas bool
}

// Level is the cluster's feature level.
func (v *View) Level() level.Level { return level.Of(v.levels.stored) }

// SetLevel records the level that etcd holds.
func (v *View) SetLevel(l level.Level) { v.levels.stored = max(v.levels.stored, l) }

// SetRaiseAfter sets how long after the last start of any process the feature level may be raised.
func (v *View) SetRaiseAfter(d time.Duration) { v.levels.raiseAfter = d }

// SetDrivers records the placement drivers that run.
func (v *View) SetDrivers(drivers []Process) { v.levels.drivers = drivers }

// DueLevel is the level that the cluster should have now. It must be called
// regularly, because it also notices processes that started.
func (v *View) DueLevel(now time.Time) level.Level {
	if !v.bootstrapped || v.Level() == level.Newest {
		return v.Level()
	}
	if v.levels.reported > v.Level() {
		// A replica has a higher level than etcd. So etcd was restored from a backup that was taken before the level
		// was raised.
		return min(v.levels.reported, level.Newest)
	}
	if v.raiseIn(now) > 0 {
		return v.Level()
	}
	supported, _ := v.SupportedLevel(now)
	return supported
}

// raiseIn returns the time until the feature level may be raised. Each process that has started since the last
// call restarts the wait.
func (v *View) raiseIn(now time.Time) time.Duration {
	l, all := &v.levels, v.processes(now)
	for _, p := range all {
		if !slices.ContainsFunc(l.seen, func(q Process) bool { return p.Name == q.Name && p.Start == q.Start }) {
			l.lastStart = now
		}
	}
	l.seen = all
	return max(0, l.raiseAfter-now.Sub(l.lastStart))
}

// SupportedLevel returns the highest level that all processes support, and the cause and
// remedy for each process that keeps the cluster at its present level.
func (v *View) SupportedLevel(now time.Time) (supported level.Level, blockers []*pdpb.Finding) {
	supported = level.Newest
	if v.Level() == supported {
		return supported, nil
	}
	for _, p := range v.processes(now) {
		switch {
		case p.Newest == 0:
			blockers = append(blockers, &pdpb.Finding{What: fmt.Sprintf("%s is not connected, so its release is unknown", p.Name), Todo: "start it, or remove it"})
		case p.Newest <= v.Level():
			blockers = append(blockers, &pdpb.Finding{What: fmt.Sprintf("%s supports only level %d", p.Name, p.Newest), Todo: "upgrade it"})
		}
		supported = min(supported, p.Newest)
	}
	return max(supported, v.Level()), blockers
}

// BootstrapLevel is the level at which a cluster on these stores starts (L14).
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

func (v *View) processes(now time.Time) []Process {
	all, running := slices.Clone(v.levels.drivers), v.RunningStores(now)
	for _, id := range v.StoreIDs() {
		p := Process{Name: fmt.Sprintf("store %v", id), Start: v.stores[id].record.Boot}
		if slices.Contains(running, id) {
			p.Newest = v.stores[id].newest
		}
		all = append(all, p)
	}
	for _, a := range slices.Sorted(maps.Keys(v.routers)) {
		r := v.routers[a]
		all = append(all, Process{Name: "router " + r.GetGrpcAddr(), Start: uint64(a), Newest: level.Of(r.GetNewestLevel())})
	}
	return all
}

// startEmpty prepares a generation that starts without data. It sets the feature level, and the time from which the
// versions of keys derive. While the cluster is at the first feature level, both fields stay unset, because a driver
// of that level could not read a record that has them.
func (v *View) startEmpty(f *metapb.Formation, now time.Time) {
	if v.Level() > level.First {
		f.Level, f.AtMs = uint32(v.Level()), uint64(now.UnixMilli())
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

// shardLevel is the highest level that a replica of the current generation has applied.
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
