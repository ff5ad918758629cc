package bundle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

// oneMachineMark is a line that identifies the default miruvor.yaml, which the system package ships for a one-machine
// cluster. Purging and reinstalling the package brings that default file back, even on a machine that was set up
// before.
const oneMachineMark = " addr: 127.0.0.1:7610\n"

// InstallOptions say on which address the installed daemons listen, and whether Target.Install starts them.
type InstallOptions struct {
	// Listen is the IP address on which the daemons listen. It is needed behind NAT, for example, where other
	// machines reach this one under a different address.
	Listen string
	// NoStart writes the files, but starts and stops no service.
	NoStart bool
}

// Installed says what an installation did.
type Installed struct {
	Host    string    `json:"host"`
	Expires time.Time `json:"expires,omitzero"`
	Written []string  `json:"written"`
	// Edited lists the files in which the installation has kept an administrator's edits.
	Edited []string `json:"edited,omitempty"`
	// Copied lists the settings that a new daemon has got from its peers, as SECTION.KEY.
	Copied []string `json:"copied,omitempty"`
	// Switched is Combined if the installation has moved the router into the store's process, and Separate if it has
	// moved the router out. Otherwise it is empty.
	Switched Mode `json:"switched,omitempty"`
	// EtcdChanged is true if the installation has changed the port for etcd's API in an existing miruvor.yaml. It restarts
	// no router for that.
	EtcdChanged bool `json:"etcd_changed,omitempty"`
	// Disabled lists the services that the installation has disabled, because this machine should no longer run them.
	Disabled []string `json:"disabled,omitempty"`
	// Replaced is the directory with the saved copies of replaced files. It is empty if no copy was saved.
	Replaced string `json:"replaced,omitempty"`
	// Memory is the memory that a newly written miruvor.yaml gives to each daemon. It is nil if the existing file was
	// kept.
	Memory  *Shares  `json:"memory,omitempty"`
	Started []string `json:"started"`
	// Stopped lists the machine's services that do not run. On a machine without systemd, all services count as
	// stopped.
	Stopped []string `json:"stopped"`
	// DefaultProfile is true if miructl on this machine uses the installed connection settings (ProfileFile) by
	// default. Otherwise the user must set MIRUVOR_PROFILE.
	DefaultProfile bool `json:"default_profile"`
	// BackupIsLocal says that the backup's directory is on the root file system, or on the same file system as the
	// cluster's data.
	BackupIsLocal bool `json:"backup_is_local"`
	// BackupIsLeftOver is true if a backup service runs on this machine, although the new configuration has none. The
	// installation has left it running, so the administrator must decide whether to stop it.
	BackupIsLeftOver bool `json:"backup_is_left_over"`
}

// installation is one run of Install, which sets up a machine. The steps are:
//  1. Do all checks.
//  2. Write the machine's files.
//  3. Write recordFile, which says what is installed.
//  4. Start the services, and add them to recordFile once they have stayed up.
//
// If a machine's first installation is interrupted before step 3, the next run counts as the first again.
type installation struct {
	*Target
	bundle  *Bundle
	options InstallOptions
	record  record
	// first is true if the machine has never been set up for this cluster, neither under its current address nor
	// under a former one.
	first bool
	// adopting is true if this installation takes over a running machine after `cluster adopt`, and cannot tell what
	// was installed before. Normally recordFile has that information. But the file may be missing, may come from
	// release 0.5, or may name an address that was later changed by hand.
	adopting bool
	// mode says whether the router will run in the store's process or in its own. The field "switches" is true if the
	// router must move, which needs a restart of the services.
	mode     Mode
	switches bool
	// keptConfig is the text of the existing miruvor.yaml, or nil if the installation generates a new file.
	keptConfig []byte
	result     Installed
}

// Install sets a machine up from a bundle, or brings it up to date. It restarts running daemons only if the machine's
// address changes, or if the router moves into or out of the store's process. The backup service is also restarted if
// its settings change.
func (t *Target) Install(ctx context.Context, b *Bundle, o InstallOptions) (Installed, error) {
	if ip, err := netip.ParseAddr(o.Listen); o.Listen != "" && (err != nil || ip.IsLoopback()) {
		return Installed{}, badInput("--listen %q: give this machine's IP address in its network without a port, or 0.0.0.0 for all", o.Listen)
	}
	held, err := lock(t.Root + configDir)
	if err != nil {
		return Installed{}, err
	}
	defer held.Close()
	in := &installation{Target: t, bundle: b, options: o, result: Installed{Host: b.Host, Written: []string{}, Started: []string{}}}
	if in.record, err = t.readRecord(recordFile); err != nil {
		return Installed{}, err
	}
	if in.record.Cluster == b.Plan.ID && !b.Revisions.Includes(in.record.Revisions) {
		return Installed{}, ErrStale
	}
	if err := in.recognize(ctx); err != nil {
		return Installed{}, err
	}
	if b.Retired {
		err := in.retire(ctx)
		return in.result, err
	}
	if in.keptConfig, err = in.configToKeep(); err != nil {
		return Installed{}, err
	}
	if err := in.check(ctx); err != nil {
		return Installed{}, err
	}
	files, err := in.files(ctx)
	if err != nil {
		return Installed{}, err
	}
	texts, err := in.keepEdits(files)
	if err != nil {
		return Installed{}, err
	}
	if err := in.apply(ctx, files, texts); err != nil {
		return Installed{}, fmt.Errorf("%w\nThe installation is incomplete: remove the cause, and run the command again", err)
	}
	in.result.BackupIsLocal = in.backupIsLocal()
	return in.result, nil
}

// recognize decides whether this is the machine's first installation, an update, or an adoption. An adoption takes
// over a running machine after `cluster adopt`. If such a machine has no usable record of its last installation, one
// is built from the running services.
//
// The method also sets in.mode.
func (in *installation) recognize(ctx context.Context) (err error) {
	b, installed := in.bundle, in.certificates(nodeCertFile)
	in.adopting = len(installed) > 0 && digest(installed[0].Raw) == b.machine().Adopted && (in.record.Bases == nil || !in.record.isFor(b))
	if in.adopting && !in.record.isFor(b) {
		in.record = record{Cluster: b.Plan.ID, Host: b.Host}
		in.record.Started, err = in.active(ctx, b.services(Separate)...)
	}
	in.first = !in.record.isFor(b)
	switch state, planned := in.modeState(in.record), b.machine().Mode; {
	case in.first:
		in.mode = cmp.Or(planned, Separate)
	case state.Switches(planned):
		in.mode, in.switches = cmp.Or(planned, state.Configured), true
	default:
		in.mode = state.Configured
	}
	return err
}

func (in *installation) services() []string { return in.bundle.services(in.mode) }

func (in *installation) moves() bool { return !in.first && in.record.Host != in.bundle.Host }

// configToKeep returns the text of the installed miruvor.yaml, or nil if a new file must be generated. A first
// installation always generates one. A later installation does so if the file is missing, or is the system package's
// default.
func (in *installation) configToKeep() ([]byte, error) {
	text, err := os.ReadFile(in.Root + configFile)
	if in.first || errors.Is(err, fs.ErrNotExist) || strings.Contains(string(text), oneMachineMark) {
		return nil, nil
	}
	return text, err
}

// files lists the files to install on this machine. The CA file comes before the certificates that depend on it.
func (in *installation) files(ctx context.Context) ([]file, error) {
	b := in.bundle
	files := []file{
		{path: caFile, text: b.CA, mode: 0o644, editable: true, merge: mergeAuthorities},
		{path: passwordFile, text: b.AdminPassword + "\n", mode: 0o600, forDaemons: true, editable: true},
		{path: ProfileFile, text: adminProfile(&b.Plan, caFile, passwordFile), mode: 0o644, editable: true, merge: in.mergeProfile},
	}
	if in.keepsCertificate(nodeCertFile, b.Host) {
		in.result.Expires = in.certificates(nodeCertFile)[0].NotAfter
	} else {
		files = append(files, b.Node.files(nodeCertFile, nodeKeyFile)...)
	}
	if b.Backup != nil {
		if !in.keepsCertificate(backupCertFile, "") {
			files = append(files, b.BackupClient.files(backupCertFile, backupKeyFile)...)
		}
		files = append(files,
			file{path: backupProfileFile, text: backupProfile(&b.Plan), mode: 0o644, editable: true, merge: in.mergeProfile},
			file{path: backupEnvFile, text: b.Backup.environment(), mode: 0o600, editable: true, merge: mergeBackupEnv})
		if s3 := b.Backup.S3; s3 == nil {
			files = append(files, file{path: backupDropInFile, text: b.Backup.dropIn(), mode: 0o644, editable: true})
		} else if s3.CA != "" {
			files = append(files, file{path: s3CAFile, text: s3.CA, mode: 0o644, editable: true})
		}
	}
	if in.keptConfig != nil {
		text, err := in.updatedConfig(ctx)
		if err != nil || text == string(in.keptConfig) {
			return files, err
		}
		return append(files, file{path: configFile, text: text, mode: 0o644}), nil
	}
	text, err := in.newConfig()
	return append(files, file{path: configFile, text: text, mode: 0o644}), err
}

func (k KeyPair) files(certPath, keyPath string) []file {
	return []file{{path: keyPath, text: k.Key, mode: 0o600, forDaemons: true}, {path: certPath, text: k.Cert, mode: 0o644}}
}

// keepsCertificate reports whether the machine should keep its installed certificate instead of taking a new one.
// That is necessary at the start of a CA rotation (TrustBoth), when some peers may not trust the new CA yet. The
// installed certificate must still be valid for the given host name.
func (in *installation) keepsCertificate(path, host string) bool {
	return in.bundle.Stage == TrustBoth && !in.first && in.verifies(in.certificates(path), host, in.bundle.CA)
}

// listenAddress returns the IP address on which the daemons listen: --listen if given, or else the machine's address.
//
// If the machine is known by a DNS name, the result is 0.0.0.0. The name might resolve to a loopback address locally,
// and the placement driver's embedded etcd needs an IP address anyway.
func (in *installation) listenAddress() string {
	if in.options.Listen != "" {
		return in.options.Listen
	}
	if _, err := netip.ParseAddr(in.bundle.Host); err != nil {
		return "0.0.0.0"
	}
	return in.bundle.Host
}

// apply writes the bundle's files, and starts the services. "texts" maps each path to the content to write, which
// includes the administrator's edits.
func (in *installation) apply(ctx context.Context, files []file, texts map[string]string) error {
	if err := in.saveDataOwner(); err != nil {
		return err
	}
	if err := in.noteOutdated(texts); err != nil {
		return err
	}
	if err := in.enableSeparateRouter(ctx); err != nil {
		return err
	}
	if backup := in.bundle.Backup; backup != nil && backup.S3 == nil && slices.Contains(in.pendingUnits(), backupUnit) {
		if err := in.prepareBackupDir(); err != nil {
			return err
		}
	}
	delivered, bases := map[string]string{}, map[string]string{}
	// These maps remember the generated version of each file, so that the next installation can detect an
	// administrator's edits. Carry over the old entries, even for files that are not installed this time. For
	// example, the entry for backup.env is needed again if the backup returns to this machine.
	maps.Copy(delivered, in.record.Delivered)
	maps.Copy(bases, in.record.Bases)
	for _, f := range files {
		if f.editable {
			delivered[f.path] = digest(f.text)
		}
		if f.merge != nil {
			bases[f.path] = f.text
		}
		f.text = texts[f.path]
		if err := in.replace(f); err != nil {
			return err
		}
	}
	if err := in.removeBackupDropIn(); err != nil {
		return err
	}
	in.linkProfile()
	b := in.bundle
	in.record = record{
		Cluster: b.Plan.ID, Host: b.Host, Revisions: b.Revisions, Drivers: each(b.Plan.drivers(), Machine.member), Recipient: b.Recipient,
		Delivered: delivered, Bases: bases, Started: in.record.Started, Outdated: in.record.Outdated,
		Etcd: b.Plan.Etcd, Mode: b.machine().Mode, Switching: in.switches && in.Systemctl != nil,
	}
	if err := in.saveRecord(); err != nil {
		return err
	}
	return in.updateServices(ctx)
}

// noteOutdated saves to disk which services need a start or a restart. It must run before their files change, because
// the installation may be interrupted and repeated. Without the saved list, the second attempt would find the files
// up to date, and restart nothing.
func (in *installation) noteOutdated(texts map[string]string) error {
	if in.first {
		in.record = record{}
		return nil
	}
	// A missing or default miruvor.yaml suggests that the system package was purged, which also disables the
	// services. In that case, mark all services as never started, so that this installation enables and starts them.
	if in.keptConfig == nil {
		in.record.Started = nil
	}
	if in.moves() {
		in.record.Outdated = in.services()
	}
	if in.switches {
		in.record.Switching, in.result.Switched = true, in.mode
		in.record.Outdated, in.record.Started = union(in.record.Outdated, []string{storeUnit}), without(in.record.Started, []string{routerUnit})
	}
	for _, path := range []string{backupEnvFile, backupProfileFile, backupDropInFile, s3CAFile} {
		if installed, _ := in.read(path); texts[path] != "" && texts[path] != installed {
			in.record.Outdated = union(in.record.Outdated, []string{backupUnit})
		}
	}
	return in.saveRecord()
}

// replace writes a file. If the content changes, it first saves a copy of the old file. No copy is saved when a
// certificate or its key is renewed.
func (in *installation) replace(f file) error {
	former, err := os.ReadFile(in.Root + f.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	changed := string(former) != f.text
	if err == nil && changed && (in.first || f.editable || f.path == configFile) {
		if err := in.saveCopy(f.path, former); err != nil {
			return err
		}
	}
	if changed {
		in.result.Written = append(in.result.Written, f.path)
	}
	if !changed && slices.Contains(in.result.Edited, f.path) {
		return nil
	}
	return in.write(f) // an unchanged file is written too, which repairs its owner and mode
}

// saveCopy saves the former text of a replaced file, in a directory named after the current time. If another
// installation has used that name, saveCopy tries the next second.
func (in *installation) saveCopy(path string, text []byte) error {
	for at := in.Now.UTC(); in.result.Replaced == ""; at = at.Add(time.Second) {
		dir := configDir + "/replaced/" + at.Format("20060102T150405Z")
		if _, err := os.Lstat(in.Root + dir); err != nil {
			in.result.Replaced = dir
		}
	}
	if err := durable.MkdirAll(in.Root+in.result.Replaced, 0o700); err != nil {
		return err
	}
	return in.write(file{path: filepath.Join(in.result.Replaced, filepath.Base(path)), text: string(text), mode: 0o600})
}

// linkProfile makes miructl on this machine connect to the installed cluster by default. It creates a symbolic link
// from in.DefaultProfile to ProfileFile, unless a file is already there. A failure is not an error;
// in.result.DefaultProfile says whether the link exists.
func (in *installation) linkProfile() {
	if in.DefaultProfile == "" {
		return
	}
	link := in.Root + in.DefaultProfile
	if os.MkdirAll(filepath.Dir(link), 0o755) == nil {
		_ = os.Symlink(ProfileFile, link)
	}
	linked, _ := os.Readlink(link)
	in.result.DefaultProfile = linked == ProfileFile
}

func without[T comparable](all, some []T) []T {
	return slices.DeleteFunc(slices.Clone(all), func(item T) bool { return slices.Contains(some, item) })
}

func union[T comparable](some, more []T) []T { return slices.Concat(some, without(more, some)) }
