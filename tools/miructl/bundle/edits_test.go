package bundle_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

const (
	backupEnv = "/etc/miruvor/backup.env"
	profile   = "/etc/miruvor/profile.yaml"
)

func installed(t *testing.T, dir bundle.Dir, host string) *machine {
	m := newMachine(t, host)
	must(m.install(bundleOf(dir, host)))
	return m
}

func (m *machine) edit(path string, pairs ...string) {
	m.put(path, strings.NewReplacer(pairs...).Replace(m.text(path)))
}

// expect takes parts that a file must have, and with a leading ! those that it must lack.
func (m *machine) expect(t *testing.T, path string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if text, lacks := strings.CutPrefix(part, "!"); strings.Contains(m.text(path), text) == lacks {
			t.Errorf("want %q in %s:\n%s", part, path, m.text(path))
		}
	}
}

// asOfRelease05 reduces the machine's record to the fields that release 0.5 wrote.
func (m *machine) asOfRelease05() {
	var record map[string]any
	check(json.Unmarshal([]byte(m.text("/etc/miruvor/bundle.json")), &record))
	maps.DeleteFunc(record, func(key string, _ any) bool {
		return !slices.Contains([]string{"cluster", "host", "delivered", "started"}, key)
	})
	m.put("/etc/miruvor/bundle.json", string(must(json.Marshal(record))))
}

func depart(dir bundle.Dir, kind bundle.DepartureKind, args ...string) {
	must(dir.Depart(must(bundle.ParseDeparture(kind, args...))))
}

func TestOnlyANewClusterGetsTheMasterPort(t *testing.T) {
	const file = "/etc/miruvor/miruvor.yaml"
	dir := newCluster(t, threeHosts, bundle.Options{})
	installed(t, dir, "10.0.0.1").expect(t, file, "sentinel-master-addr", ":7406")

	older, m := bundleOf(dir, "10.0.0.1"), newMachine(t, "10.0.0.1")
	older.Plan.MasterPort = false
	must(m.install(older))
	m.expect(t, file, "!sentinel-master-addr")
}

func TestNewKeysForS3KeepTheEditsOfTheBackup(t *testing.T) {
	dir := newCluster(t, threeHosts, bundle.Options{Backup: s3Backup("first")})
	m, discarded := installed(t, dir, "10.0.0.1"), must(dir.Backup()).Recipient
	withSecret := func(secret string) *bundle.Bundle {
		must(dir.Init(strings.Fields(threeHosts), bundle.Options{Backup: s3Backup(secret)}))
		return bundleOf(dir, "10.0.0.1")
	}
	m.edit(backupEnv, "="+discarded, " age1mine \\\n --keep 720h", "AWS_ACCESS", "# mine\r\nHTTPS_PROXY=proxy\r\nAWS_ACCESS")

	done := must(m.install(withSecret("second")))
	m.expect(t, backupEnv, "'second'", "--recipient=age1mine", "--keep 720h", "# mine\nHTTPS_PROXY=proxy\n", "!"+discarded)
	if !slices.Equal(done.Edited, []string{backupEnv}) {
		t.Errorf("reported the edits of %v", done.Edited)
	}

	m.edit(backupEnv, "second", "by hand")
	m.expectRefusal(t, withSecret("third"), "backup.env was edited, and the bundle has another AWS_SECRET_ACCESS_KEY")
	m.asOfRelease05()
	m.expectRefusal(t, withSecret("by hand"), `--recipient is ["age1mine"] there`)
}

func TestAReplacedBackupKeyIsNoticedAndARotationKeepsIt(t *testing.T) {
	dir := newCluster(t, threeHosts, bundle.Options{Backup: s3Backup("secret")})
	m, former, mine := installed(t, dir, "10.0.0.1"), must(dir.Backup()).Recipient, must(age.GenerateX25519Identity())
	check(os.WriteFile(dir.BackupKey(), []byte("\ufeff"+mine.String()+" \r\n"), 0o600))
	_, err := dir.Init(strings.Fields(threeHosts), bundle.Options{Backup: s3Backup("second")})
	expectError(t, err, "backup.key cannot open the backup")

	m.asOfRelease05()
	m.edit(backupEnv, "--users", "--users --keep=720h")
	must(dir.RotateBackupKey(func(bool) error { return nil }))
	must(m.install(bundleOf(dir, "10.0.0.1")))
	keys := must(age.ParseIdentities(bytes.NewReader(must(os.ReadFile(dir.BackupKey())))))
	m.expect(t, backupEnv, keys[0].(*age.X25519Identity).Recipient().String(), "--keep=720h", "!"+former)
	if len(keys) != 2 || fmt.Sprint(keys[1]) != mine.String() || !slices.Equal(m.restarted, []string{"miruvor-backup"}) {
		t.Errorf("%d keys remain, and %v restarted", len(keys), m.restarted)
	}
}

func TestNoBundleGetsABackupKeyThatWasNotDistributed(t *testing.T) {
	dir := newCluster(t, threeHosts, bundle.Options{Backup: s3Backup("secret")})
	former := must(dir.Backup()).Recipient
	_, err := dir.RotateBackupKey(func(bool) error {
		return fmt.Errorf("canceled with %d keys", bytes.Count(must(os.ReadFile(dir.BackupKey())), []byte("AGE-SECRET-KEY")))
	})
	expectError(t, err, "canceled with 2 keys")
	check(os.Remove(dir.BackupKey()))
	_, err = dir.RotateBackupKey(func(hasFormerKey bool) error { return fmt.Errorf("former key: %t", hasFormerKey) })
	expectError(t, err, "former key: false")
	must(dir.Bundles())
	installed(t, dir, "10.0.0.1").expect(t, backupEnv, former)
}

func TestAnEditedPasswordIsNotReplacedByAnother(t *testing.T) {
	dir := newCluster(t, threeHosts, bundle.Options{})
	m := installed(t, dir, "10.0.0.1")
	m.put(password, "mine")
	check(os.WriteFile(pathIn(dir, "admin-password"), []byte("another"), 0o600))
	must(dir.Bundles())
	m.expectRefusal(t, bundleOf(dir, "10.0.0.1"), "admin-password was edited")
}

func TestEditedFilesFollowAMove(t *testing.T) {
	dir := newCluster(t, threeHosts, bundle.Options{})
	other, moved := installed(t, dir, "10.0.0.1"), installed(t, dir, "10.0.0.2")
	for _, m := range []*machine{other, moved} {
		m.asOfRelease05()
		m.edit(config, "router:\n", "router:\n  default-timeout: 9s # slow disks\n", "pd: [", "pd: [lb.test:7510, ")
		m.edit(profile, "tls_ca", "user: ann\ntls_ca")
	}
	moved.edit(config, "kvnode:\n", "kvnode:\n  metrics-addr: 10.0.0.2:9000\n")
	moved.put("/var/lib/miruvor/kvnode/db/CURRENT", "data")
	depart(dir, bundle.Move, "10.0.0.2", "kv2.test")
	b := bundleOf(dir, "kv2.test")

	moved.expectRefusal(t, b, "this machine is 10.0.0.2")
	moved.Has = func(context.Context, string) error { return nil }
	moved.put("/etc/miruvor/router.env", "MIRUVOR_ROUTER_PD=10.0.0.2:7510\n")
	moved.expectRefusal(t, b, "MIRUVOR_ROUTER_PD in /etc/miruvor/router.env")
	moved.put("/etc/miruvor/router.env", "")
	must(moved.Install(t.Context(), b, bundle.InstallOptions{NoStart: true}))
	must(moved.install(b))
	must(moved.install(b))
	must(other.install(bundleOf(dir, "10.0.0.1")))

	for _, m := range []*machine{other, moved} {
		m.expect(t, config, "9s # slow disks", `"kv2.test:7510", "10.0.0.3:7510", 'lb.test:7510'`, "pd-2=kv2.test:7512", "!10.0.0.2")
		m.expect(t, profile, "user: ann", "kv2.test:7400", "!10.0.0.2")
	}
	moved.expect(t, config, `metrics-addr: "0.0.0.0:9000"`, `advertise-addr: "kv2.test:7610"`)
	if len(moved.restarted) != 3 || len(other.restarted) != 0 {
		t.Errorf("restarted %v on the machine that moved, and %v on another", moved.restarted, other.restarted)
	}
}

func TestNeitherAnOldBundleNorAStaleDirectoryUndoesAChange(t *testing.T) {
	dir, stale := newCluster(t, threeHosts, bundle.Options{Backup: s3Backup("secret")}), newDir(t)
	check(os.CopyFS(string(stale), os.DirFS(string(dir))))
	must(dir.RotateBackupKey(func(bool) error { return nil }))
	m := installed(t, dir, "10.0.0.1")

	m.expectRefusal(t, bundleOf(stale, "10.0.0.1"), "outdated")
	must(stale.Add([]string{"10.0.0.4"}))
	must(stale.Add([]string{"10.0.0.5"}))
	m.expectRefusal(t, bundleOf(stale, "10.0.0.1"), "outdated")
}
