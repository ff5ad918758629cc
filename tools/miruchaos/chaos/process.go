package chaos

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"

	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/proc"
	"github.com/miruvor/miruvor/tools/miruchaos/disk"
	"github.com/miruvor/miruvor/tools/miruchaos/firewall"
	"github.com/miruvor/miruvor/tools/miruchaos/protocols"
)

// process is one process of the test cluster, together with its simulated machine.
type process struct {
	name        string
	addr        string
	metricsAddr string
	spec        proc.Spec
	child       *proc.Child // nil until the process is started

	home    string     // the directory that stands for the machine's disk
	disk    *disk.Disk // a FUSE disk that is mounted at p.home; nil unless the test needs one
	loop    *disk.Loop // an ext4 disk, mounted instead of the FUSE disk if the data is large
	dataDir string

	entry protocols.Addrs // the addresses for clients; of use only if the process runs a router

	// The following fields are set only for a store.
	storeID uint64
	logDir  string // the directory of the Raft log
	// firewallAddr is the address of the proxy in front of the store. In a test with network faults, the store
	// advertises this address instead of its own.
	firewallAddr string
	firewall     *firewall.Firewall // listens at firewallAddr
	workers      *rand.Rand         // if set, picks a random --workers value for each start
	// supervised is set while a supervisor restarts this process whenever it exits. An exit is then no error, and
	// only the supervisor may use process.child.
	supervised bool
}

// maxWorkers is the highest value of --workers that the test picks for a store. It equals a store's default on a
// machine with 32 cores.
const maxWorkers = 16

func newProcess(name, home string, stores int, d launch.Daemon) *process {
	return &process{
		name: name, home: home, spec: d.Spec(name, home+".log", launch.CoresFlag(stores)),
		addr: d.Addr, metricsAddr: d.MetricsAddr, firewallAddr: d.AdvertiseAddr, entry: entryOf(d), dataDir: d.DataDir, logDir: d.RaftLogDir,
	}
}

func entryOf(router launch.Daemon) protocols.Addrs {
	return protocols.Addrs{GRPC: router.Addr, Redis: router.RedisAddr, HTTP: router.HTTPAddr, Etcd: router.EtcdAddr}
}

func (p *process) flags(flags ...string) { p.spec.Args = append(p.spec.Args, flags...) }

func (p *process) start() (err error) {
	spec := p.spec
	if p.workers != nil {
		spec.Args = append(slices.Clone(spec.Args), fmt.Sprint("--workers=", 1+p.workers.IntN(maxWorkers)))
	}
	p.child, err = proc.Start(spec)
	return err
}

func (p *process) signal(s syscall.Signal) error {
	if how := p.ended(); how != "" {
		return Found{how}
	}
	if p.child == nil {
		return fmt.Errorf("%s was not started", p.name)
	}
	return p.child.Signal(s)
}

// kill ends a process that should be running, and returns when it is gone.
func (p *process) kill() error {
	if err := p.signal(syscall.SIGKILL); err != nil {
		return fmt.Errorf("kill %s: %w", p.name, err)
	}
	<-p.child.Done()
	return nil
}

func (p *process) restart() error { return errors.Join(p.kill(), p.start()) }

// powerOff kills the process if it runs. It powers the disk off before it waits for the exit, because a process
// cannot die while it is blocked in a sync.
func (p *process) powerOff() (err error) {
	if p.child == nil {
		return nil
	}
	_ = p.child.Signal(syscall.SIGKILL) // Ignore the error, because the process may already have exited.
	if p.disk != nil {
		err = p.disk.PowerOff()
	}
	<-p.child.Done()
	return err
}

// ended describes how a process has exited unexpectedly. It returns "" while the process runs.
func (p *process) ended() string {
	if p.child == nil {
		return ""
	}
	how, ended := p.child.Ended()
	if !ended {
		return ""
	}
	return fmt.Sprintf("%s ended by itself (%s); its last lines:\n%s", p.name, how, proc.Tail(p.spec.Log, 10))
}

// loseLog deletes a store's Raft log. This imitates a reboot, because by default the log is kept in memory.
func (p *process) loseLog() error { return os.RemoveAll(p.logDir) }
