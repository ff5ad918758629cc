package chaos

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"

	"github.com/miruvor/miruvor/tools/internal/proc"
	"github.com/miruvor/miruvor/tools/miruchaos/disk"
	"github.com/miruvor/miruvor/tools/miruchaos/firewall"
	"github.com/miruvor/miruvor/tools/miruchaos/protocols"
)

// process is a member of the cluster and the machine that it stands for.
type process struct {
	name        string
	addr        string
	metricsAddr string
	spec        proc.Spec
	child       *proc.Child // nil until the process is started

	home    string     // the directory that stands for the machine's disk
	disk    *disk.Disk // a FUSE disk, mounted on the home directory if a fault needs it
	loop    *disk.Loop // an ext4 disk, mounted instead of the FUSE disk if the data is large
	dataDir string

	entry protocols.Addrs // the addresses for clients, if the process runs a router

	// The following fields are set only for a store.
	storeID      uint64
	logDir       string             // the directory of the Raft log
	firewallAddr string             // the address that the store advertises, if a fault breaks links
	firewall     *firewall.Firewall // listens at firewallAddr
	workers      *rand.Rand         // if set, draws --workers for each start
	supervised   bool               // the process may exit, and a supervisor owns the field child
}

// maxWorkers is the default number of workers for a store with 32 cores.
const maxWorkers = 16

func (p *process) flags(flags ...string) { p.spec.Args = append(p.spec.Args, flags...) }

// start starts or restarts the process.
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
	_ = p.child.Signal(syscall.SIGKILL) // fails if the process has already exited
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

// loseLog deletes a store's Raft log, as a reboot does.
func (p *process) loseLog() error { return os.RemoveAll(p.logDir) }
