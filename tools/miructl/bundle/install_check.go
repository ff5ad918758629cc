package bundle

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
)

// flagsVariable matches an assignment of MIRUVOR_FLAGS. If that variable is set, a systemd unit starts its daemon
// with those flags instead of miruvor.yaml.
var flagsVariable = regexp.MustCompile(`(?m)^\s*MIRUVOR_FLAGS=.*`)

// addressOverride matches a variable or a flag that takes precedence over an address in miruvor.yaml.
var addressOverride = regexp.MustCompile(`(?m)^[^#\n]*(MIRUVOR_(PD|KVNODE|ROUTER)_(ADDR|ADVERTISE_ADDR|PD|INITIAL_CLUSTER|JOIN)|` +
	`--(addr|advertise-addr|pd|initial-cluster|join))[= ]`)

// ErrStale is the error for an outdated bundle. Installing it would undo a change that the machine already has.
var ErrStale = errors.New("the machine has had a change that this plan lacks, so the bundle or the copy of its directory is outdated: " +
	"use the current directory, or write a new one with miructl cluster adopt --dir NEW")

// check fails if the installation would harm the machine or its cluster. It writes nothing.
func (in *installation) check(ctx context.Context) error {
	cert, err := in.bundle.Node.certificate()
	if err != nil {
		return err
	}
	in.result.Expires = cert.NotAfter
	if err := in.checkHost(ctx); err != nil {
		return err
	}
	if err := cmp.Or(in.checkData(), in.checkMoved(), in.checkExistingBackup()); err != nil {
		return err
	}
	switch {
	case in.Now.After(cert.NotAfter):
		return fmt.Errorf("the bundle's certificate expired on %s: write new bundles with miructl cluster renew", cert.NotAfter.Format(time.DateOnly))
	case in.Now.Before(cert.NotBefore):
		return fmt.Errorf("the bundle's certificate is not valid before %s: correct the clock of this machine, or of the one that wrote it",
			cert.NotBefore.Format(time.RFC3339))
	case in.first:
		return in.checkUnused(ctx)
	case in.bundle.Stage == TrustBoth:
		return nil
	}
	return in.checkRenewal(cert)
}

// checkHost fails if the daemons would be configured to listen on an address that this machine does not have.
func (in *installation) checkHost(ctx context.Context) error {
	if in.options.Listen != "" {
		return in.checkListen(ctx)
	}
	if in.keptConfig != nil && !in.moves() {
		return nil
	}
	if err := in.Has(ctx, in.bundle.Host); err != nil {
		return fmt.Errorf("the bundle is for %s, but %w: install it on that machine. "+
			"If NAT forwards that host to this machine, add --listen with its own address", in.bundle.Host, err)
	}
	return nil
}

func (in *installation) checkListen(ctx context.Context) error {
	listen, kept := in.options.Listen, in.keptConfig != nil && !in.moves()
	if kept && !strings.Contains(string(in.keptConfig), net.JoinHostPort(listen, "")) {
		return fmt.Errorf("--listen %s would have no effect, because %s is kept: change the addresses there, or leave the flag out", listen, configFile)
	}
	if kept || netip.MustParseAddr(listen).IsUnspecified() {
		return nil
	}
	if err := in.Has(ctx, listen); err != nil {
		return fmt.Errorf("the daemons cannot listen on %s, because %w: give --listen one of its own, or 0.0.0.0 for all", listen, err)
	}
	return nil
}

// checkData fails if the data on this machine belongs to another cluster, another machine, or a removed machine. The
// check is needed because the daemons take their identity from that data, whatever their configuration says.
func (in *installation) checkData() error {
	owner, err := in.readRecord(dataOwnerFile)
	if err != nil {
		return err
	}
	// A new data disk has no file that names its cluster. In that case, assume the cluster and host of the last
	// installation.
	if owner.Cluster == "" {
		owner = in.record
	}
	if owner.isFor(in.bundle) || in.adopting {
		return nil
	}
	for _, dir := range []string{dataDir + "/pd", dataDir + "/kvnode"} {
		used, err := diskspace.HoldsFiles(in.Root + dir)
		switch {
		case err != nil:
			return err
		case used && owner.Retired:
			return fmt.Errorf("%s holds the data of a retired machine, which its cluster no longer accepts: move the content of %s away, "+
				"and delete it only if you miss no writes (docs/operations/kept-copies.md)", dir, dataDir)
		case used && owner.Cluster == in.bundle.Plan.ID:
			return fmt.Errorf("%s holds the data of %s, and the bundle is for %s: install the bundle of %[2]s. "+
				"If its address has changed, run miructl cluster move-machine", dir, owner.Host, in.bundle.Host)
		case used:
			return fmt.Errorf("%s holds the data of another cluster, or of one that was set up without bundles, which miructl cluster adopt takes over. "+
				"To give this machine to the new cluster, stop its services and move the content of %s away", dir, dataDir)
		}
	}
	return nil
}

// checkMoved refuses the bundle of a machine that moves on an empty one, which would join beside the real machine.
func (in *installation) checkMoved() error {
	if b := in.bundle; b.MovedFrom != "" && in.isEmpty() {
		return fmt.Errorf("the bundle moves %s here, but this machine has none of its data: mount its data disk at %s, or undo the move with %v. %s",
			b.MovedFrom, dataDir, Departure{Kind: Move, Host: b.Host, To: b.MovedFrom}, InsteadOfMove)
	}
	return nil
}

// InsteadOfMove is the advice for an administrator who has tried to move a machine to another one.
const InsteadOfMove = "To put another machine in its place, use add-machine and retire-machine, or replace-machine if it is lost"

// isEmpty reports whether the machine has neither had a bundle nor holds a store's data.
func (t *Target) isEmpty() bool {
	used, err := diskspace.HoldsFiles(t.Root + dataDir + "/kvnode")
	return !used && err == nil && !exists(t.Root+recordFile) && !exists(t.Root+dataOwnerFile)
}

// checkUnused fails if any Miruvor service already runs on the machine, or if environment variables would override
// the new miruvor.yaml.
func (in *installation) checkUnused(ctx context.Context) error {
	active, err := in.active(ctx, driverUnit, storeUnit, routerUnit, backupUnit)
	if err != nil {
		return err
	}
	if len(active) > 0 {
		return fmt.Errorf("services run with another configuration: if their cluster can do without them, run systemctl disable --now %s", strings.Join(active, " "))
	}
	return in.checkVariables()
}

// checkVariables fails if a variable in a daemon's environment file would override the addresses in miruvor.yaml.
func (t *Target) checkVariables() error {
	for _, name := range []string{"pd", "kvnode", "router"} {
		path := envFile(name)
		text, err := t.read(path)
		if err != nil {
			return err
		}
		if flags := flagsVariable.FindString(text); flags != "" && !strings.Contains(flags, configFile) {
			return fmt.Errorf("MIRUVOR_FLAGS in %s would replace the bundle's configuration: move its flags to %s, and remove that line", path, configFile)
		}
		if found := addressOverride.FindStringSubmatch(text); found != nil {
			return fmt.Errorf("%s in %s would override the addresses of the plan: move it to %s", found[1], path, configFile)
		}
	}
	return nil
}

// checkRenewal refuses a certificate that is older than the installed one, or whose CA the cluster does not trust
// yet.
func (in *installation) checkRenewal(cert *x509.Certificate) error {
	installed := in.certificates(nodeCertFile)
	// Refuse a certificate whose NotBefore is older than that of the installed certificate. Skip this check during a
	// CA rotation, because two CAs may choose NotBefore differently. Skipping is safe, because the installation also
	// checks the bundle's history of changes (Bundle.Revisions).
	if len(installed) > 0 && in.bundle.Stage == "" && cert.NotBefore.Before(installed[0].NotBefore) && installed[0].NotBefore.Before(in.Now) {
		return errors.New("this machine has a newer certificate than the bundle: copy the current bundle, or write one with miructl cluster renew")
	}
	trusted, _ := in.read(caFile)
	if in.verifies(installed, "", trusted) && !in.verifies(tlsconfig.Certificates([]byte(in.bundle.Node.Cert)), "", trusted) {
		return fmt.Errorf("the bundle's certificate is from an authority that the cluster does not trust yet: "+
			"first copy the new ca.pem to %s on all machines, and to all clients", caFile)
	}
	return nil
}

// verifies reports whether a peer that trusts the given CAs would accept a certificate chain. If "host" is empty, the
// host name is not checked.
func (in *installation) verifies(chain []*x509.Certificate, host, authorities string) bool {
	if len(chain) == 0 {
		return false
	}
	o := x509.VerifyOptions{
		DNSName: host, Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(),
		CurrentTime: in.Now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	}
	o.Roots.AppendCertsFromPEM([]byte(authorities))
	for _, cert := range chain[1:] {
		o.Intermediates.AddCert(cert)
	}
	_, err := chain[0].Verify(o)
	return err == nil
}

// certificates parses the certificates in a file. It returns none if the file is corrupt, and the installation then
// replaces the file.
func (t *Target) certificates(path string) []*x509.Certificate {
	text, _ := os.ReadFile(t.Root + path)
	return tlsconfig.Certificates(text)
}
