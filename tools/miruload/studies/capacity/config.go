package capacity

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Config describes a run.
type Config struct {
	*runner.Runner
	Stores []int // the sizes; ratios refer to the first

	StoresPerRouter, ShardsPerStore, CallersPerStore int
	KeysPerStore                                     uint64

	Window    time.Duration // of each measurement
	Rounds    int
	Only      runner.Only // names of loads
	NoCgroups bool
	// Layout has the flags and machines. The study sets its numbers.
	Layout cluster.Layout
}

// Loads names what Run measures, in its order. Gets are first, so that they meet no compactions.
var Loads = []string{"gets", "puts", "transfers"}

const (
	minStores = 3
	maxStores = 96
	// maxRouters is what one Go client connects to.
	maxRouters = 32

	keyBytes   = 16
	valueBytes = 100
	// callersPerTransfer divides the callers for transfers, each of which takes several writes.
	callersPerTransfer = 4

	// serverCores is the part of this machine that the largest cluster may use. The load needs a
	// third as much, and a process must find a free core when its share is due.
	serverCores = 0.6
	// saturated is the part of its share that the busiest process must use for a gain to count.
	saturated = 0.85
)

// Validate refuses what Run cannot measure.
func (c Config) Validate() error {
	switch {
	case len(c.Stores) == 0 || slices.Min(c.Stores) < minStores || slices.Max(c.Stores) > maxStores:
		return fmt.Errorf("--stores is %v: give numbers from %d to %d", c.Stores, minStores, maxStores)
	case min(c.StoresPerRouter, c.ShardsPerStore, c.CallersPerStore, c.Rounds) < 1 || c.KeysPerStore < 1 || c.Window <= 0:
		return errors.New("--stores-per-router, --shards-per-store, --callers-per-store, --keys-per-store, --rounds and --window must be positive")
	case c.routers(slices.Max(c.Stores)) > maxRouters:
		return fmt.Errorf("a client connects to at most %d routers: raise --stores-per-router", maxRouters)
	case c.Layout.Remote():
		if err := c.Layout.SSH.Validate(slices.Max(c.Stores)); err != nil {
			return err
		}
	case len(c.Layout.SSH.RouterHosts) > 0:
		return errors.New("--router-hosts needs --hosts")
	}
	return c.Only.Check(Loads)
}

func (c Config) routers(stores int) int { return (stores + c.StoresPerRouter - 1) / c.StoresPerRouter }

// coresPerProcess divides this machine among the stores and routers of the largest cluster. The
// placement driver is nearly idle.
func (c Config) coresPerProcess() float64 {
	most := slices.Max(c.Stores)
	return serverCores * float64(runtime.GOMAXPROCS(0)) / float64(most+c.routers(most))
}
