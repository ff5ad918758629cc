package pd

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"strings"

	"github.com/miruvor/miruvor/internal/net/address"
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/security/access"
)

// Check runs those startup checks that need no port or data directory.
func (c Config) Check() error {
	c = c.withDefaults()
	errs := []error{c.validate(), c.checkPorts(), c.checkFirstPassword()}
	if err := listen.CheckAdvertised(c.Addr, c.AdvertiseAddr); err != nil {
		errs = append(errs, fmt.Errorf("%w (its default is --addr)", err))
	}
	if len(c.EtcdEndpoints) == 0 {
		errs = append(errs, c.embedded().Check())
	}
	return errors.Join(errs...)
}

// checkPorts checks that the listen addresses are valid and do not collide, including those derived from --addr.
func (c Config) checkPorts() error {
	type listener struct{ flag, addr string }
	all := []listener{{"--addr", c.Addr}}
	if len(c.EtcdEndpoints) == 0 {
		all = append(all, listener{"--etcd-client-addr", c.EtcdClientAddr}, listener{"--etcd-peer-addr", c.EtcdPeerAddr})
	}
	all = append(all, listener{"--metrics-addr", c.MetricsAddr})
	for i, l := range all {
		if err := address.Listen(l.addr); err != nil {
			return fmt.Errorf("%s %q, which follows from --addr: %w", l.flag, l.addr, err)
		}
		for _, earlier := range all[:i] {
			if address.Collide(l.addr, earlier.addr) {
				return fmt.Errorf("%s %q: %s has the same port: give each flag its own", l.flag, l.addr, earlier.flag)
			}
		}
	}
	return nil
}

// checkFirstPassword checks --admin-password-file. A problem with the file's contents causes only a warning, because
// an existing cluster ignores the file.
func (c Config) checkFirstPassword() error {
	if c.AdminPasswordFile == "" {
		return nil
	}
	switch password, err := access.ReadSecretFile(c.AdminPasswordFile); {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		c.Log.Warn("a new cluster cannot use --admin-password-file", "cause", err)
	case password != strings.TrimSpace(password):
		c.Log.Warn("the password in --admin-password-file begins or ends with a space, which counts as part of it")
	}
	// Reject a configuration in which remote clients could bypass authentication. Without TLS.RequireRole, the driver
	// cannot distinguish clients from stores and routers, so it should listen only on loopback. If Addr has a host
	// name instead of an IP address, pd.New makes this check later.
	addr, err := netip.ParseAddrPort(c.Addr)
	if exposed := (err == nil && !addr.Addr().IsLoopback()) || c.Addr[0] == ':'; exposed && !c.TLS.RequireRole && !c.Insecure {
		return errors.New("--admin-password-file: clients could bypass users: " + needsRoles)
	}
	return nil
}
