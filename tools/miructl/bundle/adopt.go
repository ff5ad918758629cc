package bundle

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
)

// defaultZone matches z1, z2 and so on. miructl generates these zone names if the administrator gives none.
var defaultZone = regexp.MustCompile(`^z[0-9]+$`)

// Found is a machine that `cluster adopt` has found in a running cluster. The field Description is zero if the
// machine is down.
type Found struct {
	Host, Zone  string
	Description Description
}

// Adopt creates a new setup directory for a running cluster, like the one that `cluster init` writes. It takes the
// settings from the given machines. It creates a new encryption key for the backup, and begins a rotation to a new
// CA.
//
// Adopt also writes a new bundle for each machine. Once a machine has installed that bundle, it refuses bundles from
// the former directory.
func (d Dir) Adopt(machines []Found, password string, from authority.Dir) (Result, error) {
	s, err := adoptedState(machines)
	if err != nil {
		return Result{}, err
	}
	if err := durable.MkdirAll(string(d), 0o700); err != nil {
		return Result{}, err
	}
	held, err := lock(string(d))
	if err != nil {
		return Result{}, err
	}
	defer held.Close()
	if d.HasPlan() || exists(authority.Dir(d).Key()) {
		return Result{}, fmt.Errorf("%s has a plan or a CA already: choose another --dir", d)
	}
	if err := errors.Join(
		durable.WriteFile(d.CA(), []byte(s.Rotation.Former), 0o644),
		durable.WriteFile(d.passwordFile(), []byte(password+"\n"), 0o600),
	); err != nil {
		return Result{}, err
	}
	if s.Backup != nil {
		if s.Backup.Recipient, err = d.addBackupKey(); err != nil {
			return Result{}, err
		}
	}
	if err := d.rotate(&s, from); err != nil {
		return Result{}, err
	}
	return d.write(s, d.issuer())
}

func adoptedState(machines []Found) (State, error) {
	s := State{Rotation: Rotation{Stage: TrustBoth}}
	p := &s.Plan
	var members []string
	for i, found := range machines {
		m := Machine{Host: found.Host, Zone: found.Zone}
		if m.Zone == "" {
			return s, fmt.Errorf("the store of %s has no zone: run miructl store label ID zone=NAME", m.Host)
		}
		p.NamedZones = p.NamedZones || !defaultZone.MatchString(m.Zone) || slices.ContainsFunc(p.Machines, inZone(m.Zone))
		p.Machines = append(p.Machines, m)
		if d := found.Description; d.Setup != nil {
			if err := s.adopt(&p.Machines[i], d); err != nil {
				return s, fmt.Errorf("%s: %w", m.Host, err)
			}
			members = union(members, d.Setup.Members)
		}
	}
	// A machine that is down cannot tell the name of its placement driver. Take that name from the other machines'
	// lists of drivers.
	for _, member := range members {
		i := slices.IndexFunc(p.Machines, atHost(hostOf(member)))
		taken := slices.ContainsFunc(p.Machines, func(m Machine) bool { return m.Driver == nameOf(member) })
		if i >= 0 && !taken && machines[i].Description.Setup == nil {
			p.Machines[i].Driver = nameOf(member)
		}
	}
	p.ID = cmp.Or(p.ID, randomName())
	p.CertHosts = without(p.CertHosts, append(each(machines, func(m Found) string { return m.Host }), "localhost", "127.0.0.1", "::1"))
	p.placeBackup()
	return s, p.validate()
}

// `cluster adopt` rebuilds cluster.json from the running machines. This method handles one machine, which d
// describes. It copies the machine's own settings into m, and the cluster-wide settings into s.
func (s *State) adopt(m *Machine, d Description) error {
	p, setup := &s.Plan, d.Setup
	chain := tlsconfig.Certificates([]byte(setup.Certificate))
	p.ID = cmp.Or(p.ID, d.Cluster)
	switch {
	case len(chain) == 0:
		return fmt.Errorf("%s has no certificate: restore that file", nodeCertFile)
	case setup.Host != m.Host || (d.Cluster != "" && d.Cluster != p.ID):
		return fmt.Errorf("the machine is set up as %s, or for another cluster: if it has replaced a lost one, remove that store", setup.Host)
	}
	m.Driver, m.Adopted = setup.Driver, digest(chain[0].Raw)
	if d.Mode.Configured == Combined {
		m.Mode = Combined
	}
	p.Creation = cmp.Or(p.Creation, setup.Creation)
	p.Etcd = cmp.Or(p.Etcd, setup.Etcd)
	p.MasterPort = p.MasterPort || setup.MasterPort
	p.RouterZones = p.RouterZones || setup.RouterZone
	p.CertHosts = union(p.CertHosts, slices.Concat(chain[0].DNSNames, each(chain[0].IPAddresses, net.IP.String)))
	s.Revisions = union(s.Revisions, d.Revisions)
	for _, ca := range tlsconfig.Certificates([]byte(setup.Access.CA)) {
		if !slices.ContainsFunc(s.Rotation.former(), ca.Equal) {
			s.Rotation.Former += string(authority.Encode(ca))
		}
	}
	switch {
	case setup.Backup == nil:
	case s.Backup == nil:
		s.Backup, m.Backup = setup.Backup, backupMain
		return s.Backup.validate()
	case s.Backup.Location != setup.Backup.Location:
		return fmt.Errorf("its backup goes to %s, and another machine's to %s, but a plan has only one: "+
			"disable the other service, and move its backup.env away", setup.Backup.Location, s.Backup.Location)
	default:
		m.Backup = backupSpare
	}
	return nil
}
