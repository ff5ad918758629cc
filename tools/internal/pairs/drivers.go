package pairs

import (
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// newDrivers adds n hosts whose placement drivers form one etcd.
func (t *trial) newDrivers(role string, n int) (hosts []*host, err error) {
	var dirs []string
	for range n {
		h, err := t.newHost(role)
		if err != nil {
			return nil, err
		}
		hosts, dirs = append(hosts, h), append(dirs, h.dir)
	}
	machines, err := t.site.NewDrivers(dirs)
	for i, m := range machines {
		hosts[i].Machine = m
	}
	return hosts, err
}

// leadingDriver returns the driver that leads, or a random one if none does.
func (t *trial) leadingDriver() *host {
	status, _ := t.status()
	if i := slices.Index(addrsOf(t.drivers), status.GetPdLeader()); i >= 0 {
		return t.drivers[i]
	}
	return pick(t, t.drivers...)
}

// someDrivers chooses n drivers, with a preference for the leader.
func (t *trial) someDrivers(n int) []*host {
	first := slices.Index(t.drivers, t.leadingDriver()) + pick(t, 0, 0, 1)
	return slices.Concat(t.drivers, t.drivers)[first : first+n]
}

// loseDrivers destroys the disks of most drivers or of all. An intact driver returns late, so the empty ones may have
// created a new cluster by then.
func loseDrivers(t *trial, _ *host) error {
	all, lost := t.someDrivers(Drivers), pick(t, Drivers-1, Drivers)
	return errors.Join(t.keepDown(all[lost:]...), t.wipe(all[:lost]...))
}

// emptyDrivers prepares `miructl pd recover` as docs/operations/placement-driver.md says: it restarts all drivers with
// empty directories.
func (t *trial) emptyDrivers() error {
	t.logf("the administrator empties the drivers' directories")
	return t.wipe(t.drivers...)
}

func emptyDriver(t *trial, name string) error {
	i := slices.IndexFunc(t.drivers, func(h *host) bool { return h.name == name })
	if i < 0 {
		return fmt.Errorf("there is no driver %s", name)
	}
	return t.wipe(t.drivers[i])
}

// leftOutDrivers returns the issues that an embedded etcd would add to health (R88). Simulated drivers take their etcd
// for an external one, whose members they cannot see.
func (t *trial) leftOutDrivers() (issues []*pdpb.Finding) {
	for _, h := range t.drivers {
		if m, ok := h.Machine.(Simulated); ok && m.IsLeftOut() {
			issues = append(issues, &pdpb.Finding{
				What: fmt.Sprintf("placement driver %s runs on the directory of another cluster", h.name),
				Todo: "stop it, move its directory away and start it again",
			})
		}
	}
	return issues
}

// changeLeadingDriver stops the leading driver until another one leads. It also restarts the router, whose routes and
// users would otherwise still be those of the former leader.
func (t *trial) changeLeadingDriver() error {
	former := t.leadingDriver()
	t.logf("the leading driver, %s, stops", former.name)
	former.down++
	defer func() { former.down-- }()
	former.Terminate()
	if err := errors.Join(t.await(stepTimeout, former.ended), t.kill(t.router)); err != nil {
		return err
	}
	err := t.await(stepTimeout, func() error {
		_, err := t.status()
		return err
	})
	if err != nil {
		return fmt.Errorf("no other driver leads: %w", err)
	}
	return nil
}
