package bundle

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/internal/process/memory"
)

// These are the paths and systemd units that the system package installs (deploy/package, deploy/systemd).
const (
	configDir         = "/etc/miruvor"
	configFile        = configDir + "/miruvor.yaml"
	passwordFile      = configDir + "/admin-password"
	caFile            = configDir + "/certs/ca.pem"
	nodeCertFile      = configDir + "/certs/node.pem"
	nodeKeyFile       = configDir + "/certs/node.key"
	backupCertFile    = configDir + "/certs/backup-client.pem"
	backupKeyFile     = configDir + "/certs/backup-client.key"
	backupEnvFile     = configDir + "/backup.env"
	backupProfileFile = configDir + "/backup-profile.yaml"
	s3CAFile          = configDir + "/s3-ca.pem"
	backupDropInFile  = "/etc/systemd/system/miruvor-backup.service.d/location.conf"
	joinDropInFile    = "/run/systemd/system/miruvor-pd.service.d/join.conf"
	dataDir           = "/var/lib/miruvor"
	// ProfileFile holds miructl's connection settings for the administrator on each machine.
	ProfileFile = configDir + "/profile.yaml"

	driverUnit = "miruvor-pd"
	storeUnit  = "miruvor-kvnode"
	routerUnit = "miruvor-router"
	backupUnit = "miruvor-backup"
)

// commandTimeout bounds a call of systemctl or a DNS lookup. It is long because restarting a store can be slow: only
// one store of a cluster may stop at a time, and a store may wait 6 minutes for its turn.
const commandTimeout = 8 * time.Minute

// Target is a machine that installs a bundle.
type Target struct {
	// Root is put before all paths. It is empty except in tests.
	Root string
	// UID and GID are the IDs of the user and the group that run the daemons.
	UID, GID int
	Memory   memory.Size
	Now      time.Time
	// DefaultProfile is the path at which miructl looks for its saved connection settings by default. It may be
	// empty.
	DefaultProfile string
	// Has returns an error unless the given host name or address belongs to this machine.
	Has func(ctx context.Context, host string) error
	// Systemctl runs the program systemctl and returns its output. The field is nil on a machine without systemd.
	Systemctl func(ctx context.Context, args ...string) (string, error)
	// Journal returns the last lines of a unit's log.
	Journal func(ctx context.Context, unit string) string
	// Pause sleeps for the given duration. An installation calls it between polls while it waits for services.
	Pause func(time.Duration)
	// Probe makes a TLS handshake with a server. It is a field so that tests can replace it.
	Probe func(ctx context.Context, addr string) (Handshake, error)
}

// ThisMachine returns the machine that the process runs on.
func ThisMachine(ctx context.Context) (*Target, error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("only root can read and change this machine's setup: run the command with sudo")
	}
	// Get the IDs of the system user miruvor from an external command. The packaged miructl is statically linked, and
	// cannot look users up itself.
	uid, uidErr := accountID(ctx, "-u")
	gid, gidErr := accountID(ctx, "-g")
	if uidErr != nil || gidErr != nil || !exists(configDir) {
		return nil, errors.New("the user miruvor or " + configDir + " is missing: install the package, or run share/miruvor/setup of the tarball")
	}
	t := &Target{UID: uid, GID: gid, Now: time.Now(), Has: IsLocal, Journal: journal, Pause: time.Sleep, Probe: Probe}
	t.Memory, _ = memory.Available()
	if dir, err := os.UserConfigDir(); err == nil {
		t.DefaultProfile = filepath.Join(dir, "miruvor", "profile.yaml")
	}
	if exists("/run/systemd/system") {
		t.Systemctl = func(ctx context.Context, args ...string) (string, error) { return run(ctx, "systemctl", args...) }
	}
	return t, nil
}

func journal(ctx context.Context, unit string) string {
	lines, err := run(ctx, "journalctl", "--unit="+unit, "--lines=15", "--output=cat", "--no-pager")
	if err != nil {
		return err.Error()
	}
	return lines
}

func accountID(ctx context.Context, flag string) (int, error) {
	out, err := run(ctx, "id", flag, "miruvor")
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(out)
}

func run(ctx context.Context, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	var complaint bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stderr = &complaint
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, bytes.TrimSpace(complaint.Bytes()))
	}
	return string(bytes.TrimSpace(out)), err
}

// IsLocal returns an error unless the given DNS name or IP address belongs to this machine. It also accepts a name
// that resolves to a loopback address, because Debian maps a machine's own name to 127.0.1.1.
func IsLocal(ctx context.Context, host string) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	resolved, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return fmt.Errorf("this machine cannot resolve that name (%w)", err)
	}
	interfaces, err := net.InterfaceAddrs()
	if err != nil {
		return err
	}
	var own []string
	for _, addr := range interfaces {
		if prefix, err := netip.ParsePrefix(addr.String()); err == nil && prefix.Addr().IsGlobalUnicast() {
			own = append(own, prefix.Addr().String())
		}
	}
	if slices.ContainsFunc(resolved, func(ip netip.Addr) bool { return ip.IsLoopback() || slices.Contains(own, ip.Unmap().String()) }) {
		return nil
	}
	return fmt.Errorf("this machine has the addresses %v", own)
}

type file struct {
	path, text string
	mode       fs.FileMode
	// forDaemons makes the file belong to the user that runs the daemons, instead of root.
	forDaemons bool
	// editable is true if an administrator may edit the file. Later installations then keep the edits.
	editable bool
	// merge is used if an administrator has edited the file, and the installation has a new version of it too. It
	// combines the two. If merge is nil, such an installation fails.
	merge func(versions) (string, error)
}

// read returns the text of a file on the machine, or "" if the file is missing.
func (t *Target) read(path string) (string, error) {
	text, err := os.ReadFile(t.Root + path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return string(text), err
}

// write replaces a file atomically. It sets the owner and the permissions on a temporary file, and then renames that
// file.
func (t *Target) write(f file) error {
	path := t.Root + f.path
	dir := filepath.Dir(path)
	if err := makeReadableDir(dir); err != nil {
		return err
	}
	temporary, err := os.CreateTemp(dir, ".install-*")
	if err != nil {
		return err
	}
	defer os.Remove(temporary.Name())
	_, err = temporary.WriteString(f.text)
	if f.forDaemons {
		err = errors.Join(err, temporary.Chown(t.UID, t.GID))
	}
	if err := errors.Join(err, temporary.Chmod(f.mode), temporary.Sync(), temporary.Close()); err != nil {
		return err
	}
	if err := os.Rename(temporary.Name(), path); err != nil {
		return err
	}
	return durable.SyncDir(dir)
}

// makeReadableDir creates the missing directories of a path with the permissions 0755, regardless of the umask.
func makeReadableDir(dir string) error {
	if exists(dir) {
		return nil
	}
	if err := makeReadableDir(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := durable.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.Chmod(dir, 0o755)
}

var errLocked = errors.New("another miructl is working")

// lock locks a directory against other miructl commands until the returned file is closed.
func lock(dir string) (*os.File, error) {
	held, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	// Fail only if another process holds the lock. Other errors are ignored, because some network file systems have
	// no locks.
	if err := syscall.Flock(int(held.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
		held.Close()
		return nil, fmt.Errorf("%w in %s: wait until it has ended", errLocked, dir)
	}
	return held, nil
}

func removeIfPresent(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// exists reports whether a path exists. It reports true if it cannot tell, so that nothing is overwritten.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
