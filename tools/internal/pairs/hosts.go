package pairs

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/miruvor/miruvor/tools/internal/launch"
)

// host is one process of the test cluster. It tracks its data volumes, and whether it may be restarted.
type host struct {
	Machine
	name string
	dir  string // where its volume is mounted
	// snapshot is the path of a copy of this host's volume. The test makes the copy before it injects any fault. A
	// host that is added after that has no snapshot.
	snapshot string
	// unmounted lists the host's former volumes, oldest first.
	unmounted []string
	// A fault can replace a machine's data volume. "remounted" is set once the original volume is mounted again, by a
	// repair or by another fault.
	remounted bool
	// neighbours are the driver and the router that share a store's power and network, but not its volume.
	neighbours []*host

	clockOffset time.Duration
	wasFarAhead bool

	down       int  // the number of active faults that prevent a restart of the process
	gone       bool // the host never starts again
	parked     bool // the simulated administrator keeps the host stopped during a repair
	discardLog bool
	started    time.Time
}

// newHost adds a host with an empty volume. The caller must set its Machine.
func (t *trial) newHost(role string) (*host, error) {
	h := &host{name: fmt.Sprint(role, "-", len(t.supervised))}
	h.dir = filepath.Join(t.dir, h.name)
	t.supervised = append(t.supervised, h)
	return h, os.Mkdir(h.dir, 0o700)
}

func (t *trial) newStore(role string, drivers []*host) (*host, error) {
	h, err := t.newHost(role)
	if err == nil {
		h.Machine, err = t.site.NewStore(h.dir, addrsOf(drivers))
	}
	return h, err
}

func (t *trial) newRouter() (*host, error) {
	h, err := t.newHost("router")
	if err == nil {
		h.Machine, err = t.site.NewRouter(h.dir, addrsOf(t.drivers))
	}
	return h, err
}

func (t *trial) addStoresUpTo(n int) (err error) {
	for err == nil && len(t.stores) < n {
		err = t.addStore()
	}
	return err
}

func (t *trial) addStore() error {
	h, err := t.newStore("machine", t.drivers)
	if err != nil {
		return err
	}
	t.stores = append(t.stores, h)
	t.load.addStore(h.Addr())
	t.ledger.volumes = append(t.ledger.volumes, h.dir)
	return nil
}

func (t *trial) hosts() []*host { return slices.Concat(t.drivers, t.stores, []*host{t.router}) }

func (h *host) withNeighbours() []*host { return append([]*host{h}, h.neighbours...) }

func addrsOf(hosts []*host) (addrs []string) {
	for _, h := range hosts {
		addrs = append(addrs, h.Addr())
	}
	return addrs
}

// supervise restarts the host's process if it has ended, as systemd or Kubernetes does.
func (h *host) supervise() error {
	if h.gone || h.parked || h.down > 0 || h.Running() || time.Since(h.started) < restartInterval {
		return nil
	}
	h.started = time.Now()
	return h.Start(h.discardLog)
}

func (h *host) ended() error {
	if h.Running() {
		return fmt.Errorf("the process on %s does not end", h.name)
	}
	return nil
}

// kill kills the hosts' processes all at once. They are restarted automatically when the test next waits in
// trial.await.
func (t *trial) kill(hosts ...*host) error {
	for _, h := range hosts {
		h.Kill()
	}
	for _, h := range hosts {
		if err := launch.Await(t.ctx, stepTimeout, ignoringContext(h.ended)); err != nil {
			return err
		}
	}
	return nil
}

func (t *trial) keepDown(hosts ...*host) error {
	for _, h := range hosts {
		h.down++
		t.lasts(func() { h.down-- })
	}
	return t.kill(hosts...)
}

func (t *trial) reboot(hosts ...*host) error {
	if err := t.kill(hosts...); err != nil {
		return err
	}
	return t.ledger.losePower(func() (err error) {
		for _, h := range hosts {
			err = errors.Join(err, h.Reboot())
		}
		return err
	})
}

func (t *trial) cutPower(hosts ...*host) error {
	return errors.Join(t.keepDown(hosts...), t.reboot(hosts...))
}

func (t *trial) wipe(hosts ...*host) error {
	if err := t.reboot(hosts...); err != nil {
		return err
	}
	return t.ledger.destroy(func() (err error) {
		for _, h := range hosts {
			err = errors.Join(err, os.RemoveAll(h.dir), os.Mkdir(h.dir, 0o700))
		}
		return err
	})
}

// mount reboots a machine with another volume, or with an empty volume if the name is "". The volume that was mounted
// before stays intact.
func (t *trial) mount(h *host, volume string) error {
	if err := t.reboot(h); err != nil {
		return err
	}
	shelf := fmt.Sprint(h.dir, "-unmounted-", t.mounts)
	t.mounts++
	t.logf("%s unmounts its volume as %s, and mounts %q", h.name, shelf, volume)
	if err := os.Rename(h.dir, shelf); err != nil {
		return err
	}
	h.unmounted = append(slices.DeleteFunc(h.unmounted, func(v string) bool { return v == volume }), shelf)
	t.ledger.volumes = append(t.ledger.volumes, shelf)
	if volume == "" {
		return os.Mkdir(h.dir, 0o700)
	}
	return os.Rename(volume, h.dir)
}

// restore gives the hosts outdated data: it mounts the copies of their volumes that were taken before the faults.
func (t *trial) restore(hosts ...*host) error {
	if err := t.kill(hosts...); err != nil {
		return err
	}
	for _, h := range hosts {
		if err := t.mount(h, ""); err != nil {
			return err
		}
		if h.snapshot == "" {
			continue
		}
		if err := os.CopyFS(h.dir, os.DirFS(h.snapshot)); err != nil {
			return err
		}
	}
	return nil
}

// owner is the content of the file STORE, which names the cluster and the store that a data directory belongs to.
type owner struct {
	Cluster, Store uint64
}

func ownerOf(volume string) (o owner) {
	if text, err := os.ReadFile(filepath.Join(volume, "STORE")); err != nil || json.Unmarshal(text, &o) != nil {
		return owner{}
	}
	return o
}

// storeOn returns the ID of the store that a volume belongs to, 0 if there is none.
func storeOn(volume string) uint64 { return ownerOf(volume).Store }
