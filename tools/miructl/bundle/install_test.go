package bundle_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

const (
	config   = "/etc/miruvor/miruvor.yaml"
	password = "/etc/miruvor/admin-password"
)

// machine is a directory with what the package installs, and a systemd that only keeps states.
type machine struct {
	bundle.Target
	running   map[string]bool
	restarted []string
	startErr  error
	crashing  string
	looks     int
}

func newMachine(t *testing.T, host string) *machine {
	m := &machine{running: map[string]bool{}}
	m.Target = bundle.Target{
		Root: t.TempDir(), UID: os.Getuid(), GID: os.Getgid(), Memory: 4096 * memory.MiB, Now: time.Now(),
		DefaultProfile: "/root/.config/miruvor/profile.yaml", Systemctl: m.systemctl,
		Pause: func(time.Duration) {}, Journal: func(context.Context, string) string { return "access denied" },
		Has: func(_ context.Context, other string) error {
			if other != host {
				return errors.New("this machine is " + host)
			}
			return nil
		},
	}
	m.installPackage()
	for _, name := range []string{"admin-password", "certs/ca.pem", "certs/node.pem", "certs/node.key", "authority/ca.key"} {
		m.put("/etc/miruvor/"+name, "from the package")
	}
	return m
}

func (m *machine) installPackage() {
	m.put(config, string(must(os.ReadFile("../../../deploy/package/miruvor.yaml"))))
}

func (m *machine) systemctl(_ context.Context, args ...string) (string, error) {
	unit := args[len(args)-1]
	switch {
	case args[0] == "show" && !m.running[unit]:
		return "inactive", nil
	case args[0] == "show" && unit == m.crashing:
		m.looks++
		return fmt.Sprint(m.looks / 6), nil // a new process every 3 s
	case args[0] == "try-restart" && m.running[unit]:
		m.restarted = append(m.restarted, args[1:]...)
	case args[0] == "disable":
		maps.DeleteFunc(m.running, func(unit string, _ bool) bool { return slices.Contains(args, unit) })
	case args[0] == "enable" && m.startErr != nil:
		return "", m.startErr
	case args[0] == "enable":
		for _, unit := range args[2:] {
			m.running[unit] = true
		}
	}
	return "active", nil
}

func (m *machine) put(path, text string) {
	check(os.MkdirAll(filepath.Dir(m.Root+path), 0o755))
	check(os.WriteFile(m.Root+path, []byte(text), 0o644))
}

func (m *machine) text(path string) string { return string(must(os.ReadFile(m.Root + path))) }

func (m *machine) install(b *bundle.Bundle) (bundle.Installed, error) {
	return m.Install(context.Background(), b, bundle.InstallOptions{})
}

func (m *machine) expectRefusal(t *testing.T, b *bundle.Bundle, want string) {
	t.Helper()
	before := contents(m.Root)
	_, err := m.install(b)
	expectError(t, err, want)
	if !maps.Equal(before, contents(m.Root)) {
		t.Errorf("files changed before the refusal with %q", want)
	}
}

func TestTheFirstInstallationReplacesThePackagesFilesAndStartsTheServices(t *testing.T) {
	b := bundleOf(newCluster(t, threeHosts, bundle.Options{Backup: s3Backup("secret")}), "10.0.0.1")
	m := newMachine(t, "10.0.0.1")
	done := must(m.install(b))

	if len(m.running) != 4 || len(done.Stopped) > 0 || !done.DefaultProfile {
		t.Errorf("%v run after %+v", m.running, done)
	}
	for _, path := range []string{done.Replaced + "/ca.pem", done.Replaced + "/admin-password", "/etc/miruvor/authority/ca.key"} {
		if m.text(path) != "from the package" {
			t.Errorf("%s was not kept", path)
		}
	}
	for path, want := range map[string]fs.FileMode{
		config: 0o644, password: 0o600, done.Replaced: 0o700, "/etc/miruvor/backup.env": 0o600,
		"/etc/miruvor/certs/node.key": 0o600, "/etc/miruvor/certs/backup-client.key": 0o600,
	} {
		if mode := must(os.Stat(m.Root + path)).Mode().Perm(); mode != want {
			t.Errorf("%s has the mode %v, want %v", path, mode, want)
		}
	}
	if again := must(m.install(b)); len(again.Written)+len(again.Started)+len(m.restarted) > 0 {
		t.Errorf("the second run did %+v, and restarted %v", again, m.restarted)
	}
}

func TestTheSharesOfMemoryFitTheMachine(t *testing.T) {
	b := bundleOf(newCluster(t, threeHosts, bundle.Options{}), "10.0.0.1")
	for _, total := range []memory.Size{1280 * memory.MiB, 3917 * memory.MiB, 256 << 30} {
		m := newMachine(t, "10.0.0.1")
		m.Memory = total
		s := must(m.install(b)).Memory
		sum := s.Driver + s.Store + s.Router
		if s.Driver < memory.MinDriver || s.Store < memory.MinStore || s.Router < memory.MinRouter || sum > total*8/10 || sum < total*7/10 {
			t.Errorf("%v are divided into %+v", total, s)
		}
	}
	small := newMachine(t, "10.0.0.1")
	small.Memory = 1024 * memory.MiB
	small.expectRefusal(t, b, "1024MiB of memory")
}

func TestTheDaemonsListenWhereTheHostIsReached(t *testing.T) {
	dir := newCluster(t, "10.0.0.1 fd00::2 kv3.test", bundle.Options{})
	for _, c := range []struct{ file, own, listen, want string }{
		{"fd00__2", "fd00::2", "", "addr: \"[fd00::2]:7610\"\n  pd:"},
		{"kv3.test", "kv3.test", "", "addr: \"0.0.0.0:7610\"\n  advertise-addr: \"kv3.test:7610\""},
		{"10.0.0.1", "192.168.0.1", "192.168.0.1", "addr: \"192.168.0.1:7610\"\n  advertise-addr: \"10.0.0.1:7610\""},
	} {
		m := newMachine(t, c.own)
		must(m.Install(t.Context(), bundleOf(dir, c.file), bundle.InstallOptions{Listen: c.listen}))
		must(m.install(bundleOf(dir, c.file)))
		if !strings.Contains(m.text(config), c.want) {
			t.Errorf("%s lacks %q:\n%s", c.file, c.want, m.text(config))
		}
	}
}

func TestTheAddressToListenOnIsChecked(t *testing.T) {
	b := bundleOf(newCluster(t, threeHosts, bundle.Options{}), "10.0.0.1")
	m := newMachine(t, "192.168.0.1")
	listenOn := func(address string) error {
		_, err := m.Install(t.Context(), b, bundle.InstallOptions{Listen: address})
		return err
	}
	expectError(t, listenOn("192.168.0.11"), "cannot listen on 192.168.0.11")
	check(listenOn("192.168.0.1"))
	check(listenOn("192.168.0.1"))
	expectError(t, listenOn("0.0.0.0"), "would have no effect")

	m.installPackage()
	m.expectRefusal(t, b, "add --listen")
}

func TestAMachineThatIsNotFreeForTheBundleIsLeftAlone(t *testing.T) {
	dir := newCluster(t, threeHosts, bundle.Options{})
	b := bundleOf(dir, "10.0.0.1")
	withData := func(m *machine, from *bundle.Bundle) {
		must(m.Install(t.Context(), from, bundle.InstallOptions{Listen: "0.0.0.0", NoStart: true}))
		m.put("/var/lib/miruvor/kvnode/db/CURRENT", "data")
	}
	for want, prepare := range map[string]func(*machine){
		"set up without bundles":               func(m *machine) { m.put("/var/lib/miruvor/pd/etcd/member", "data") },
		"data of another cluster":              func(m *machine) { withData(m, bundleOf(newCluster(t, threeHosts, bundle.Options{}), "10.0.0.1")) },
		"holds the data of 10.0.0.2":           func(m *machine) { withData(m, bundleOf(dir, "10.0.0.2")) },
		"disable --now miruvor-router":         func(m *machine) { m.running["miruvor-router"] = true },
		"MIRUVOR_FLAGS in /etc/miruvor/pd.env": func(m *machine) { m.put("/etc/miruvor/pd.env", "MIRUVOR_FLAGS=--shards=2\n") },
		"expired on":                           func(m *machine) { m.Now = m.Now.AddDate(2, 0, 0) },
		"correct the clock":                    func(m *machine) { m.Now = m.Now.AddDate(0, 0, -1) },
	} {
		m := newMachine(t, "10.0.0.1")
		prepare(m)
		m.expectRefusal(t, b, want)
	}
	newMachine(t, "10.0.0.2").expectRefusal(t, b, "is for 10.0.0.1, but this machine is 10.0.0.2")
}

func TestAMachineKnowsItsDataAfterTheLossOfEitherDisk(t *testing.T) {
	b := bundleOf(newCluster(t, threeHosts, bundle.Options{}), "10.0.0.1")
	for _, lost := range []string{"/etc/miruvor/bundle.json", "/var/lib/miruvor/bundle.json"} {
		m := newMachine(t, "10.0.0.1")
		must(m.install(b))
		m.put("/var/lib/miruvor/kvnode/db/CURRENT", "data")
		check(os.Remove(m.Root + lost))
		clear(m.running)
		if _, err := m.install(b); err != nil {
			t.Errorf("without %s: %v", lost, err)
		}
	}
}

func TestARenewalKeepsWhatTheAdministratorChanged(t *testing.T) {
	dir := newCluster(t, threeHosts, bundle.Options{Backup: s3Backup("secret")})
	m, old := newMachine(t, "10.0.0.1"), bundleOf(dir, "10.0.0.1")
	must(m.install(old))
	for _, path := range []string{config, password, "/etc/miruvor/backup.env"} {
		m.put(path, "edited")
	}
	delete(m.running, "miruvor-kvnode")

	m.Now = m.Now.Add(time.Hour)
	must(dir.Renew(authority.Validity{From: m.Now.Add(-time.Minute), Until: m.Now.AddDate(1, 0, 0)}))
	done := must(m.install(bundleOf(dir, "10.0.0.1")))
	elsewhere := func(path string) bool { return !strings.HasPrefix(path, "/etc/miruvor/certs/") }
	if len(done.Written) != 4 || slices.ContainsFunc(done.Written, elsewhere) || !slices.Equal(done.Stopped, []string{"miruvor-kvnode"}) || m.restarted != nil {
		t.Errorf("the renewal did %+v, and restarted %v", done, m.restarted)
	}
	m.expectRefusal(t, old, "newer certificate")
}

func TestANewAuthorityIsTrustedBeforeItIsUsed(t *testing.T) {
	dir := newCluster(t, threeHosts, bundle.Options{})
	m := newMachine(t, "10.0.0.1")
	must(m.install(bundleOf(dir, "10.0.0.1")))
	check(authority.Dir(dir).Rotate(authority.Days(100)))
	must(dir.Renew(authority.Days(10)))
	b := bundleOf(dir, "10.0.0.1")

	m.expectRefusal(t, b, "does not trust yet")
	m.put("/etc/miruvor/certs/ca.pem", b.CA)
	must(m.install(b))
}

func TestTheInstalledBundleDoesNotUndoARotation(t *testing.T) {
	const ca = "/etc/miruvor/certs/ca.pem"
	dir := newCluster(t, threeHosts, bundle.Options{})
	m, b := newMachine(t, "10.0.0.1"), bundleOf(dir, "10.0.0.1")
	must(m.install(b))
	check(authority.Dir(dir).Rotate(authority.Days(100)))
	both := string(must(os.ReadFile(authority.Dir(dir).CA())))

	for edited, want := range map[string]string{both: both, "damaged": b.CA} {
		m.put(ca, edited)
		must(m.install(b))
		if m.text(ca) != want {
			t.Errorf("ca.pem is\n%s\nwant\n%s", m.text(ca), want)
		}
	}
}

func TestEachInstallationKeepsItsOwnCopies(t *testing.T) {
	m := newMachine(t, "10.0.0.1")
	install := func() bundle.Installed {
		return must(m.Install(t.Context(), bundleOf(newCluster(t, threeHosts, bundle.Options{}), "10.0.0.1"), bundle.InstallOptions{NoStart: true}))
	}
	first := install()
	install()
	if m.text(first.Replaced+"/admin-password") != "from the package" {
		t.Error("the second installation replaced the copy of the first")
	}
}

func TestTheBackupMovesBetweenADirectoryAndS3(t *testing.T) {
	dir := newDir(t)
	first, spare := newMachine(t, "10.0.0.1"), newMachine(t, "10.0.0.2")
	moveTo := func(backup *bundle.Backup) (leftOver bool) {
		must(dir.Init(strings.Fields(threeHosts), bundle.Options{Backup: backup}))
		must(first.install(bundleOf(dir, "10.0.0.1")))
		return must(spare.install(bundleOf(dir, "10.0.0.2"))).BackupIsLeftOver
	}
	directory, bucket := &bundle.Backup{Location: "/mnt/backup"}, s3Backup("secret")
	if moveTo(directory) || moveTo(bucket) {
		t.Error("a backup is reported as left over")
	}
	if text, ok := contents(first.Root)["/etc/systemd/system/miruvor-backup.service.d/location.conf"]; ok {
		t.Errorf("the backup in S3 still depends on\n%s", text)
	}

	spare.restarted = nil
	bucket.S3.CA = "one authority"
	moveTo(bucket)
	bucket.S3.CA = "another authority"
	moveTo(bucket)
	if len(spare.restarted) != 2 {
		t.Errorf("two new authorities of S3 restarted %v", spare.restarted)
	}

	if moveTo(directory) || spare.running["miruvor-backup"] {
		t.Error("the spare goes on writing to S3")
	}
}

func TestTheBackupCanBeAddedAndChangedLater(t *testing.T) {
	dir := newCluster(t, threeHosts, bundle.Options{})
	m := newMachine(t, "10.0.0.1")
	installWith := func(backup *bundle.Backup) bundle.Installed {
		must(dir.Init(strings.Fields(threeHosts), bundle.Options{Backup: backup}))
		return must(m.install(bundleOf(dir, "10.0.0.1")))
	}
	installWith(nil)
	if added := installWith(s3Backup("first")); !slices.Equal(added.Started, []string{"miruvor-backup"}) {
		t.Errorf("adding the backup did %+v", added)
	}
	installWith(s3Backup("second"))
	if env := m.text("/etc/miruvor/backup.env"); !strings.Contains(env, "'second'") || !slices.Equal(m.restarted, []string{"miruvor-backup"}) {
		t.Errorf("restarted %v with\n%s", m.restarted, env)
	}
}

func TestTheSameCommandCompletesAnInterruptedInstallation(t *testing.T) {
	b := bundleOf(newCluster(t, threeHosts, bundle.Options{Backup: &bundle.Backup{Location: "/mnt/backup"}}), "10.0.0.1")
	m := newMachine(t, "10.0.0.1")
	obstacle := m.Root + "/etc/miruvor/backup.env"
	check(os.Mkdir(obstacle, 0o755))
	_, err := m.install(b)
	expectError(t, err, "run the command again")

	check(os.Remove(obstacle))
	m.startErr = errors.New("no bus")
	_, err = m.install(b)
	expectError(t, err, "no bus")

	m.startErr = nil
	if done := must(m.install(b)); len(done.Started) != 4 || !strings.Contains(m.text(config), "10.0.0.1:7610") {
		t.Errorf("the last run did %+v", done)
	}
}

func TestABackupDirectoryBesideTheDataIsReported(t *testing.T) {
	dir := newCluster(t, threeHosts, bundle.Options{Backup: &bundle.Backup{Location: "/mnt/backup"}})
	for host, want := range map[string]bool{"10.0.0.1": true, "10.0.0.2": false} {
		if done := must(newMachine(t, host).install(bundleOf(dir, host))); done.BackupIsLocal != want {
			t.Errorf("%s: %+v", host, done)
		}
	}
}

func TestABundleRestoresAMachineAfterAPurge(t *testing.T) {
	b := bundleOf(newCluster(t, threeHosts, bundle.Options{}), "10.0.0.1")
	m := newMachine(t, "10.0.0.1")
	must(m.install(b))
	want := m.text(config)
	m.put("/var/lib/miruvor/kvnode/db/CURRENT", "data")
	clear(m.running)
	m.installPackage()

	if done := must(m.install(b)); m.text(config) != want || len(done.Started) != 3 {
		t.Errorf("did %+v, and left\n%s", done, m.text(config))
	}
}

func TestAnExistingProfileIsKept(t *testing.T) {
	m := newMachine(t, "10.0.0.1")
	m.put(m.DefaultProfile, "mine")
	if done := must(m.install(bundleOf(newCluster(t, threeHosts, bundle.Options{}), "10.0.0.1"))); done.DefaultProfile || m.text(m.DefaultProfile) != "mine" {
		t.Errorf("did %+v", done)
	}
}
