package kvnode

import (
	"crypto/rand"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// monitorRig is a monitor with a fake store on two fake disks of 10 GiB.
type monitorRig struct {
	monitor
	freeMiB  map[string]uint64
	problems []*pdpb.StoreProblem
	low      bool
	failed   error
	logged   strings.Builder
}

func (r *monitorRig) Problems() []*pdpb.StoreProblem { return r.problems }
func (r *monitorRig) SetDiskTight(bool)              {}
func (r *monitorRig) SetDiskRoom(d peerpb.DiskRoom)  { r.low = d != 0 }
func (r *monitorRig) Fail(err error)                 { r.failed = err }

func newMonitorRig() *monitorRig {
	r := &monitorRig{freeMiB: map[string]uint64{"/data": 1000, "/log": 1000}}
	r.store, r.log, r.changed = r, slog.New(slog.NewTextHandler(&r.logged, nil)), func() {}
	r.disk = diskGuard{dataDir: "/data", logDir: "/log", measure: func(dir string) (diskspace.Space, error) {
		free, ok := r.freeMiB[dir]
		if !ok {
			return diskspace.Space{}, os.ErrNotExist
		}
		return diskspace.Space{CapacityBytes: 10 << 30, FreeBytes: free << 20}, nil
	}}
	return r
}

func TestEveryProblemReachesReportMetricLogAndDocs(t *testing.T) {
	docs, err := os.ReadFile("../docs/operations/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, kind := range pdpb.ProblemKinds() {
		r, registry := newMonitorRig(), prometheus.NewRegistry()
		r.register(registry)
		r.problems = []*pdpb.StoreProblem{{Kind: kind, What: "cause", Todo: "remedy"}}
		r.check()
		r.check()
		if !r.stats().HasProblem(kind) || !strings.Contains(r.logged.String(), "what=cause todo=remedy") || !slices.Equal(raised(t, registry), []string{kind}) {
			t.Errorf("%s: report %v, metrics %v, log:\n%s", kind, r.stats(), raised(t, registry), &r.logged)
		}
		r.problems = nil
		r.check()
		r.check()
		if r.stats().HasProblem(kind) || raised(t, registry) != nil || strings.Count(r.logged.String(), "\n") != 2 {
			t.Errorf("after %s: report %v, metrics %v, log:\n%s", kind, r.stats(), raised(t, registry), &r.logged)
		}
		if !strings.Contains(string(docs), "| `"+kind+"` |") {
			t.Errorf("%s is not documented", kind)
		}
	}
}

// raised lists the kinds whose metric is 1.
func raised(t *testing.T, registry *prometheus.Registry) (kinds []string) {
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range families[len(families)-1].Metric { // the others are about the disk
		if m.Gauge.GetValue() == 1 {
			kinds = append(kinds, m.Label[0].GetValue())
		}
	}
	return kinds
}

func TestAFillingDiskRefusesWritesBeforeItStopsTheStore(t *testing.T) {
	r := newMonitorRig()
	for _, step := range []struct {
		freeMiB uint64
		low     bool
	}{{128, false}, {127, true}, {159, true}, {160, false}, {16, true}} {
		r.freeMiB["/data"] = step.freeMiB
		r.check()
		if s := r.stats(); r.low != step.low || s.DiskLow != step.low || s.HasProblem(pdpb.ProblemDiskLow) != step.low || r.failed != nil {
			t.Errorf("%+v: low %v, failed %v, report %v", step, r.low, r.failed, s)
		}
	}
	r.freeMiB["/data"] = 15
	if r.check(); !strings.Contains(fmt.Sprint(r.failed), "the disk is full: /data has 15 MiB free") {
		t.Errorf("failed with %v", r.failed)
	}
}

func TestACapacityRefusesWritesButNeverStopsTheStore(t *testing.T) {
	dir, r, registry := t.TempDir(), newMonitorRig(), prometheus.NewRegistry()
	r.register(registry)
	r.disk.capacity = diskspace.NewCapacity(200<<20, dir)
	r.check()
	if s := r.stats(); s.CapacityBytes != 200<<20 || s.AvailableBytes > 200<<20 || s.DiskLow {
		t.Errorf("within the capacity, the report is %v", s)
	}
	if families, err := registry.Gather(); err != nil || families[0].Metric[0].Gauge.GetValue() != 200<<20 {
		t.Errorf("the metrics are %v, %v", families, err)
	}
	if err := os.WriteFile(filepath.Join(dir, "table"), []byte(strings.Repeat(rand.Text(), 1000)), 0o600); err != nil {
		t.Fatal(err)
	}
	r.disk.capacity = diskspace.NewCapacity(1, dir)
	r.check()
	if s := r.stats(); s.AvailableBytes != 0 || !r.low || r.failed != nil || !strings.Contains(r.logged.String(), "raise --capacity") {
		t.Errorf("above the capacity: report %v, failed %v, log:\n%s", s, r.failed, &r.logged)
	}
}

func TestACapacityWithoutAUnitIsRefused(t *testing.T) {
	for bytes, valid := range map[uint64]bool{0: true, 200: false, minCapacityBytes - 1: false, minCapacityBytes: true} {
		if _, err := NewCapacity(bytes, "/data"); (err == nil) != valid {
			t.Errorf("%d bytes: %v", bytes, err)
		}
	}
}

func TestBothDirectoriesAreWatched(t *testing.T) {
	r := newMonitorRig()
	r.freeMiB = map[string]uint64{"/log": 1}
	r.check()
	if s := r.stats(); !s.HasProblem(pdpb.ProblemDataMissing) || !s.HasProblem(pdpb.ProblemLogSpaceLow) || r.failed != nil {
		t.Errorf("report %v, failed %v", s, r.failed)
	}
}

func (r *monitorRig) DiskProblem() *pdpb.StoreProblem { return nil }
