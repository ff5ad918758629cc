package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// failoverTimeout bounds the election of a new placement driver. If etcd's leader dies too, it
// takes 1 s for etcd's election, 3 s for the lease and 1 s that etcd adds. The sum is doubled
// for busy machines.
const failoverTimeout = 10 * time.Second

// Each store, the router and miructl know one of three placement drivers. The leader is killed
// repeatedly. All must find the new one within seconds, and writes must not wait.
func TestEndToEndPlacementDriversFailOver(t *testing.T) {
	t.Parallel()
	c, drivers := planDrivers(t)
	for _, d := range drivers {
		d.start()
	}
	for i, s := range c.stores {
		s.start()
		eventually(t, time.Minute, s.spec.Name+" to register", func() error { return c.registered(i + 1) })
	}
	c.router.start()
	c.awaitHealthy()
	var longest []time.Duration // write of each round
	for range 3 {
		stop := c.startWriters()
		leads := leading(t, drivers, c.router.addr)
		others := slices.DeleteFunc(slices.Clone(drivers), func(d *process) bool { return d == leads })
		leads.kill()
		began := time.Now()
		for _, d := range others {
			eventually(t, time.Minute, "another to lead", func() error {
				_, err := leader(t, d.addr, leads)
				return err
			})
		}
		took := time.Since(began)
		t.Logf("%s was killed; another led %v later", leads.spec.Name, took.Round(10*time.Millisecond))
		if took > failoverTimeout {
			t.Errorf("it took %v until another led", took)
		}
		c.pd = others[0]
		eventually(t, time.Minute, "all stores to have found it, and the loss to be told", func() error {
			s, err := c.status()
			if err == nil && (s.ShardsFullyReplicated != s.ShardsTotal || len(s.Routers) != 1 ||
				len(s.Findings) != 1 || !strings.Contains(s.Findings[0], "does not run; 2 of 3 do")) {
				err = fmt.Errorf("%+v", s)
			}
			return err
		})
		leads.start()
		c.awaitHealthy()
		writes := stop()
		t.Logf("%d writes meanwhile: p99 %v, longest %v", len(writes), quantile(writes, 0.99), quantile(writes, 1))
		longest = append(longest, quantile(writes, 1))
	}
	// Writes that waited for a placement driver would do so every time.
	if least := slices.Min(longest); least > election {
		t.Errorf("a write took %v at least each time: as if it had waited for a placement driver", least)
	}

	// The leader must hand over before it can be removed.
	leads := leading(t, drivers, c.router.addr)
	name := filepath.Base(leads.dataDir)
	c.pd = drivers[(slices.Index(drivers, leads)+1)%len(drivers)]
	admin := console{cluster: c}
	admin.expect("pd remove "+name, 3, "there is no placement driver") // after the run that removes it
	admin.expect("cluster status", 0, "has fallen from 3 to 2")
}

// planDrivers plans a cluster whose stores and router are told of different
// ones of three placement drivers.
func planDrivers(t *testing.T) (*cluster, []*process) {
	t.Helper()
	c := planCluster(t, 3, 8)
	drivers := newDrivers(t, t.TempDir(), 3, 8)
	for i, d := range drivers {
		c.stores[i].replaceFlag("--pd", d.addr)
	}
	c.router.replaceFlag("--pd", drivers[0].addr)
	c.pd = drivers[0]
	return c, drivers
}

// leading asks an endpoint for the leading driver.
func leading(t *testing.T, drivers []*process, endpoint string) (found *process) {
	t.Helper()
	eventually(t, time.Minute, "a placement driver to lead", func() error {
		addr, err := leader(t, endpoint, nil)
		for _, d := range drivers {
			if d.addr == addr {
				found = d
			}
		}
		return err
	})
	return found
}

// leader asks one endpoint who leads; it must not be former.
func leader(t *testing.T, endpoint string, former *process) (addr string, err error) {
	t.Helper()
	got := miructl(t, "", endpoint, "cluster", "status", "-o", "json", "--timeout", "1s")
	if got.code != 0 {
		return "", errors.New(got.err)
	}
	var said struct {
		PDLeader string `json:"pd_leader"`
	}
	if err := json.Unmarshal([]byte(got.out), &said); err != nil {
		return "", err
	}
	if said.PDLeader == "" || (former != nil && said.PDLeader == former.addr) {
		return "", fmt.Errorf("%q leads", said.PDLeader)
	}
	return said.PDLeader, nil
}
