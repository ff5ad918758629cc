package adminview

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Cluster is the summary of a cluster's status.
type Cluster struct {
	Cluster               string   `json:"cluster"`
	Phase                 string   `json:"phase"`
	PDLeader              string   `json:"pd_leader"`
	PDs                   []string `json:"pds"`
	Routers               []Router `json:"routers"`
	StoresUp              uint32   `json:"stores_up"`
	StoresTotal           uint32   `json:"stores_total"`
	InitialStores         uint32   `json:"initial_stores"`
	StoresReported        uint32   `json:"stores_reported"`
	ReplicationFactor     uint32   `json:"replication_factor"`
	ReplicasWanted        uint32   `json:"replicas_wanted"`
	ShardsTotal           uint32   `json:"shards_total"`
	ShardsWithLeader      uint32   `json:"shards_with_leader"`
	ShardsFullyReplicated uint32   `json:"shards_fully_replicated"`
	Level                 Level    `json:"feature_level"`
	Promise
	Settled
	Mode     string   `json:"mode,omitempty"`
	Backups  []Backup `json:"backups,omitempty"`
	Standby  *Standby `json:"standby,omitempty"`
	Findings []string `json:"findings"`
	// Refusals describes the commands that are repeatedly refused at a limit.
	Refusals []string `json:"refusals,omitempty"`
}

// RefusesWrites reports whether a cluster's mode is read-only or standby.
func RefusesWrites(mode string) bool { return mode == pdpb.ModeReadOnly || mode == pdpb.ModeStandby }

// Router holds the addresses of a router.
type Router struct {
	GRPC    string `json:"grpc"`
	Redis   string `json:"redis,omitempty"`
	HTTP    string `json:"http,omitempty"`
	Metrics string `json:"metrics,omitempty"`
}

// Backup describes how up to date a continuous backup is.
type Backup struct {
	Location string `json:"location"`
	// AgeSeconds is the age of the newest incremental backup.
	AgeSeconds float64 `json:"age_seconds"`
	Late       bool    `json:"late"`
	LacksBase  bool    `json:"lacks_base"`
}

// Standby says how far a standby cluster lags behind the primary cluster.
type Standby struct {
	Location string `json:"location"`
	// State is "current", "late", "stopped", or "seeding" while the standby loads its data for the first time.
	State      string  `json:"state"`
	LagSeconds float64 `json:"lag_seconds"`
}

// StandbyOf converts the status of a standby cluster to a Standby for display. The field b.Standby must be true.
func StandbyOf(b *pdpb.BackupStatus) *Standby {
	v := &Standby{Location: b.Location, State: "current", LagSeconds: float64(b.AgeMs) / 1000}
	switch {
	case b.BrokenBy != "":
		v.State = "stopped"
	case b.LacksBase && b.NewestMs == 0:
		v.State = "seeding"
	// A standby also counts as late while it loads all its data again. LacksBase is set during such a full load.
	case b.Late, b.LacksBase:
		v.State = "late"
	}
	return v
}

// ClusterOf converts the placement driver's status response to a Cluster for display.
func ClusterOf(a *pdpb.ClusterStatusResponse) Cluster {
	v := Cluster{
		Cluster:               ident.ClusterID(a.Cluster).String(),
		Phase:                 a.Phase,
		Mode:                  a.Mode,
		PDLeader:              a.PdLeader,
		PDs:                   list(a.Pds),
		Routers:               []Router{},
		StoresUp:              a.StoresUp,
		StoresTotal:           a.StoresTotal,
		StoresReported:        a.StoresReported,
		InitialStores:         a.Settings.GetInitialStores(),
		ReplicationFactor:     a.Settings.GetReplicationFactor(),
		ReplicasWanted:        a.ReplicasWanted,
		ShardsTotal:           a.ShardsTotal,
		ShardsWithLeader:      a.ShardsWithLeader,
		ShardsFullyReplicated: a.ShardsFullyReplicated,
		Level:                 LevelOf(a),
		Promise:               PromiseOf(a),
		Settled:               settledOf(a.Settings),
		Findings:              list(a.Findings),
	}
	for _, n := range issuesOf(a.Notices) {
		if stopsApplication(n) {
			v.Refusals = append(v.Refusals, n.What)
		}
	}
	for _, b := range a.Backups {
		if b.Standby {
			v.Standby = StandbyOf(b)
			continue
		}
		v.Backups = append(v.Backups, Backup{b.Location, float64(b.AgeMs) / 1000, b.Late, b.LacksBase})
	}
	for _, r := range a.Routers {
		v.Routers = append(v.Routers, Router{r.GrpcAddr, r.RedisAddr, r.HttpAddr, r.MetricsAddr})
	}
	return v
}
