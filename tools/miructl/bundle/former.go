package bundle

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/internal/security/authority"
)

// Former is the directory of a cluster from which [Dir.Init] plans a new one, as after the loss of all data. It is only
// read.
//
// The new plan begins as a copy of the whole former plan, so that it also has the options that later releases add.
// Only the former cluster's identity and history are taken out.
type Former struct {
	dir      Dir
	state    State
	handover Handover

	// These turn off what the former plan has. The zero values of [Options] leave it on.
	NoReadsLease, NotCombined, NoBackup bool
}

// ReadFormer reads the plan in d, which may be of any release up to this one.
func ReadFormer(d Dir) (f *Former, err error) {
	if !d.HasPlan() {
		return nil, badInput("--from: %s does not exist: give the directory that miructl cluster init wrote for the former cluster", d.stateFile())
	}
	f = &Former{dir: d}
	if f.state, err = d.load(); err != nil {
		return nil, err
	}
	if f.handover, err = d.handover(); err != nil {
		return nil, err
	}
	return f, nil
}

// S3 returns how the former cluster reached the bucket of its backup, or nil. f may be nil.
func (f *Former) S3() *S3 {
	if f == nil || f.state.Backup == nil {
		return nil
	}
	return f.state.Backup.S3
}

// plan returns the new cluster's plan. Without hosts, it has the former machines in their roles.
func (f *Former) plan(hosts []string, o Options) (p Plan, err error) {
	if err := f.checkBackup(o.Backup); err != nil {
		return Plan{}, err
	}
	p = f.state.Plan
	p.ID, p.Departures, p.Machines = "", nil, slices.Clone(p.Machines)
	if len(hosts) > 0 {
		if p.Machines, p.NamedZones, err = f.otherMachines(hosts); err != nil {
			return Plan{}, err
		}
	}
	for i := range p.Machines {
		m := &p.Machines[i]
		m.Added, m.Adopted = false, ""
		switch {
		case o.Combined:
			m.Mode = Combined
		case f.NotCombined:
			m.Mode = ""
		}
	}
	if o.CertHosts != nil {
		p.CertHosts = o.CertHosts
	}
	if c := o.Creation; c.Durability != "" || c.RaftLog != "" { // Both name the mode, so either replaces the two.
		p.Creation.Durability, p.Creation.RaftLog = c.Durability, c.RaftLog
	}
	p.Creation.ReadsLease = o.Creation.ReadsLease || (p.Creation.ReadsLease && !f.NoReadsLease)
	if err := p.validate(); err != nil {
		return Plan{}, InputError{err}
	}
	return p, nil
}

// checkBackup keeps the new cluster from running without a backup by mistake, and from writing beside the only copy of
// the former cluster's data.
func (f *Former) checkBackup(b *Backup) error {
	former := f.state.Backup
	if former == nil || (b == nil && f.NoBackup) {
		return nil
	}
	if b == nil {
		return badInput("the former cluster has its backup in %s: give --backup another location for the new one, or give --no-backup", former.Location)
	}
	old, given := strings.TrimSuffix(former.Location, "/")+"/", strings.TrimSuffix(b.Location, "/")+"/"
	sameServer := former.S3 == nil || b.S3 == nil || former.S3.Endpoint == b.S3.Endpoint
	if sameServer && (strings.HasPrefix(old, given) || strings.HasPrefix(given, old)) {
		return badInput("--backup %s overlaps the former cluster's backup in %s, which a restore needs: give another location", b.Location, former.Location)
	}
	return nil
}

// otherMachines plans the given hosts. Those of the former plan keep their zones and modes.
func (f *Former) otherMachines(args []string) (_ []Machine, namedZones bool, _ error) {
	former := &f.state.Plan
	args = slices.Clone(args)
	for i, arg := range args {
		if !former.NamedZones || strings.Contains(arg, "=") {
			continue
		}
		host, err := ParseHost(arg)
		if err != nil {
			return nil, false, InputError{err}
		}
		known, ok := former.Machine(host)
		if !ok {
			return nil, false, badInput("%s has no zone, but the former machines have (%s): write %[1]s=ZONE", host, former.arguments(former.Machines))
		}
		args[i] = former.Argument(known)
	}
	p, err := newPlan(args, Options{Combined: former.allCombined()})
	for i, m := range p.Machines {
		if known, ok := former.Machine(m.Host); ok {
			p.Machines[i].Mode = known.Mode
		}
	}
	return p.Machines, p.NamedZones, err
}

// passOn gives a directory without a plan the former CA, secrets and handover. It replaces no file there.
func (f *Former) passOn(d Dir) error {
	from, to := authority.Dir(f.dir), authority.Dir(d)
	if !exists(to.CA()) && (exists(from.CA()) || exists(from.Key())) {
		if _, err := from.Signer(); err != nil {
			return fmt.Errorf("the former CA is incomplete: %w. If it is lost, first create another with miructl certs init --dir %s", err, d)
		}
		// The certificate comes last, so that a repeated command completes the pair.
		if err := copyIfMissing(from.Key(), to.Key(), 0o600); err != nil {
			return err
		}
		if err := copyIfMissing(from.CA(), to.CA(), 0o644); err != nil {
			return err
		}
	}
	err := errors.Join(copyIfMissing(f.dir.passwordFile(), d.passwordFile(), 0o600), copyIfMissing(f.dir.BackupKey(), d.BackupKey(), 0o600))
	if err != nil || !exists(f.dir.handoverFile()) || exists(d.handoverFile()) {
		return err
	}
	handover := f.handover
	handover.ExistingBackup = ""
	return durable.WriteFile(d.handoverFile(), jsonOf(handover), 0o600)
}

// completeState gives a new State what it needs beside the plan to use the files of passOn.
func (f *Former) completeState(s *State, d Dir, b *Backup) {
	if f.SharesCA(d) {
		s.Rotation = f.state.Rotation // ca.pem may trust two CAs, until the rotation is finished
	}
	if b != nil && !exists(d.BackupKey()) {
		s.Backup = f.state.Backup // for its public key, whose secret key is kept elsewhere
	}
}

// SharesCA reports whether the certificates of a directory come from the former cluster's CA.
func (f *Former) SharesCA(d Dir) bool {
	former, formerErr := authority.Dir(f.dir).Signer()
	own, err := authority.Dir(d).Signer()
	return formerErr == nil && err == nil && own.Equal(former)
}

func copyIfMissing(from, to string, mode fs.FileMode) error {
	text, err := os.ReadFile(from)
	if errors.Is(err, fs.ErrNotExist) || exists(to) {
		return nil
	}
	if err != nil {
		return err
	}
	return durable.WriteFile(to, text, mode)
}
