package cluster

import (
	"path/filepath"
	"time"

	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/tools/internal/delay"
)

// Delays holds artificial latencies for the stores of a local cluster. Proxies delay the network traffic, and strace
// delays the disk syncs. The benchmark does not count the CPU time of these tools.
type Delays struct {
	// RoundTrip is added to each network round trip between a store and any process that connects to the store.
	RoundTrip time.Duration
	// Sync is the delay that is added to each disk sync of a store. It requires strace to be installed.
	Sync time.Duration
}

// behindProxy starts a proxy that forwards to the given address with a delay, and returns the proxy's address. The
// proxy runs until the cluster stops.
func (c *Cluster) behindProxy(addr string, roundTrip time.Duration) (string, error) {
	p, err := delay.NewProxy(addr, roundTrip)
	if err != nil {
		return "", err
	}
	c.proxies = append(c.proxies, p)
	return p.Addr(), nil
}

func (c *Cluster) syncLog(store string) string { return filepath.Join(c.dir, store+".syncs") }

// MedianSync returns the median duration of the first store's disk syncs. It works only if Delays.Sync is set.
func (c *Cluster) MedianSync() (time.Duration, error) {
	return delay.MedianSync(c.syncLog(storeName(0)))
}

// TLS returns the files that a client needs. They are empty for a cluster without TLS.
func (c *Cluster) TLS() tlsconfig.Files { return c.tls }

// issueCertificate makes one certificate for all daemons and clients.
func (c *Cluster) issueCertificate() error {
	dir, validity := authority.Dir(filepath.Join(c.dir, "certs")), authority.Days(365)
	if err := dir.Init(validity); err != nil {
		return err
	}
	node, err := authority.Node("127.0.0.1")
	if err != nil {
		return err
	}
	c.tls, err = dir.Issue("node", node, validity)
	return err
}

func (c *Cluster) tlsFlags() []string {
	if !c.tls.Enabled() {
		return nil
	}
	return []string{"--tls-ca=" + c.tls.CA, "--tls-cert=" + c.tls.Cert, "--tls-key=" + c.tls.Key}
}
