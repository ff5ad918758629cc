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
	// stayUpTime is how long a service must run without a restart to count as started. A few seconds are enough,
	// because a daemon that cannot use its files, its ports or its backup's location exits within a second or two.
	stayUpTime = 5 * time.Second
	// startTimeout is how long an installation waits for its services to stay up. It allows the backup service a few
	// attempts, since systemd restarts that service 5 s after a failure.
	startTimeout = 20 * time.Second
	// reloadTimeout bounds the wait for the placement driver's embedded etcd to restart with a new ca.pem. It is long
	// because the other drivers' etcd members may have to finish their restarts first.
	reloadTimeout = 2 * time.Minute
)

// updateServices starts, restarts and stops the machine's services to match the newly installed configuration.
func (in *installation) updateServices(ctx context.Context) error {
	// Release 0.5 wrote a systemd drop-in file with the flag --join. Remove that file, because the flag may list
	// placement drivers that no longer exist.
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

// enableSeparateRouter enables the router's systemd unit when the router moves out of the store's process. It runs
// before miruvor.yaml changes, so the machine has a router even if it reboots right after that change. Enabling early
// is safe: the unit starts only if miruvor.yaml asks for a separate router.
func (in *installation) enableSeparateRouter(ctx context.Context) error {
	if !in.switches || in.mode != Separate || !in.managesServices() {
		return nil
	}
	_, err := in.Systemctl(ctx, "enable", routerUnit)
	return err
}

// stopSeparateRouter stops the router's systemd unit when the router moves into the store's process. That frees the
// router's ports. The store keeps running until a later step restarts it. If it were stopped here, an interruption
// could leave it down.
func (in *installation) stopSeparateRouter(ctx context.Context) error {
	if !in.switches || in.mode != Combined {
		return nil
	}
	return in.disable(ctx, routerUnit)
}

// stopFormerBackup stops this machine's backup service if the backup has moved to other machines. It does so only if
// an earlier `cluster install` started the service.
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

// watch polls the given systemd units, and returns those that do not stay up. A unit must keep the same process ID
// for stayUpTime. Asking whether the unit is active would miss crashes, because systemd restarts a failed unit.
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

// When ca.pem changes, the placement driver restarts its embedded etcd to load the file. awaitAuthorities waits until
// that etcd trusts the new set of CAs. The other servers load the file without a restart, and need no wait.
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

// retire permanently stops the services of a machine that is being removed from the cluster. It deletes nothing.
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
