package bundle

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/authority"
)

const (
	authorityDays = 3650
	// CertificateDays is the default lifetime of the machines' certificates.
	CertificateDays = 365
)

// Dir is the directory from which an administrator sets up a cluster:
//
//	cluster.json                      the plan and the backup
//	handover.json                     the [Handover]
//	ca.pem, ca.key                    the CA's certificate and private key
//	admin-password, backup.key        secrets
//	node-HOST.*, backup-client.*      certificates and their keys
//	HOST.bundle, profile.yaml         derived from the files above
//
// Each file is written after the files that it depends on, so an interruption leaves the directory usable. The secrets
// come first, then cluster.json, and then the bundles.
type Dir string

// Options are the options of Dir.Init. If cluster.json already exists, a field that is zero leaves the saved value
// unchanged.
type Options struct {
	Creation  Creation
	CertHosts []string
	Backup    *Backup
	Etcd      EtcdOptions
	// Combined runs the router in the store's process on all machines.
	Combined bool
	// From, if set, supplies all that the other fields leave out, and the machines if none are given.
	From *Former
}

// Result describes the bundles that a command wrote.
type Result struct {
	State
	Bundles []Written
}

// Written describes a newly written bundle.
type Written struct {
	File     string    `json:"file"`
	Host     string    `json:"host"`
	Zone     string    `json:"zone"`
	Services []string  `json:"services"`
	Expires  time.Time `json:"expires,omitzero"`
	// Combined is true if the machine runs its router inside the store's process.
	Combined bool `json:"combined,omitempty"`
	// Retired is true if the machine is being removed from the cluster. Installing this file then stops the machine's
	// services.
	Retired bool `json:"retired,omitempty"`
}

// Init plans a new cluster, and writes a bundle for each machine. Each machine is given as HOST or HOST=ZONE. Init
// reuses the CA and the secrets in d, and creates any that are missing.
func (d Dir) Init(machines []string, o Options) (Result, error) {
	makePlan := newPlan
	if o.From != nil {
		makePlan = o.From.plan
	}
	plan, err := makePlan(machines, o)
	if err != nil {
		return Result{}, err
	}
	if _, err := authority.Node(o.CertHosts...); err != nil {
		return Result{}, InputError{err}
	}
	if err := o.Etcd.validate(); err != nil {
		return Result{}, err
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

	s, err := d.loadOrCreate(plan, o)
	if err != nil {
		return Result{}, err
	}
	o.Etcd.applyTo(&s.Plan)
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
	return d.write(s, d.issuer())
}

// Add adds machines to cluster.json. Each will run a store and a router. The result lists the bundles of the new
// machines only.
func (d Dir) Add(machines []string) (Result, error) {
	var added []string
	result, err := d.update(func(s *State) error {
		for _, arg := range machines {
			host, err := s.Plan.add(arg)
			if err := cmp.Or(err, s.checkVacated(host)); err != nil {
				return err
			}
			added = append(added, host)
		}
		return nil
	})
	result.Bundles = slices.DeleteFunc(result.Bundles, func(w Written) bool { return !slices.Contains(added, w.Host) })
	return result, err
}

// Renew issues new certificates and keys, and rewrites each machine's bundle to include them.
func (d Dir) Renew(v authority.Validity) (Result, error) {
	return d.updateWith(issuer{dir: d, validity: v, renew: true}, func(s *State) error {
		if s.Rotation.Stage == TrustBoth {
			return errors.New("the CA is being rotated, which renews the certificates too: finish that with miructl cluster rotate-ca")
		}
		return nil
	})
}

// Bundles regenerates each machine's bundle from cluster.json and the other files in d.
func (d Dir) Bundles() (Result, error) { return d.update(func(*State) error { return nil }) }

// CA returns the path of the file with the CA certificates that clients must trust.
func (d Dir) CA() string { return authority.Dir(d).CA() }

// Profile returns the path of the profile, a file of connection settings for miructl on the administrator's machine.
func (d Dir) Profile() string { return d.path("profile.yaml") }

// BackupKey returns the path of the file with the secret keys that a restore needs. The newest key is first in that
// file.
func (d Dir) BackupKey() string { return d.path("backup.key") }

func (d Dir) stateFile() string { return d.path("cluster.json") }

func (d Dir) passwordFile() string { return d.path("admin-password") }

func (d Dir) path(name string) string { return filepath.Join(string(d), name) }

func (d Dir) issuer() issuer { return issuer{dir: d, validity: authority.Days(CertificateDays)} }

// update lets the callback change the content of cluster.json. It then saves that file, and rewrites each machine's
// bundle.
func (d Dir) update(change func(*State) error) (Result, error) {
	return d.updateWith(d.issuer(), change)
}

func (d Dir) updateWith(certs issuer, change func(*State) error) (Result, error) {
	if _, err := d.State(); err != nil {
		return Result{}, err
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
	if err := change(&s); err != nil {
		return Result{}, err
	}
	return d.write(s, certs)
}

// loadOrCreate reads cluster.json. If the file is missing, it returns a new State for the given plan. It fails if the
// file has a different plan, because the bundles for that plan may already be installed.
func (d Dir) loadOrCreate(plan Plan, o Options) (State, error) {
	s, err := d.load()
	if errors.Is(err, fs.ErrNotExist) {
		return d.create(plan, o)
	}
	given, current := plan.arguments(plan.Machines), s.Plan.arguments(s.Plan.Machines)
	const remedy = "For a new cluster, choose another --dir, or remove this one if none of its bundles is installed"
	switch {
	case err != nil:
		return s, err
	case o.From != nil && s.Plan.ID == o.From.state.Plan.ID:
		return s, badInput("%s has the plan of the former cluster: rename that directory and give its new name to --from, or choose another --dir", d)
	case given != current && given != s.Plan.arguments(s.Plan.initialMachines()):
		return s, fmt.Errorf("%s belongs to the cluster of %s, "+
			"which miructl cluster add-machine, move-machine, replace-machine and retire-machine change. %s", d, current, remedy)
	case plan.Creation != Creation{} && plan.Creation != s.Plan.Creation:
		return s, fmt.Errorf("%s belongs to a cluster that starts with another --durability, --raft-log or --reads-lease. %s", d, remedy)
	case plan.allCombined() && !s.Plan.allCombined():
		return s, fmt.Errorf("%s belongs to a cluster with separate routers: leave out --combined, and switch machines with miructl cluster combine", d)
	}
	return s, nil
}

func (d Dir) create(plan Plan, o Options) (State, error) {
	if err := d.checkNoBundles(); err != nil {
		return State{}, err
	}
	plan.ID = randomName()
	s := State{Plan: plan}
	if o.From != nil {
		if err := o.From.passOn(d); err != nil {
			return State{}, err
		}
		o.From.completeState(&s, d, o.Backup)
	}
	return s, d.createSecrets()
}

// checkNoBundles is called before a missing cluster.json is created. It fails if d still has bundles, because those may
// already be installed. A new cluster.json would give the cluster a new random ID, which the installed machines would
// not recognize.
func (d Dir) checkNoBundles() error {
	entries, err := os.ReadDir(string(d))
	if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return filepath.Ext(e.Name()) == ".bundle" }) {
		return fmt.Errorf("%s has bundles, but no cluster.json: restore that file from a copy, or run miructl cluster adopt. "+
			"For a new cluster, choose another --dir, or remove the bundles", d)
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
