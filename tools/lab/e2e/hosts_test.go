package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/netnstest"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/usage"
)

const (
	firstHosts, laterHosts, hostZones = 12, 3, 3
	hostShards, hostNamespaces        = 64, 100
)

// Twelve hosts in three zones each run a store and a router, with 1 ms between zones. They serve a mixed load through
// the loss of a zone, a restart of all routers, a new leader of the placement drivers, and three new hosts.
func TestEndToEndScenarioTwelveHosts(t *testing.T) {
	scenario(t)
	dir := netnstest.Enter(t, 30*time.Minute, t.Fatalf)
	if dir == "" {
		return
	}
	f := startFleet(t, dir)
	for i := range hostNamespaces {
		name := fmt.Sprint("tenant-", i)
		f.ctl("namespace", "create", name, fmt.Sprint("--spread=", i%2 == 0))
		f.ctl("quota", "set", "--namespace", name, "--storage", "1GiB")
	}
	f.expectStaleReadsInTheZone()

	load := f.beginMixedLoad()
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"no fault", func() {}},
		{"a zone is lost", func() { f.loseZone("z2") }},
		{"the zone is back", f.restoreZones},
		{"all routers restart", f.restartRouters},
		{"the leading placement driver dies", f.replaceLeader},
		{"new hosts join", f.grow},
	} {
		began := time.Now()
		f.measure(step.name, func() {
			step.run()
			load.awaitProgress()
			f.expectMessagesAndInvalidations()
		})
		t.Logf("%s: over after %v; the longest write took %v", step.name, time.Since(began).Round(time.Second), load.takeLongest())
	}
	load.finish()

	eventually(t, time.Minute, "every replica to quiesce", f.quiesced)
	before := f.storeList()
	f.measure("at rest", func() { time.Sleep(10 * time.Second) }) // the window of the measurement
	if after := f.storeList(); !slices.Equal(before, after) {
		t.Errorf("the cluster is not at rest: %+v, then %+v", before, after)
	}
	f.ctl("cluster", "health")
}

// fleet is a cluster on hosts of a netnstest.Network. Its cluster.router is that of the first host.
type fleet struct {
	*cluster
	dir              string
	network          *netnstest.Network
	hosts            []*netnstest.Host
	drivers, routers []*process
	hostOf           map[*process]*netnstest.Host
}

func startFleet(t *testing.T, dir string) *fleet {
	f := &fleet{cluster: &cluster{t: t}, dir: dir, network: netnstest.NewNetwork(t, time.Millisecond), hostOf: map[*process]*netnstest.Host{}}
	f.addHosts(firstHosts)
	var members []string
	for i, h := range f.hosts[:hostZones] {
		members = append(members, fmt.Sprintf("pd-%d=%s:7002", i, h.IP))
	}
	for i, h := range f.hosts[:hostZones] {
		name := fmt.Sprint("pd-", i)
		d := plannerOn(t, h, 7000).Driver(launch.Daemon{
			DataDir: filepath.Join(dir, name), MetricsAddr: h.IP + ":7003", InitialStores: firstHosts, Shards: hostShards,
		})
		f.drivers = append(f.drivers, f.startOn(h, name, d, "--name="+name, "--initial-cluster="+strings.Join(members, ",")))
	}
	f.startStoresAndRouters()
	f.pd, f.router = f.drivers[0], f.routers[0]
	f.awaitBalance()
	return f
}

func plannerOn(t *testing.T, h *netnstest.Host, firstPort int) *launch.Planner {
	return &launch.Planner{BinDir: built(t, ""), Host: h.IP, NextPort: firstPort}
}

func (f *fleet) addHosts(n int) {
	for range n {
		f.hosts = append(f.hosts, f.network.AddHost(fmt.Sprint("z", len(f.hosts)%hostZones)))
	}
}

// startStoresAndRouters starts both on each host that has neither.
func (f *fleet) startStoresAndRouters() {
	drivers := addrsOf(f.drivers)
	for i := len(f.stores); i < len(f.hosts); i++ {
		h, name := f.hosts[i], fmt.Sprint("store-", i)
		store := plannerOn(f.t, h, 7100).Store(launch.Daemon{DataDir: filepath.Join(f.dir, name), MetricsAddr: h.IP + ":7101", PD: drivers})
		f.stores = append(f.stores, f.startOn(h, name, store, "--label=zone="+h.Zone))
		router := plannerOn(f.t, h, 7400).Router(launch.Daemon{MetricsAddr: h.IP + ":7403", PD: drivers})
		f.routers = append(f.routers, f.startOn(h, fmt.Sprint("router-", i), router, "--label=zone="+h.Zone))
	}
}

func addrsOf(processes []*process) string {
	var addrs []string
	for _, p := range processes {
		addrs = append(addrs, p.addr)
	}
	return strings.Join(addrs, ",")
}

func (f *fleet) startOn(h *netnstest.Host, name string, d launch.Daemon, flags ...string) *process {
	p := newDaemon(f.t, name, filepath.Join(f.dir, name), d, append(flags, "--insecure", "--memory=1GiB", "--cores=1")...)
	p.spec.Path, p.spec.Args = h.Command(p.spec.Path, p.spec.Args)
	f.hostOf[p] = h
	p.start()
	return p
}

func (f *fleet) awaitBalance() {
	f.t.Helper()
	var ids []uint64
	for i, s := range f.stores {
		ids = append(ids, uint64(i+1))
		eventually(f.t, 3*time.Minute, s.spec.Name+" to be ready", s.ready)
	}
	f.awaitRouters()
	f.balanced(10*time.Minute, ids...)
	f.awaitHealthy()
}

func (f *fleet) awaitRouters() {
	f.t.Helper()
	for _, r := range f.routers {
		eventually(f.t, time.Minute, r.spec.Name+" to be ready", r.ready)
	}
}

// loseZone unplugs the hosts before it kills their processes, so that no peer sees a connection close.
func (f *fleet) loseZone(zone string) {
	var lost []*process
	for p, h := range f.hostOf {
		if h.Zone == zone {
			h.Unplugged.Store(true)
			lost = append(lost, p)
		}
	}
	killAll(lost...)
}

func (f *fleet) restoreZones() {
	for _, h := range f.hosts {
		h.Unplugged.Store(false)
	}
	for p := range f.hostOf {
		if _, ended := p.child.Ended(); ended {
			p.start()
		}
	}
	f.awaitBalance()
}

func (f *fleet) restartRouters() {
	killAll(f.routers...)
	for _, r := range f.routers {
		r.start()
	}
	f.awaitRouters()
}

func (f *fleet) replaceLeader() {
	former := leading(f.t, f.drivers, f.router.addr)
	former.kill()
	eventually(f.t, time.Minute, "another placement driver to lead", func() error {
		_, err := leader(f.t, f.router.addr, former)
		return err
	})
	former.start()
	f.awaitBalance()
}

func (f *fleet) grow() {
	f.addHosts(laterHosts)
	f.startStoresAndRouters()
	f.awaitBalance()
}

func (f *fleet) quiesced() error {
	var replicas, quiesced float64
	for _, s := range f.stores {
		replicas += s.metric(f.t, "miruvor_store_worker_replicas", "")
		quiesced += s.metric(f.t, "miruvor_store_sleeping_replicas", "")
	}
	if replicas != 3*hostShards || quiesced != replicas {
		return fmt.Errorf("%v of %v replicas are quiesced", quiesced, replicas)
	}
	return nil
}

// expectStaleReadsInTheZone reads large values through one router, so that they outweigh all other traffic.
func (f *fleet) expectStaleReadsInTheZone() {
	const keys, valueBytes = 200, 100 << 10
	kv, ctx := f.open(), f.t.Context()
	defer kv.Close()
	for i := range keys {
		if _, err := kv.Put(ctx, fmt.Append(nil, "large/", i), make([]byte, valueBytes)); err != nil {
			f.t.Fatal(err)
		}
	}
	eventually(f.t, time.Minute, "every replica to quiesce", f.quiesced)
	crossed := func(options ...client.ReadOption) (share float64) {
		for _, h := range f.hosts {
			h.BytesToOtherZones.Store(0)
		}
		for i := range keys {
			if _, found, err := kv.Get(ctx, fmt.Append(nil, "large/", i), options...); !found {
				f.t.Fatal("a large value is missing: ", err)
			}
		}
		for _, h := range f.hosts {
			share += float64(h.BytesToOtherZones.Load()) / (keys * valueBytes)
		}
		return share
	}
	linearizable, stale := crossed(), crossed(client.Stale(time.Minute))
	f.t.Logf("the traffic between zones is %.1f %% of what linearizable reads return, and %.1f %% for stale ones", 100*linearizable, 100*stale)
	if stale > 0.05 || linearizable < 0.3 {
		f.t.Error("want stale reads to stay in the zone, unlike the others")
	}
}

// measure logs the most that any host or process has used during a step.
func (f *fleet) measure(name string, step func()) {
	for _, h := range f.hosts {
		h.Packets.Store(0)
	}
	began := time.Now()
	step()
	var packets int64
	for _, h := range f.hosts {
		packets = max(packets, h.Packets.Load())
	}
	f.t.Logf("%s: the busiest host has %.0f packets per second; the largest store has %d MiB, router %d MiB, placement driver %d MiB",
		name, float64(packets)/time.Since(began).Seconds(), f.largestMiB(f.stores), f.largestMiB(f.routers), f.largestMiB(f.drivers))
}

func (f *fleet) largestMiB(processes []*process) (most int64) {
	for _, p := range processes {
		if samples, err := usage.Take([]usage.Process{{PID: p.child.Pid()}}); err == nil { // it fails for a killed process
			most = max(most, samples[0].RSSBytes>>20)
		}
	}
	return most
}
