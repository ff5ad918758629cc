package bundle

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
)

const (
	authorityDays = 3650
	// CertificateDays is the default lifetime of the machines' certificates.
	CertificateDays = 365
)

// Dir is the directory from which an administrator sets up a cluster:
//
//	cluster.json                      the plan and the backup
//	ca.pem, ca.key                    the authority, as package authority keeps it
//	admin-password, backup.key        secrets that are created once
//	node-HOST.*, backup-client.*      certificates and their keys
//	HOST.bundle, profile.yaml         derived from the files above
//
// The files are written in this order, so each finds those that it depends on after an interruption.
type Dir string

// state is the content of cluster.json.
type state struct {
	Format int     `json:"format"`
	Plan   Plan    `json:"plan"`
	Backup *Backup `json:"backup,omitempty"`
}

func (s *state) validate() error {
	if s.Plan.ID == "" {
		return errors.New("the plan has no id")
	}
	if s.Backup == nil {
		return s.Plan.validate()
	}
	if _, err := age.ParseX25519Recipient(s.Backup.Recipient); err != nil {
		return errors.New("the backup's recipient is not a public key, as the first line of backup.key has it")
	}
	return errors.Join(s.Plan.validate(), s.Backup.validate())
}

// Options are the choices of Init. In a directory that has a plan, a zero field keeps its value.
type Options struct {
	Creation  Creation
	CertHosts []string
	Backup    *Backup
}

// Result describes the bundles that a command wrote.
type Result struct {
	Plan    Plan
	Bundles []Written
	// BackupLocation is empty without a continuous backup.
	BackupLocation string
}

// Written describes one bundle.
type Written struct {
	File     string    `json:"file"`
	Host     string    `json:"host"`
	Zone     string    `json:"zone"`
	Services []string  `json:"services"`
	Expires  time.Time `json:"expires"`
}

// Init plans a cluster of machines, each given as HOST or HOST=ZONE, and writes their bundles. It
// uses the authority and the secrets that the directory has, and creates those that it lacks.
func (d Dir) Init(machines []string, o Options) (Result, error) {
	plan, err := newPlan(machines, o.Creation)
	if err != nil {
		return Result{}, err
	}
	if _, err := authority.Node(o.CertHosts...); err != nil {
		return Result{}, InputError{err}
	}
	if o.Backup != nil {
		if err := o.Backup.validate(); err != nil {
			return Result{}, InputError{err}
		}
	}
	if err := durable.MkdirAll(string(d), 0o700); err != nil {
		return Result{}, err
	}
	held, err := lock(string(d))
	if err != nil {
		return Result{}, err
	}
	defer held.Close()

	s, err := d.loadOrCreate(plan)
	if err != nil {
		return Result{}, err
	}
	if len(o.CertHosts) > 0 {
		s.Plan.CertHosts = o.CertHosts
	}
	if o.Backup != nil {
		backup := *o.Backup
		if backup.Recipient, err = d.recipient(s.Backup); err != nil {
			return Result{}, err
		}
		s.Backup = &backup
	}
	return d.write(s, s.Plan.Machines, issuer{dir: d, validity: authority.Days(CertificateDays)})
}

// Add adds machines with a store and a router each, and writes their bundles.
func (d Dir) Add(machines []string) (Result, error) {
	return d.update(func(s state) (Result, error) {
		var added []Machine
		for _, arg := range machines {
			host, err := s.Plan.add(arg)
			if err != nil {
				return Result{}, err
			}
			if m, _ := s.Plan.machine(host); !slices.Contains(added, m) {
				added = append(added, m)
			}
		}
		return d.write(s, added, issuer{dir: d, validity: authority.Days(CertificateDays)})
	})
}

// Renew writes all bundles again, with new certificates and keys.
func (d Dir) Renew(v authority.Validity) (Result, error) {
	return d.update(func(s state) (Result, error) {
		return d.write(s, s.Plan.Machines, issuer{dir: d, validity: v, renew: true})
	})
}

// Profile returns the path of a profile for miructl on the machine that has the directory.
func (d Dir) Profile() string { return d.path("profile.yaml") }

// BackupKey returns the path of the secret key that a restore needs.
func (d Dir) BackupKey() string { return d.path("backup.key") }

func (d Dir) stateFile() string { return d.path("cluster.json") }

func (d Dir) passwordFile() string { return d.path("admin-password") }

func (d Dir) path(name string) string { return filepath.Join(string(d), name) }

func (d Dir) update(change func(state) (Result, error)) (Result, error) {
	if !exists(d.stateFile()) {
		return Result{}, fmt.Errorf("%s does not exist: name the directory that miructl cluster init wrote with --dir", d.stateFile())
	}
	held, err := lock(string(d))
	if err != nil {
		return Result{}, err
	}
	defer held.Close()
	s, err := d.load()
	if err != nil {
		return Result{}, err
	}
	return change(s)
}

func (d Dir) load() (s state, err error) {
	text, err := os.ReadFile(d.stateFile())
	if err != nil {
		return s, err
	}
	decoder := json.NewDecoder(bytes.NewReader(bytes.TrimPrefix(text, []byte("\ufeff"))))
	decoder.DisallowUnknownFields()
	err = decoder.Decode(&s)
	if s.Format > format {
		return s, fmt.Errorf("a newer miructl wrote %s: use that release", d.stateFile())
	}
	if err == nil && decoder.More() {
		err = errors.New("text follows the closing brace")
	}
	if err == nil {
		err = s.validate()
	}
	if err != nil {
		return s, fmt.Errorf("%s: %w; correct the file, which must be JSON in UTF-8, or restore it from a copy", d.stateFile(), err)
	}
	return s, nil
}

// loadOrCreate refuses a directory with another plan, whose bundles may be installed.
func (d Dir) loadOrCreate(plan Plan) (state, error) {
	s, err := d.load()
	if errors.Is(err, fs.ErrNotExist) {
		if err := d.checkNoBundles(); err != nil {
			return s, err
		}
		plan.ID = strings.ToLower(rand.Text()[:16])
		return state{Format: format, Plan: plan}, d.createSecrets()
	}
	const remedy = "For a new cluster, choose another --dir, or remove this one if none of its bundles is installed"
	switch {
	case err != nil:
		return s, err
	case !slices.Equal(plan.Machines, s.Plan.initialMachines()):
		var args []string
		for _, m := range s.Plan.initialMachines() {
			if s.Plan.NamedZones {
				m.Host += "=" + m.Zone
			}
			args = append(args, m.Host)
		}
		return s, fmt.Errorf("%s belongs to the cluster of %s, which miructl cluster add-machine extends. %s", d, strings.Join(args, " "), remedy)
	case plan.Creation != Creation{} && plan.Creation != s.Plan.Creation:
		return s, fmt.Errorf("%s belongs to a cluster that starts with another --raft-log or --reads-lease. %s", d, remedy)
	}
	return s, nil
}

// checkNoBundles refuses a directory that has lost its plan. A new plan has a new ID, so the
// machines would take its bundles for those of another cluster.
func (d Dir) checkNoBundles() error {
	entries, err := os.ReadDir(string(d))
	if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return filepath.Ext(e.Name()) == ".bundle" }) {
		return fmt.Errorf("%s has bundles, but no cluster.json: restore that file from a copy. For a new cluster, choose another --dir, or remove the bundles", d)
	}
	return err
}

func (d Dir) createSecrets() error {
	ca := authority.Dir(d)
	switch {
	case exists(ca.CA()) != exists(ca.Key()):
		return fmt.Errorf("%s has only one of ca.pem and ca.key: add the other, or choose another --dir for a new authority", d)
	case !exists(ca.CA()):
		if err := ca.Init(authority.Days(authorityDays)); err != nil {
			return err
		}
	}
	if exists(d.passwordFile()) {
		return nil
	}
	return access.CreateSecretFile(d.passwordFile(), rand.Text())
}

// recipient returns the public key of the backup. Once the plan has it, the secret key may be elsewhere.
func (d Dir) recipient(former *Backup) (string, error) {
	if former != nil {
		return former.Recipient, nil
	}
	text, err := os.ReadFile(d.BackupKey())
	if errors.Is(err, fs.ErrNotExist) {
		key, err := age.GenerateX25519Identity()
		if err != nil {
			return "", err
		}
		return key.Recipient().String(), access.CreateSecretFile(d.BackupKey(), fmt.Sprintf("# public key: %s\n%s", key.Recipient(), key))
	}
	if err != nil {
		return "", err
	}
	if keys, err := age.ParseIdentities(bytes.NewReader(text)); err == nil {
		if key, ok := keys[0].(*age.X25519Identity); ok {
			return key.Recipient().String(), nil
		}
	}
	return "", fmt.Errorf("%s is not a key as miructl backup keygen writes it: move it away", d.BackupKey())
}

// write saves the state, and writes the bundles of some of its machines.
func (d Dir) write(s state, machines []Machine, certs issuer) (Result, error) {
	ca, err := tlsconfig.ReadPEM(authority.Dir(d).CA())
	if err != nil {
		return Result{}, err
	}
	password, err := access.ReadSecretFile(d.passwordFile())
	if err != nil {
		return Result{}, fmt.Errorf("%w; put the password of the user admin into that file", err)
	}
	if err := durable.WriteFile(d.stateFile(), jsonOf(s), 0o600); err != nil {
		return Result{}, err
	}
	result := Result{Plan: s.Plan}
	var backupClient KeyPair
	if s.Backup != nil {
		result.BackupLocation = s.Backup.Location
		if backupClient, err = certs.backupClient(); err != nil {
			return Result{}, err
		}
	}
	for _, m := range machines {
		b := Bundle{Format: format, Host: m.Host, Plan: s.Plan, CA: string(ca), AdminPassword: password}
		if s.Backup.runsOn(m) {
			b.Backup, b.BackupClient = s.Backup, backupClient
		}
		if b.Node, err = certs.node(m.Host, s.Plan.CertHosts); err != nil {
			return Result{}, err
		}
		written, err := d.writeBundle(&b)
		if err != nil {
			return Result{}, err
		}
		result.Bundles = append(result.Bundles, written)
	}
	return result, d.writeProfile(&s.Plan)
}

func (d Dir) writeBundle(b *Bundle) (Written, error) {
	cert, err := b.Node.certificate()
	if err != nil {
		return Written{}, err
	}
	file, err := b.encode()
	if err != nil {
		return Written{}, err
	}
	w := Written{File: d.path(fileName(b.Host) + ".bundle"), Host: b.Host, Zone: b.machine().Zone, Services: b.services(), Expires: cert.NotAfter}
	return w, durable.WriteFile(w.File, file, 0o600)
}

func (d Dir) writeProfile(p *Plan) error {
	path, err := filepath.Abs(string(d))
	if err != nil {
		return err
	}
	return durable.WriteFile(d.Profile(), []byte(adminProfile(p, authority.Dir(path).CA(), Dir(path).passwordFile())), 0o600)
}

// issuer supplies the certificates of bundles. Unless it renews, it keeps those that are still good.
type issuer struct {
	dir      Dir
	validity authority.Validity
	renew    bool
}

func (i issuer) node(host string, others []string) (KeyPair, error) {
	template, err := authority.Node(append([]string{host}, others...)...)
	if err != nil {
		return KeyPair{}, err
	}
	return i.issue("node-"+fileName(host), template)
}

func (i issuer) backupClient() (KeyPair, error) {
	template, err := authority.Client("admin")
	if err != nil {
		return KeyPair{}, err
	}
	return i.issue("backup-client", template)
}

func (i issuer) issue(name string, template *x509.Certificate) (KeyPair, error) {
	ca := authority.Dir(i.dir)
	files := tlsconfig.Files{CA: ca.CA(), Cert: i.dir.path(name + ".pem"), Key: i.dir.path(name + ".key")}
	if i.renew || !isGood(files, template) {
		if _, err := ca.Issue(name, template, i.validity); err != nil {
			return KeyPair{}, err
		}
	}
	cert, certErr := os.ReadFile(files.Cert)
	key, keyErr := os.ReadFile(files.Key)
	return KeyPair{Cert: string(cert), Key: string(key)}, errors.Join(certErr, keyErr)
}

func isGood(files tlsconfig.Files, template *x509.Certificate) bool {
	report, err := files.Check(tlsconfig.Use{}, time.Now())
	return err == nil && len(report.Issues) == 0 &&
		slices.Equal(report.Cert.DNSNames, template.DNSNames) && fmt.Sprint(report.Cert.IPAddresses) == fmt.Sprint(template.IPAddresses)
}
