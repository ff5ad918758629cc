package pairs

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// start brings up a cluster with users, data and load, and takes the snapshots of its volumes.
func (t *trial) start() error {
	// The administrator has a token, because checking a password costs more CPU than all else that a process does here.
	token, secret := access.NewToken("pairs")
	if err := t.createHosts(token); err != nil {
		return err
	}
	for _, step := range []func() error{
		t.serves,
		func() error { return t.addAdministrator(token, secret) },
		func() error { return command(t, "auth enable") },
		func() error { return command(t, fmt.Sprint("config set store.down-after ", downAfter)) },
		t.growAtStart, t.serves, t.writeCold, t.application.writeTTLs,
		func() error { return t.addEtcd(token) }, t.leaseEtcdKey,
		func() error { return t.kill(t.stores...) }, // RocksDB then flushes the cold data to table files
		t.serves,
	} {
		if err := t.await(stepTimeout, step); err != nil {
			return err
		}
	}
	if t.spreading != nil {
		if err := t.addTenant(); err != nil {
			return err
		}
		t.pass(shortFault) // until the followers have synced its keys
	}
	if t.standby != nil {
		if err := t.startStandby(); err != nil {
			return err
		}
	}
	for _, h := range t.hosts() {
		h.snapshot = h.dir + "-snapshot"
		if err := h.Snapshot(h.snapshot); err != nil {
			return err
		}
	}
	t.background.Go(t.load.run)
	t.background.Go(t.application.run)
	t.background.Go(t.etcd.run)
	t.pass(snapshotAge)
	return t.await(stepTimeout, t.serves)
}

func (t *trial) createHosts(token string) (err error) {
	if t.drivers, err = t.newDrivers("driver", Drivers); err != nil {
		return err
	}
	pd, err := pdclient.Open(addrsOf(t.drivers), pdclient.Options{Dial: t.site.Dial(), Secret: token})
	if err != nil {
		return err
	}
	context.AfterFunc(t.ctx, func() { _ = pd.Close() })
	t.load = &load{ctx: t.ctx, dial: t.site.Dial(), pd: pd, idle: map[uint64]*stream{}}
	t.ledger = ledger{search: t.site.Search, acknowledged: t.load.acknowledged}
	if err := t.addStoresUpTo(t.size); err != nil {
		return err
	}
	if t.router, err = t.newRouter(); err != nil {
		return err
	}
	for i, driver := range t.drivers {
		t.stores[i].neighbours = []*host{driver}
	}
	withRouter := pick(t, t.stores...)
	withRouter.neighbours = append(withRouter.neighbours, t.router)
	t.application, err = newApplication(t.load, t.router.Addr(), token)
	return err
}

func (t *trial) addAdministrator(token string, secret *pdpb.Secret) error {
	if err := os.WriteFile(t.tokenFile(), []byte(token), 0o600); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(t.ctx, remedyTakes)
	defer cancel()
	_, err := t.load.pd.EditAccess(ctx, func(p *pdpb.AccessPolicy) error {
		p.Users = []*pdpb.User{{Name: "admin", Roles: []string{access.RoleAdmin}, Tokens: []*pdpb.Secret{secret}}}
		return nil
	})
	return err
}

func (t *trial) tokenFile() string { return filepath.Join(t.dir, "token") }

func (t *trial) growAtStart() error {
	if t.size == Stores {
		return nil
	}
	return t.setReplicas(t.size)
}

func (t *trial) writeCold() error {
	for len(t.load.acknowledged()) < coldKeys {
		if err := t.load.writeToEveryShard(t.site.BallastBytes() / coldKeys); err != nil {
			return err
		}
	}
	return nil
}
