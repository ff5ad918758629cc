package bundle

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

const (
	recordFile = configDir + "/bundle.json"
	// dataOwnerFile stays with the data when its disk moves, or the system is installed again.
	dataOwnerFile = dataDir + "/bundle.json"
	// oneMachineMark is in the package's configuration, which returns after a purge.
	oneMachineMark = " addr: 127.0.0.1:7610\n"
)

// record is what a machine remembers of its last bundle.
type record struct {
	Cluster string `json:"cluster"`
	Host    string `json:"host"`
	// Delivered has the SHA-256 of each editable file, as the bundle had it.
	Delivered map[string]string `json:"delivered,omitempty"`
	// Started lists the units that were started once. If one is stopped, an administrator did that.
	Started []string `json:"started,omitempty"`
	// Recipient is the public key of the backup in the plan.
	Recipient string `json:"recipient,omitempty"`
}

func (r record) isFor(b *Bundle) bool { return r.Cluster == b.Plan.ID && r.Host == b.Host }

// InstallOptions are the choices of Install.
type InstallOptions struct {
	// Listen is the IP address to listen on, if the bundle's host is not one of the machine's own.
	Listen string
	// NoStart leaves the services alone.
	NoStart bool
	// Join says that the machine replaces a lost one in a running cluster.
	Join bool
}

// Installed says what an installation did.
type Installed struct {
	Host    string    `json:"host"`
	Expires time.Time `json:"expires"`
	Written []string  `json:"written"`
	// Replaced is the directory with the former versions of files, if there were any.
	Replaced string `json:"replaced,omitempty"`
	// Memory is nil if the configuration was kept.
	Memory  *Shares  `json:"memory,omitempty"`
	Started []string `json:"started"`
	// Stopped are the machine's services that do not run. Without systemd, it lists all.
	Stopped []string `json:"stopped"`
	// DefaultProfile says whether miructl finds ProfileFile without MIRUVOR_PROFILE.
	DefaultProfile bool `json:"default_profile"`
	// BackupIsLocal says that the backup shares a file system with the data or the system.
	BackupIsLocal bool `json:"backup_is_local"`
	// BackupIsLeftOver says that the backup of an earlier bundle runs, and this bundle has none.
	BackupIsLeftOver bool `json:"backup_is_left_over"`
}

// installation is one run of Install.
//
// All checks come before the first write. The record follows the files, so an interrupted first
// installation is repeated as a first one. The services come last, and are recorded once they run.
type installation struct {
	*Target
	bundle  *Bundle
	options InstallOptions
	record  record
	// first is false if the machine has had a bundle for this host of this cluster.
	first bool
	// keptConfig is the text of miruvor.yaml, or nil if the installation writes that file.
	keptConfig []byte
	result     Installed
}

// Install sets a machine up, or brings it up to date. It restarts no daemon.
func (t *Target) Install(ctx context.Context, b *Bundle, o InstallOptions) (Installed, error) {
	if ip, err := netip.ParseAddr(o.Listen); o.Listen != "" && (err != nil || ip.IsLoopback()) {
		return Installed{}, badInput("--listen %q: give this machine's IP address in its network without a port, or 0.0.0.0 for all", o.Listen)
	}
	if o.Join && t.Systemctl == nil {
		return Installed{}, badInput("--join needs systemd: leave it out, and start the placement driver as docs/operations/placement-driver.md says")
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
	in.first = !in.record.isFor(b)
	if in.keptConfig, err = in.configToKeep(); err != nil {
		return Installed{}, err
	}
	if err := in.check(ctx); err != nil {
		return Installed{}, err
	}
	files, err := in.files()
	if err != nil {
		return Installed{}, err
	}
	if err := in.apply(ctx, files); err != nil {
		return Installed{}, fmt.Errorf("%w\nThe installation is incomplete: remove the cause, and run the command again", err)
	}
	in.result.BackupIsLocal = in.backupIsLocal()
	return in.result, nil
}

// readRecord returns a zero record if the file is missing.
func (t *Target) readRecord(path string) (r record, err error) {
	text, err := os.ReadFile(t.Root + path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	if err != nil {
		return r, fmt.Errorf("read %s: %w; restore the file, or remove it", path, err)
	}
	return r, nil
}

// configToKeep returns nil unless miruvor.yaml stems from a bundle for this host of this cluster.
func (in *installation) configToKeep() ([]byte, error) {
	text, err := os.ReadFile(in.Root + configFile)
	if in.first || errors.Is(err, fs.ErrNotExist) || strings.Contains(string(text), oneMachineMark) {
		return nil, nil
	}
	return text, err
}

// files lists what the machine should have. The authority precedes the certificates that need it.
func (in *installation) files() ([]file, error) {
	b := in.bundle
	files := []file{
		// A rotation changes the authorities by hand, and the bundle from before it must not undo that.
		{path: caFile, text: b.CA, mode: 0o644, editable: true},
		{path: nodeKeyFile, text: b.Node.Key, mode: 0o600, forDaemons: true},
		{path: nodeCertFile, text: b.Node.Cert, mode: 0o644},
		{path: passwordFile, text: b.AdminPassword + "\n", mode: 0o600, forDaemons: true, editable: true},
		{path: ProfileFile, text: adminProfile(&b.Plan, caFile, passwordFile), mode: 0o644, editable: true},
	}
	if b.Backup != nil {
		files = append(files,
			file{path: backupKeyFile, text: b.BackupClient.Key, mode: 0o600, forDaemons: true},
			file{path: backupCertFile, text: b.BackupClient.Cert, mode: 0o644},
			file{path: backupProfileFile, text: backupProfile(&b.Plan), mode: 0o644, editable: true},
			file{path: backupEnvFile, text: b.Backup.environment(), mode: 0o600, editable: true})
		if s3 := b.Backup.S3; s3 == nil {
			files = append(files, file{path: backupDropInFile, text: b.Backup.dropIn(), mode: 0o644, editable: true})
		} else if s3.CA != "" {
			files = append(files, file{path: s3CAFile, text: s3.CA, mode: 0o644, editable: true})
		}
	}
	if in.keptConfig != nil {
		return files, nil
	}
	shares, err := divide(in.Memory, b.machine().Driver != "")
	if err != nil {
		return nil, err
	}
	in.result.Memory = &shares
	return append(files, file{path: configFile, text: b.config(in.listenAddress(), shares), mode: 0o644}), nil
}

// listenAddress is the wildcard for a host name: etcd listens on no name, and the machine may
// resolve its own to a loopback address.
func (in *installation) listenAddress() string {
	if in.options.Listen != "" {
		return in.options.Listen
	}
	if _, err := netip.ParseAddr(in.bundle.Host); err != nil {
		return "0.0.0.0"
	}
	return in.bundle.Host
}

func (in *installation) apply(ctx context.Context, files []file) error {
	if err := in.writeFiles(files); err != nil {
		return err
	}
	if in.options.Join && in.bundle.machine().Driver != "" {
		if err := in.write(file{path: joinDropInFile, text: in.bundle.joinDropIn(), mode: 0o644}); err != nil {
			return err
		}
		// A placement driver that keeps failing without the drop-in gets it at its next attempt.
		if _, err := in.Systemctl(ctx, "daemon-reload"); err != nil {
			return err
		}
	}
	return in.startServices(ctx)
}

func (in *installation) writeFiles(files []file) error {
	owner := record{Cluster: in.bundle.Plan.ID, Host: in.bundle.Host}
	if err := in.write(file{path: dataOwnerFile, text: string(jsonOf(owner)), mode: 0o644}); err != nil {
		return err
	}
	if in.first {
		in.record = owner
	} else if in.keptConfig == nil { // a purge has disabled the services
		in.record.Started = nil
		if err := in.saveRecord(); err != nil {
			return err
		}
	}
	if len(in.certificates(caFile)) == 0 { // damage is no change to keep
		delete(in.record.Delivered, caFile)
	}
	delivered := map[string]string{}
	for _, f := range files {
		if f.editable {
			delivered[f.path] = fmt.Sprintf("%x", sha256.Sum256([]byte(f.text)))
		}
		if f.editable && delivered[f.path] == in.record.Delivered[f.path] && exists(in.Root+f.path) {
			continue
		}
		if f.path == backupDropInFile {
			if err := in.prepareBackupDir(); err != nil {
				return err
			}
		}
		if err := in.replace(f); err != nil {
			return err
		}
	}
	if err := in.removeBackupDropIn(); err != nil {
		return err
	}
	changed := func(path string) bool { return delivered[path] != in.record.Delivered[path] }
	if changed(backupEnvFile) || changed(backupProfileFile) || changed(s3CAFile) {
		in.record.Started = slices.DeleteFunc(in.record.Started, func(unit string) bool { return unit == backupUnit })
	}
	in.record.Delivered = delivered
	if in.bundle.Backup != nil {
		in.record.Recipient = in.bundle.Backup.Recipient
	}
	in.linkProfile()
	return in.saveRecord()
}

// prepareBackupDir gives the directory to the daemons' user, unless it holds something.
func (in *installation) prepareBackupDir() error {
	dir := in.Root + in.bundle.Backup.Location
	if err := makeReadableDir(dir); err != nil {
		return err
	}
	var stat syscall.Stat_t
	if syscall.Stat(dir, &stat) == nil && int(stat.Uid) == in.UID { // root may have no rights on a network file system
		return nil
	}
	used, err := holdsFiles(dir)
	if err == nil && !used {
		err = errors.Join(os.Chmod(dir, 0o700), os.Chown(dir, in.UID, in.GID))
	}
	if err != nil {
		return fmt.Errorf("%w: make the user miruvor (ID %d) the owner of the backup's directory", err, in.UID)
	}
	return nil
}

// removeBackupDropIn frees a backup that has moved to S3 from its former directory. With the
// drop-in, systemd would refuse to start it once that directory is gone.
func (in *installation) removeBackupDropIn() error {
	if backup := in.bundle.Backup; backup == nil || backup.S3 == nil || !exists(in.Root+backupDropInFile) {
		return nil
	}
	former, err := os.ReadFile(in.Root + backupDropInFile)
	if err != nil {
		return err
	}
	if err := in.saveCopy(backupDropInFile, former); err != nil {
		return err
	}
	return os.Remove(in.Root + backupDropInFile)
}

// backupIsLocal finds a directory whose file system was meant to be mounted, and is not.
func (in *installation) backupIsLocal() bool {
	backup := in.bundle.Backup
	if backup == nil || backup.S3 != nil {
		return false
	}
	return sameDevice(in.Root+backup.Location, in.Root+dataDir) || sameDevice(in.Root+backup.Location, in.Root+"/")
}

// replace keeps a copy of the former file, except of the certificates and keys that it renews.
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
	return in.write(f) // an unchanged file too, which repairs its owner and mode
}

// saveCopy uses a directory of its own for each run, also for two runs within a second.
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

// linkProfile leaves a profile that exists. A failure shows in the result, and is no reason to stop.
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

func (in *installation) saveRecord() error {
	return in.write(file{path: recordFile, text: string(jsonOf(in.record)), mode: 0o600})
}

func (in *installation) startServices(ctx context.Context) error {
	services := in.bundle.services()
	pending := without(services, in.record.Started)
	if len(pending) > 0 && in.Systemctl != nil && !in.options.NoStart {
		commands := [][]string{{"daemon-reload"}}
		if slices.Contains(pending, backupUnit) { // it may run with former settings
			commands = append(commands, []string{"try-restart", backupUnit})
		}
		for _, args := range append(commands, append([]string{"enable", "--now"}, pending...)) {
			if _, err := in.Systemctl(ctx, args...); err != nil {
				return err
			}
		}
		in.record.Started, in.result.Started = services, pending
		if err := in.saveRecord(); err != nil {
			return err
		}
	}
	active, err := in.active(ctx, driverUnit, storeUnit, routerUnit, backupUnit)
	in.result.Stopped = without(services, active)
	// It is not stopped here, because the bundle may be one from before the backup was added.
	in.result.BackupIsLeftOver = in.bundle.Backup == nil && slices.Contains(active, backupUnit)
	return err
}

func without(all, some []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool { return slices.Contains(some, s) })
}
