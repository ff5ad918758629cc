// Package daemons runs whole stores, a placement driver and miructl in the virtual time of
// testing/synctest, as the site for pairs of faults (tools/internal/pairs).
//
// Package sim steps the core of a store, and so is deterministic. This package also runs what lies
// around the core: registration, witnesses, the replacement of a store (R48), the schedulers and
// health. Go schedules its goroutines, so a seed does not fix a run.
//
// The network (network.go), etcd (etcd.go) and the engine (database.go) are simulated. All other
// files are real. The trial's goroutine owns the machines.
package daemons

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"testing/synctest"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/tools/internal/pairs"
	"github.com/miruvor/miruvor/tools/miructl/cli"
)

// Site implements pairs.Site. Make and use it within one bubble of synctest.
type Site struct {
	log       *slog.Logger
	network   *network
	clients   *endpoint
	databases shelf[*database]
	etcds     shelf[*etcd]
	machines  int
}

// NewSite returns a site whose daemons share a log.
func NewSite(log io.Writer) *Site {
	s := &Site{log: slog.New(slog.NewTextHandler(log, nil)), network: &network{listeners: map[string]*listener{}}}
	s.clients = s.network.attach(context.Background(), nil)
	s.databases.create, s.etcds.create = newDatabase, newEtcd
	s.databases.marker, s.etcds.marker = "SIMULATED-DATABASE", "SIMULATED-ETCD"
	return s
}

// NewDriver implements pairs.Site.
func (s *Site) NewDriver(name, dataDir string) (pairs.Machine, error) {
	return s.NewStore(name, dataDir, "")
}

// NewStore implements pairs.Site.
func (s *Site) NewStore(name, dataDir, driverAddr string) (pairs.Machine, error) {
	m := &machine{site: s, host: fmt.Sprint("127.0.1.", s.machines), dir: dataDir, driverAddr: driverAddr, log: s.log.With("on", name)}
	s.machines++
	return m, nil
}

// Dial implements pairs.Site.
func (s *Site) Dial() dial.Func { return s.clients.dial }

// Miructl implements pairs.Site.
func (s *Site) Miructl(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	if code := cli.RunOver(ctx, s.Dial(), args, in, out, out); code != 0 {
		return fmt.Errorf("exit code %d", code)
	}
	return nil
}

// Search implements pairs.Site.
func (s *Site) Search(dir string, visit func([]byte)) error {
	synctest.Wait()
	return s.databases.walk(dir, func(_ string, d *database) error { return d.search(visit) })
}

// BallastBytes implements pairs.Site. No extra data is needed, because a simulated import takes importTakes at any
// size.
func (s *Site) BallastBytes() int { return 0 }
