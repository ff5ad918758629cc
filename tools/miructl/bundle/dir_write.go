package bundle

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
)

// Access is what an administrator needs to call the cluster.
type Access struct {
	Endpoints []string `json:"endpoints"`
	CA        string   `json:"ca"`
	Password  string   `json:"password"`
}

// Access returns what an administrator needs to connect to the cluster: its endpoints, its CA certificate and the
// password of the user admin.
func (d Dir) Access(p *Plan) (Access, error) {
	ca, err := tlsconfig.ReadPEM(d.CA())
	if err != nil {
		return Access{}, err
	}
	password, err := access.ReadSecretFile(d.passwordFile())
	if err != nil {
		return Access{}, fmt.Errorf("%w; put the password of the user admin into that file", err)
	}
	return Access{Endpoints: p.endpoints(), CA: string(ca), Password: password}, nil
}

// write saves s as cluster.json, and writes each machine's bundle. It issues the certificates first, so that
// cluster.json stays unchanged if that fails.
func (d Dir) write(s State, certs issuer) (Result, error) {
	a, err := d.Access(&s.Plan)
	if err != nil {
		return Result{}, err
	}
	if err := d.checkBackupKey(s.Backup); err != nil {
		return Result{}, err
	}
	if s.Rotation.Stage != "" {
		if certs.signer, err = authority.Dir(d).Signer(); err != nil {
			return Result{}, err
		}
	}
	handover, err := d.handover()
	if err != nil {
		return Result{}, err
	}
	s.revise(a)
	bundles, err := s.bundles(a, certs, handover)
	if err != nil {
		return Result{}, err
	}
	if err := d.save(&s); err != nil {
		return Result{}, err
	}
	if err := d.removeDeparted(s); err != nil {
		return Result{}, err
	}
	result := Result{State: s}
	for _, b := range bundles {
		written, err := d.writeBundle(&b)
		if err != nil {
			return Result{}, err
		}
		result.Bundles = append(result.Bundles, written)
	}
	return result, durable.WriteFile(d.Profile(), []byte(adminProfile(&s.Plan, "ca.pem", "admin-password")), 0o600)
}

// bundles builds each machine's bundle. It returns them in the order of installation:
//  1. Machines that are being removed. Their placement drivers must stop before the replacement drivers start.
//  2. Machines with a new address. They are out of service until their bundles are installed.
//  3. All other machines.
func (s State) bundles(a Access, certs issuer, handover Handover) (all []Bundle, err error) {
	common := Bundle{Format: newestFormat, Plan: s.Plan, Revisions: s.Revisions, Stage: s.Rotation.Stage}
	for _, d := range s.Unfinished {
		if b := common; d.Kind == Retire {
			b.Host, b.Retired = d.Host, true
			all = append(all, b)
		}
	}
	common.CA, common.AdminPassword, common.Handover = a.CA, a.Password, handover
	var backupClient KeyPair
	if s.Backup != nil {
		common.Recipient = s.Backup.Recipient
		if backupClient, err = certs.backupClient(); err != nil {
			return nil, err
		}
	}
	var others []Bundle
	for _, m := range s.Plan.Machines {
		b := common
		b.Host, b.MovedFrom = m.Host, s.movedFrom(m.Host)
		if s.Backup.RunsOn(m) {
			b.Backup, b.BackupClient = s.Backup, backupClient
		}
		if b.Node, err = certs.node(m.Host, s.Plan.CertHosts); err != nil {
			return nil, err
		}
		if b.MovedFrom != "" {
			all = append(all, b)
		} else {
			others = append(others, b)
		}
	}
	return append(all, others...), nil
}

// The directory d has three files per machine, which are named after the machine's address. removeDeparted deletes
// them after the machine was moved, replaced or removed. It keeps them if the address is in use again.
func (d Dir) removeDeparted(s State) error {
	for _, departure := range s.Plan.Departures {
		if _, returned := s.Plan.Machine(departure.Host); returned {
			continue
		}
		for _, pattern := range []string{"%s.bundle", "node-%s.pem", "node-%s.key"} {
			if err := removeIfPresent(d.path(fmt.Sprintf(pattern, fileName(departure.Host)))); err != nil {
				return err
			}
		}
	}
	return nil
}

func (d Dir) writeBundle(b *Bundle) (Written, error) {
	w := Written{File: d.path(fileName(b.Host) + ".bundle"), Host: b.Host, Services: []string{}, Retired: b.Retired}
	if !b.Retired {
		cert, err := b.Node.certificate()
		if err != nil {
			return w, err
		}
		m := b.machine()
		w.Zone, w.Services, w.Combined, w.Expires = m.Zone, b.services(m.Mode), m.Mode == Combined, cert.NotAfter
	}
	file, err := b.encode()
	if err != nil {
		return w, err
	}
	return w, durable.WriteFile(w.File, file, 0o600)
}
