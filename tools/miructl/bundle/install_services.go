package bundle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

const (
	lookInterval = 500 * time.Millisecond
	// stayUpTime is how long a service must run without a restart to count as started. A daemon that cannot use
	// its files, its ports or its backup's location exits within a second or two.
	stayUpTime = 5 * time.Second
	// startTimeout bounds the wait for services to stay up. It allows a few attempts, given that systemd restarts a
	// failed backup service after 5 s.
	startTimeout = 20 * time.Second
	// reloadTimeout bounds the wait for the embedded etcd to restart with a new ca.pem. It is long because that etcd
	// may have to wait for the restarts of the other members.
	reloadTimeout = 2 * time.Minute
)

// updateServices makes the machine run the services of its bundle, with their current settings.
func (in *installation) updateServices(ctx context.Context) error {
	// Remove the systemd drop-in that release 0.5 wrote for --join. The placement drivers that it names may be gone.
	if err := removeIfPresent(in.Root + joinDropInFile); err != nil {
		return err
	}
	if in.Systemctl != nil {
		if _, err := in.Systemctl(ctx, "daemon-reload"); err != nil {
			return err
		}
	}
	if in.managesServices() {
		if err := in.stopFormerBackup(ctx); err != nil {
			return err
		}
		if err := in.stopSeparateRouter(ctx); err != nil {
			return err
		}
		if err := in.start(ctx, in.pendingUnits()); err != nil {
			return err
		}
	}
	active, err := in.active(ctx, driverUnit, storeUnit, routerUnit, backupUnit)
	in.result.Stopped = without(in.services(), active)
	in.result.BackupIsLeftOver = in.bundle.Backup == nil && slices.Contains(active, backupUnit)
	if in.bundle.Stage != "" && slices.Contains(without(active, in.result.Started), driverUnit) {
		return in.awaitAuthorities(ctx)
	}
	return err
}

func (in *installation) managesServices() bool { return in.Systemctl != nil && !in.options.NoStart }

// enableSeparateRouter enables the router's own systemd unit for a switch to the mode Separate. The unit is enabled
// before miruvor.yaml changes, so that a reboot after that change starts the router. Until the file has changed, a
// condition in the unit keeps the router from starting.
func (in *installation) enableSeparateRouter(ctx context.Context) error {
	if !in.switches || in.mode != Separate || !in.managesServices() {
		return nil
	}
	_, err := in.Systemctl(ctx, "enable", routerUnit)
	return err
}

// stopSeparateRouter stops the router's own systemd unit for a switch to the mode Combined, so that the restarted
// store can use the router's ports. The store is not stopped here. A single systemd job restarts the store later, so
// an interrupted installation never leaves the store stopped.
func (in *installation) stopSeparateRouter(ctx context.Context) error {
	if !in.switches || in.mode != Combined {
		return nil
	}
	return in.disable(ctx, routerUnit)
}

// stopFormerBackup stops the backup service if an earlier bundle has started the service and the plan now runs the
// backup on other machines.
func (in *installation) stopFormerBackup(ctx context.Context) error {
	if b := in.bundle; b.Backup != nil || b.Recipient == "" || !slices.Contains(in.record.Started, backupUnit) {
		return nil
	}
	return in.disable(ctx, backupUnit)
}

func (in *installation) disable(ctx context.Context, units ...string) error {
	if _, err := in.Systemctl(ctx, append([]string{"disable", "--now"}, units...)...); err != nil {
		return err
	}
	in.result.Disabled, in.record.Started = union(in.result.Disabled, units), without(in.record.Started, units)
	return in.saveRecord()
}

// pendingUnits returns the units that must be started or restarted.
func (in *installation) pendingUnits() []string {
	return without(in.services(), without(in.record.Started, in.record.Outdated))
}

func (in *installation) start(ctx context.Context, units []string) error {
	if len(units) == 0 {
		return nil
	}
	if outdated := in.record.Outdated; len(outdated) > 0 {
		if _, err := in.Systemctl(ctx, append([]string{"try-restart"}, outdated...)...); err != nil {
			return err
		}
	}
	if _, err := in.Systemctl(ctx, append([]string{"enable", "--now"}, units...)...); err != nil {
		return err
	}
	failing, err := in.watch(ctx, units)
	if err != nil {
		return err
	}
	in.result.Started = units
	in.record.Started, in.record.Outdated = without(union(in.record.Started, units), failing), nil
	in.record.Switching = in.switches && len(without(failing, []string{driverUnit, backupUnit})) > 0
	err = in.saveRecord()
	for _, unit := range failing {
		lines := "    " + strings.ReplaceAll(in.Journal(ctx, unit), "\n", "\n    ")
		if unit == backupUnit {
			lines += in.backupOwnerHint()
		}
		err = errors.Join(err, fmt.Errorf("%s does not stay up. Its log ends with:\n%s", unit, lines))
	}
	return err
}

// watch returns the units that do not stay up. It compares their process IDs, because systemd restarts a failing
// unit, which then looks active again.
func (t *Target) watch(ctx context.Context, units []string) (failing []string, err error) {
	pids, since := map[string]string{}, map[string]time.Duration{}
	for waited := time.Duration(0); ; waited += lookInterval {
		failing = nil
		for _, unit := range units {
			pid, err := t.Systemctl(ctx, "show", "--property=MainPID", "--value", unit)
			if err != nil {
				return nil, err
			}
			if pid == "0" || pid != pids[unit] {
				pids[unit], since[unit] = pid, waited
			}
			if waited-since[unit] < stayUpTime {
				failing = append(failing, unit)
			}
		}
		if len(failing) == 0 || waited >= startTimeout {
			return failing, nil
		}
		t.Pause(lookInterval)
	}
}

// awaitAuthorities waits until the embedded etcd has restarted and loaded the new ca.pem. All other listeners reload
// that file without a restart.
func (in *installation) awaitAuthorities(ctx context.Context) error {
	config, err := in.readConfig()
	if err != nil {
		return err
	}
	pd := config.Section("pd")
	addr := cmp.Or(pd.Text("etcd-peer-addr"), net.JoinHostPort(hostOf(pd.Text("addr")), "7512"))
	want := subjectsOf(in.certificates(caFile))
	for waited := time.Duration(0); waited < reloadTimeout && ctx.Err() == nil; waited += lookInterval {
		h, err := in.Probe(ctx, addr)
		if err == nil && slices.Equal(want, h.subjects()) {
			return nil
		}
		in.Pause(lookInterval)
	}
	return cmp.Or(ctx.Err(), fmt.Errorf("%s has not loaded %s at %s. Its log ends with:\n%s", driverUnit, caFile, addr, in.Journal(ctx, driverUnit)))
}

// retire permanently stops the services of a machine that was removed from the plan. It deletes nothing.
func (in *installation) retire(ctx context.Context) error {
	if in.first {
		return fmt.Errorf("the bundle retires %s, and this machine has had no bundle for that host: "+
			"on that machine, run systemctl disable --now for its services", in.bundle.Host)
	}
	if !in.managesServices() {
		return errors.New("the bundle only stops this machine's services, which needs systemd and excludes --no-start: stop and disable them yourself")
	}
	in.record.Retired, in.record.Revisions = true, in.bundle.Revisions
	if err := in.saveDataOwner(); err != nil {
		return err
	}
	return in.disable(ctx, backupUnit, routerUnit, storeUnit, driverUnit)
}

// active returns the given systemd units that are running or being restarted.
func (t *Target) active(ctx context.Context, units ...string) ([]string, error) {
	if t.Systemctl == nil {
		return nil, nil
	}
	var active []string
	for _, unit := range units {
		state, err := t.Systemctl(ctx, "show", "--property=ActiveState", "--value", unit)
		if err != nil {
			return nil, err
		}
		if state != "inactive" && state != "failed" {
			active = append(active, unit)
		}
	}
	return active, nil
}
