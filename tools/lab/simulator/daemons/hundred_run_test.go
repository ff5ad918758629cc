package daemons

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/pairs"
	"github.com/miruvor/miruvor/tools/miructl/admin"
)

var fleetSizes = flag.String("machines", "", "the `numbers` of stores and of routers in the long run, such as 10,100 (default: a tiny cluster)")

const (
	fleetZones = 3
	// calmTime is how long the run measures a cluster to which nothing happens. It covers the periodic tasks.
	calmTime   = 10 * time.Second
	zoneOutage = 15 * time.Second
)

// fleetSize describes a cluster with as many routers as stores.
type fleetSize struct{ machines, shards, namespaces int }

func parseFleetSizes(t *testing.T) (sizes []fleetSize) {
	if *fleetSizes == "" {
		return []fleetSize{{machines: 6, shards: 12, namespaces: 12}}
	}
	for text := range strings.SplitSeq(*fleetSizes, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 2*fleetZones || n > 100 {
			t.Fatalf("-machines takes numbers from %d to 100, not %q", 2*fleetZones, text)
		}
		sizes = append(sizes, fleetSize{machines: n, shards: 4096 * n / 100, namespaces: 10 * n})
	}
	return sizes
}

func TestManyMachinesLoseNothingAndComeToRest(t *testing.T) {
	slowtest.Skip(t)
	t.Setenv("MIRUVOR_PROFILE", os.DevNull)
	var results []*fleetMeter
	for _, size := range parseFleetSizes(t) {
		waittest.InVirtualTime(t, func(t *testing.T) {
			time.Sleep(30 * 365 * 24 * time.Hour)         // a bubble begins in 2000, before the epoch of versions
			t.Cleanup(func() { time.Sleep(time.Minute) }) // in virtual time, until the last timeouts have ended
			f := startFleet(t, size)
			f.run()
			results = append(results, f.meter)
			t.Log("\n" + fleetTable(results))
		})
	}
}

// fleet is the cluster of the long run. The test's main goroutine owns it.
type fleet struct {
	*cluster
	size  fleetSize
	pd    *pd.Client
	meter *fleetMeter
	load  *fleetLoad
}

func startFleet(t *testing.T, size fleetSize) *fleet {
	log := io.Discard
	if *logDir != "" {
		file, err := os.Create(filepath.Join(*logDir, fmt.Sprint("machines-", size.machines, ".log")))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = file.Close() })
		log = file
	}
	c := startCluster(t, NewSite(log), layout{
		stores: size.machines, routers: size.machines, shards: size.shards, drivers: fleetZones, zones: fleetZones, importTakes: 10 * time.Millisecond,
	})
	t.Logf("%d machines have started, at %v of CPU", size.machines, cpuTime().Round(time.Second))
	return newFleet(c, size)
}

func newFleet(c *cluster, size fleetSize) *fleet {
	client, err := pd.Open(c.router.driverAddrs, pd.Options{Dial: c.site.Dial()})
	c.must(err)
	c.t.Cleanup(func() { _ = client.Close() })
	return &fleet{cluster: c, size: size, pd: client, meter: newFleetMeter(size)}
}

func (f *fleet) run() {
	f.phase("start", f.awaitBalance)
	f.load = startFleetLoad(f.cluster, f.createNamespaces())
	defer f.load.stop()
	f.until(time.Minute, f.load.progress())

	f.phase("steady load", func() { f.pass(calmTime) })
	f.phase("a new namespace", func() { f.must(f.miructl(f.t.Context(), "namespace create last --with-user")) })
	f.phase("a zone is lost", f.loseZone)
	f.phase("all routers restart", f.restartRouters)
	f.phase("a new leading driver", f.replaceLeadingDriver)
	f.phase("a tenth more stores", f.addStores)

	f.t.Log(f.load.finish())
	f.load = nil
	f.until(time.Minute, f.isQuiesced)
	f.phase("at rest", func() {
		f.pass(calmTime)
		f.must(errors.Join(f.isHealthy(), f.isBalanced()))
	})
	f.until(calmTime, f.isQuiesced)
	f.meter.weigh(f.cluster, f.leadingDriver())
}

// phase measures an event, until all clients are served again.
func (f *fleet) phase(name string, event func()) {
	f.meter.begin(name, f.cluster)
	event()
	if f.load != nil {
		f.until(30*time.Second, f.load.progress())
	}
	f.pass(time.Second)
	f.t.Log(f.meter.end())
}

// pass lets virtual time pass, and stops the test after a violation.
func (f *fleet) pass(d time.Duration) {
	for range d / time.Second {
		time.Sleep(time.Second) // in virtual time
		f.meter.sample(f.cluster)
		if f.t.Failed() {
			f.t.FailNow()
		}
	}
}

func (f *fleet) until(limit time.Duration, check func() error) {
	f.t.Helper()
	for waited := time.Duration(0); ; waited += time.Second {
		err := check()
		switch {
		case err == nil:
			return
		case waited >= limit:
			f.t.Fatalf("after %v: %v", limit, err)
		case waited%(20*time.Second) == 19*time.Second:
			f.t.Logf("still waiting, at %v of CPU: %.400s", cpuTime().Round(time.Second), err)
		}
		f.pass(time.Second)
	}
}

// createNamespaces creates all namespaces but one, each with a user, and returns their tokens. Half of them have a quota
// of storage, a quarter one of requests, and one in ten is spread.
func (f *fleet) createNamespaces() (tokens []string) {
	var edits []func(*pdpb.AccessPolicy) error
	for i := range f.size.namespaces - 1 {
		n := &pdpb.Namespace{Name: fmt.Sprint("tenant-", i), Spread: i%10 == 0}
		switch i % 4 {
		case 0:
			n.Quota = &pdpb.Quota{StorageBytes: 1 << 30}
		case 2:
			n.Quota = &pdpb.Quota{StorageBytes: 1 << 30, RequestsPerSecond: 10_000}
		}
		token, secret := access.NewToken("first")
		tokens, edits = append(tokens, token), append(edits, admin.AddNamespaceWithUser(n, secret))
	}
	_, err := f.pd.EditAccess(f.t.Context(), func(p *pdpb.AccessPolicy) (err error) {
		for _, edit := range edits {
			err = errors.Join(err, edit(p))
		}
		return err
	})
	f.must(err)
	return tokens
}

// loseZone cuts the power of a zone without the leading driver. The other zones must serve all clients before it returns.
func (f *fleet) loseZone() {
	zone := f.drivers[(slices.Index(f.drivers, f.leadingDriver())+1)%fleetZones].labels["zone"]
	lost := slices.DeleteFunc(f.machines(), func(m *machine) bool { return m.labels["zone"] != zone })
	var reconnect []func()
	for _, m := range lost {
		reconnect = append(reconnect, m.Begin(pairs.CutOff)) // so that no peer learns of the end from a closed connection
	}
	f.kill(lost)
	f.pass(zoneOutage)
	f.until(30*time.Second, f.load.progress())
	for i, m := range lost {
		reconnect[i]()
		f.must(errors.Join(m.Reboot(), m.Start(false)))
	}
	f.awaitBalance()
}

func (f *fleet) restartRouters() {
	f.kill(f.routers)
	for _, m := range f.routers {
		f.must(m.Start(false))
	}
	f.until(time.Minute, f.isHealthy)
}

func (f *fleet) replaceLeadingDriver() {
	former := f.leadingDriver()
	f.kill([]*machine{former})
	f.until(time.Minute, func() error {
		_, err := f.pd.ClusterStatus(f.t.Context())
		return err
	})
	f.must(former.Start(false))
	f.until(time.Minute, f.isHealthy)
}

// addStores raises the limit on snapshots, so that a new store gets its 110 replicas in seconds, not in minutes.
func (f *fleet) addStores() {
	f.must(f.pd.Placement().SetConfig(f.t.Context(), "limit.store-incoming", "16"))
	for range max(1, f.size.machines/10) {
		f.addStore()
	}
	f.awaitBalance()
}

func (f *fleet) leadingDriver() *machine {
	status, err := f.pd.ClusterStatus(f.t.Context())
	f.must(err)
	return f.drivers[slices.IndexFunc(f.drivers, func(m *machine) bool { return m.Addr() == status.PdLeader })]
}
