package etcd

import (
	"errors"
	"fmt"
	"net"
)

// Check validates the configuration as Start does, but without using any port or directory.
func (c Config) Check() error {
	_, err := c.members()
	return errors.Join(err, checkHost("--etcd-client-addr", c.ClientAddr), checkHost("--etcd-peer-addr", c.PeerAddr))
}

// checkHost fails unless the host is an IP address or localhost. etcd has the same rule for its listeners, but its
// error does not name the flag.
func checkHost(flag, addr string) error {
	if host, _, _ := net.SplitHostPort(addr); host != "localhost" && net.ParseIP(host) == nil {
		return fmt.Errorf("%s %q (by default on the host of --addr): etcd listens only on an IP address; put a host name into --advertise-addr", flag, addr)
	}
	return nil
}
