package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/tlstest"
)

// The steps of docs/operations/enable-tls.md, after the mistake that it warns of, and with a
// placement driver that is down at first.
func TestEndToEndAPlainClusterMovesToTLS(t *testing.T) {
	skipIfShort(t)
	plain, drivers := planDrivers(t)
	ca := tlstest.NewAuthority(t)
	c := console{plain, string(ca.Dir)}
	c.run("certs issue node 127.0.0.1 --dir @")
	flags := c.words("--tls-ca=@ca.pem --tls-cert=@node.pem --tls-key=@node.key --tls-require-role --tls-client-auth=optional")
	startWithTLS := func(processes ...*process) {
		for _, p := range processes {
			withoutTLS := p.spec.Args
			p.spec.Args = slices.Concat(withoutTLS, flags)
			p.start()
			p.spec.Args = withoutTLS
		}
	}
	drivers[1].start()
	drivers[2].start()
	c.begin()
	c.writeSamples("plain")
	before := c.ctl("kv", "scan", "--prefix", samplePrefix, "-o", "json")

	killAll(drivers...)
	startWithTLS(drivers...)
	drivers[0].awaitLogged("one driver at a time")
	killAll(drivers...)
	drivers[0].start()
	drivers[1].start()

	for i, d := range drivers {
		if i == 2 {
			d.start() // it learns the new addresses of the others only without TLS
			d.awaitLogged("other placement drivers use TLS")
		} else {
			eventually(t, time.Minute, d.spec.Name+" to be ready", d.ready)
		}
		terminateAll(d)
		startWithTLS(d)
		d.awaitLogged("changed the etcd peer address")
		if got := miructl(t, "", c.router.addr, "kv", "put", "during", fmt.Sprint(i)); got.code != 0 {
			t.Fatalf("a write while the drivers change: %+v", got)
		}
	}
	terminateAll(c.router)
	terminateAll(c.stores...)
	startWithTLS(c.stores...)
	startWithTLS(c.router)

	profile := filepath.Join(c.dir, "profile.yaml")
	os.WriteFile(profile, []byte("tls_ca: "+ca.Anonymous().CA), 0o600)
	t.Setenv("MIRUVOR_PROFILE", profile)
	c.expect("cluster health", 0, "healthy\n")
	c.expect("kv get during", 0, "2")
	if after := c.ctl("kv", "scan", "--prefix", samplePrefix, "-o", "json"); after != before {
		t.Errorf("safety violation: the records were\n%s\nand are\n%s", before, after)
	}
	c.save("admin", "user add admin --role admin --generate-password")
	c.run("auth enable --password-file @admin")
	c.expect("kv get during", 3, "--password-file")

	killAll(drivers...)
	startWithTLS(drivers...)
	c.expect("cluster health --password-file @admin", 0, "healthy\n")
	if health := c.ctl(c.words("cluster health --password-file @admin")...); strings.Contains(health, "warning") {
		t.Errorf("the cluster is not protected: %s", health)
	}
}

func (p *process) awaitLogged(text string) {
	p.t.Helper()
	eventually(p.t, time.Minute, p.spec.Name+" to log "+text, func() error {
		log, err := os.ReadFile(p.spec.Log)
		if err == nil && !strings.Contains(string(log), text) {
			err = errors.New("it has not")
		}
		return err
	})
}
