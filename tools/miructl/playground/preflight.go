package playground

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/version"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// preflight checks for problems that would make the start fail, before any process is started.
func (p plan) preflight() error {
	if err := p.checkBinaries(); err != nil {
		return err
	}
	if err := p.checkOrphans(); err != nil {
		return err
	}
	if err := p.checkStores(); err != nil {
		return err
	}
	return p.checkPorts()
}

// checkBinaries returns an error that names each daemon whose binary is missing. That happens if only miructl was
// installed.
func (p plan) checkBinaries() error {
	var names, installs []string
	dir := filepath.Dir(p.pd.spec.Path)
	for _, n := range p.nodes() {
		name := filepath.Base(n.spec.Path)
		if info, err := os.Stat(n.spec.Path); (err == nil && info.Mode()&0o111 != 0) || slices.Contains(names, name) {
			continue
		}
		names = append(names, name)
		installs = append(installs, fmt.Sprintf("    GOBIN=%q go install github.com/miruvor/miruvor/%s/cmd/%s@%s",
			dir, strings.TrimPrefix(name, "miruvor-"), name, version.Module()))
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("the playground needs %s beside miructl, in %s. In a checkout, run make build and use bin/miructl. "+
		"Without one, run (miruvor-kvnode needs g++ and librocksdb-dev):\n\n%s", strings.Join(names, ", "), dir, strings.Join(installs, "\n"))
}

// checkOrphans returns an error if any daemon of this playground is already running. An earlier run may have left the
// daemon behind, or the user may have started it by hand.
func (p plan) checkOrphans() error {
	orphans := proc.Find(specs(p.nodes()))
	if len(orphans) == 0 {
		return nil
	}
	var names, ids []string
	for _, o := range orphans {
		names = append(names, o.String())
		ids = append(ids, strconv.Itoa(o.Pid))
	}
	return fmt.Errorf("processes of an earlier playground in %s still run: %s. Stop them with\n\n    kill %s\n\nand start again; their data is kept",
		p.dir, strings.Join(names, ", "), strings.Join(ids, " "))
}

// checkStores returns an error if the playground is restarted with fewer stores than before. The shards would
// otherwise lack their replicas on the omitted stores.
func (p plan) checkStores() error {
	last := 0
	dirs, _ := filepath.Glob(filepath.Join(p.dir, "store-*"))
	for _, dir := range dirs {
		n, err := strconv.Atoi(strings.TrimPrefix(filepath.Base(dir), "store-"))
		if err == nil {
			last = max(last, n)
		}
	}
	if last > len(p.stores) {
		return fmt.Errorf("%s holds the data of %d stores: start with --stores %d, or elsewhere with --data-dir", p.dir, last, last)
	}
	return nil
}

func (p plan) checkPorts() error {
	var errs []error
	for _, n := range p.nodes() {
		for _, addr := range n.ports {
			if err := listen.Check(addr, "--port-base"); err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", n.spec.Name, err))
			}
		}
	}
	return errors.Join(errs...)
}

// lock locks the data directory for this process. The kernel releases the lock when the process ends, even if it
// is killed.
func lock(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_CREATE|os.O_RDWR, 0o644)
	if errors.Is(err, os.ErrPermission) {
		return nil, fmt.Errorf("user %[1]d (group %[2]d) cannot write the data directory: %[3]w. Run as its owner, or run chown -R %[1]d:%[2]d on %[4]s; "+
			"for a container, on the host's directory that is mounted there", os.Getuid(), os.Getgid(), err, dir)
	}
	if err != nil {
		return nil, fmt.Errorf("lock the data directory: %w", err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		f.Close()
		return nil, fmt.Errorf("another playground runs in %s: stop it with Ctrl-C, or choose another --data-dir: %w", dir, err)
	}
	return f, nil
}
