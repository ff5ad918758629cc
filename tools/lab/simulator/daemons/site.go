// Package daemons runs whole stores, placement drivers, a router and miructl in the virtual time of testing/synctest.
// It provides the simulated machines for tools/internal/pairs, which tests two faults at a time. The tests of
// what Redis commands cost (costs_test.go), of large data (large_test.go) and of restores (crossing_test.go) use them too.
//
// It covers code that the deterministic simulator in package sim leaves out: registration, the detection of outdated
// data directories, store replacement (R48), the schedulers and health reports. The daemons use ordinary goroutines,
// so two runs with the same seed can differ.
//
// The network (network.go), etcd (etcd.go) and the engine (database.go) are simulated. The daemons' other data goes
// to real files. The test's main goroutine owns the machines.
package daemons

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"testing/synctest"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/tools/internal/pairs"
	"github.com/miruvor/miruvor/tools/miructl/cli"
)

// Site implements pairs.Site. It must be created and used within one call of synctest.Test.
type Site struct {
	log       *slog.Logger
	network   *network
	clients   *endpoint
	databases shelf[*database]
	etcds     shelf[*etcdDisk]
	machines  int
}

// NewSite returns an environment for simulated machines. All their daemons write log messages to the given writer.
func NewSite(log io.Writer) *Site {
	s := &Site{log: slog.New(slog.NewTextHandler(log, nil)), network: &network{latency: latency, listeners: map[string]*listener{}}}
	s.clients = s.network.attach(context.Background(), nil)
	s.databases.create, s.etcds.create = newDatabase, newEtcdDisk
	s.databases.marker, s.etcds.marker = "SIMULATED-DATABASE", "SIMULATED-ETCD"
	return s
}

// NewDrivers implements pairs.Site.
func (s *Site) NewDrivers(dirs []string) (drivers []pairs.Machine, err error) {
	shared := newEtcd(len(dirs))
	for _, dir := range dirs {
		m := s.newMachine(dir)
		m.etcd, m.newDaemon = shared, m.newDriver
		drivers = append(drivers, m)
	}
	return drivers, nil
}

// NewStore implements pairs.Site.
func (s *Site) NewStore(dir string, driverAddrs []string) (pairs.Machine, error) {
	m := s.newMachine(dir)
	m.driverAddrs, m.newDaemon = driverAddrs, m.newStore
	return m, nil
}

// NewRouter implements pairs.Site.
func (s *Site) NewRouter(dir string, driverAddrs []string) (pairs.Machine, error) {
	m := s.newMachine(dir)
	m.driverAddrs, m.newDaemon, m.layout.etcdAddr = driverAddrs, m.newRouter, m.host+":2379"
	return m, nil
}

// NewStandby implements pairs.SimulatedSite.
func (s *Site) NewStandby(driverDir, storeDir, routerDir string) (_, _, _ pairs.Machine) {
	d, st, r := s.newMachine(driverDir), s.newMachine(storeDir), s.newMachine(routerDir)
	d.etcd, d.layout.stores, d.layout.raftLog = newEtcd(1), 1, "disk"
	d.newDaemon, st.newDaemon, r.newDaemon = d.newDriver, st.newStore, r.newRouter
	st.driverAddrs, r.driverAddrs = []string{d.Addr()}, []string{d.Addr()}
	return d, st, r
}

func (s *Site) newMachine(dir string) *machine {
	m := &machine{site: s, host: fmt.Sprintf("127.0.%d.%d", 1+s.machines/256, s.machines%256), dir: dir, log: s.log.With("on", filepath.Base(dir))}
	m.layout = layout{stores: pairs.Stores, shards: pairs.Shards, redisAddr: router.Off}
	s.machines++
	return m
}

// Dial returns the function with which clients connect over the simulated network.
func (s *Site) Dial() dial.Func { return s.clients.dial }

// Miructl runs a miructl command over the simulated network, and fails unless its exit code is 0. When ctx
// ends, its connections fail as if it were killed.
func (s *Site) Miructl(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	if code := cli.RunOver(ctx, s.network.attach(ctx, nil).dial, args, in, out, out); code != 0 {
		return fmt.Errorf("exit code %d", code)
	}
	return nil
}

// Search finds the simulated databases under a directory, and calls "visit" with the data in each of them.
func (s *Site) Search(dir string, visit func([]byte)) error {
	synctest.Wait()
	return s.databases.walk(dir, func(_ string, d *database) error { return d.search(visit) })
}

// BallastBytes returns how much filler data a test must write, so that a snapshot lasts long enough for a fault to
// hit it. The simulator needs none, because loading a simulated snapshot takes a fixed time.
func (s *Site) BallastBytes() int { return 0 }
