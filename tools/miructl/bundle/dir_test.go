package bundle_test

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

const threeHosts = "10.0.0.1 10.0.0.2 10.0.0.3"

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func newDir(t *testing.T) bundle.Dir { return bundle.Dir(filepath.Join(t.TempDir(), "cluster")) }

func newCluster(t *testing.T, hosts string, o bundle.Options) bundle.Dir {
	dir := newDir(t)
	must(dir.Init(strings.Fields(hosts), o))
	return dir
}

func pathIn(dir bundle.Dir, name string) string { return filepath.Join(string(dir), name) }

func bundleOf(dir bundle.Dir, host string) *bundle.Bundle {
	return must(bundle.Read(bytes.NewReader(must(os.ReadFile(pathIn(dir, host+".bundle"))))))
}

// contents maps the regular files below a directory to their text.
func contents(dir string) map[string]string {
	files := map[string]string{}
	check(filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			files[strings.TrimPrefix(path, dir)] = string(must(os.ReadFile(path)))
		}
		return err
	}))
	return files
}

func expectError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got the error %v, want one with %q", err, want)
	}
}

func s3Backup(secret string) *bundle.Backup {
	server := &bundle.S3{Endpoint: "https://s3.test", Addressing: "virtual", AccessKeyID: "id", SecretAccessKey: secret}
	return &bundle.Backup{Location: "s3://backups/prod", S3: server}
}

func TestBadArgumentsAreRefusedBeforeAnythingIsWritten(t *testing.T) {
	refuse := func(hosts string, o bundle.Options, want string) {
		t.Helper()
		dir := newDir(t)
		_, err := dir.Init(strings.Fields(hosts), o)
		expectError(t, err, want)
		if _, statErr := os.Stat(string(dir)); statErr == nil || !errors.As(err, new(bundle.InputError)) {
			t.Errorf("%s: wrote the directory, or %v is no InputError", hosts, err)
		}
	}
	for hosts, want := range map[string]string{
		"a b":                      "at least three",
		"a b A.":                   "named twice",
		"a fd00::1 [FD00:0::1]":    "named twice",
		"a b 10.0.0.3:7400":        "without a user or a port",
		"a b root@c":               "without a user or a port",
		"a b 10.0.0.256":           "is no host",
		"a b ../c":                 "is no host",
		"a b c,d":                  "is no host",
		"a b 0.0.0.0":              "cannot connect",
		"a b 127.0.0.1":            "cannot connect",
		"a b localhost":            "cannot connect",
		"a b fe80::1%eth0":         "cannot connect",
		"a=x b=y c":                "write c=ZONE",
		"a b c=z":                  "or of none",
		"a=x b=y c=":               `zone ""`,
		`a=x b=y c=z",rack:"other`: "letters, digits",
	} {
		refuse(hosts, bundle.Options{}, want)
	}
	for location, want := range map[string]string{
		"": "absolute path", "backups": "absolute path", "gs://b/p": "absolute path", "/mnt/a b": "without spaces",
		"/root/b": "below /root", "/var/lib/miruvor/b": "below /var/lib/miruvor",
	} {
		refuse(threeHosts, bundle.Options{Backup: &bundle.Backup{Location: location}}, want)
	}
	refuse(threeHosts, bundle.Options{Backup: s3Backup("secret\r")}, "control character")
	refuse(threeHosts, bundle.Options{CertHosts: []string{"lb:7400"}}, "without a port")
	refuse(threeHosts, bundle.Options{Creation: bundle.Creation{RaftLog: "ssd"}}, "memory or disk")
}

func TestPlacementDriversAreSpreadOverTheZones(t *testing.T) {
	for hosts, want := range map[string]struct {
		drivers  string
		survives bool
	}{
		"a b c d":             {"a b c", true},
		"a=x b=x c=y d=y e=z": {"a c e", true},
		"a=x b=x c=x d=y":     {"a b d", false},
	} {
		plan := must(newDir(t).Init(strings.Fields(hosts), bundle.Options{})).Plan
		var drivers []string
		for _, m := range plan.Machines {
			if m.Driver != "" {
				drivers = append(drivers, m.Host)
			}
		}
		if strings.Join(drivers, " ") != want.drivers || plan.SurvivesZone() != want.survives {
			t.Errorf("%s: drivers on %v, survives a zone: %v; want %v", hosts, drivers, plan.SurvivesZone(), want)
		}
	}
}

func TestRepeatedCommandsChangeNothing(t *testing.T) {
	o := bundle.Options{Backup: s3Backup("secret"), CertHosts: []string{"lb.test"}, Creation: bundle.Creation{ReadsLease: true}}
	dir := newCluster(t, threeHosts, o)
	first := contents(string(dir))
	must(dir.Init(strings.Fields(threeHosts), o))
	must(dir.Init(strings.Fields(threeHosts), bundle.Options{}))
	_, err := dir.Init([]string{"10.0.0.1", "10.0.0.2", "10.0.0.4"}, o)
	expectError(t, err, "belongs to the cluster of "+threeHosts)
	_, err = dir.Init(strings.Fields(threeHosts), bundle.Options{Creation: bundle.Creation{RaftLog: "disk"}})
	expectError(t, err, "another --durability, --raft-log")
	if !maps.Equal(first, contents(string(dir))) {
		t.Error("a further init changed the directory")
	}

	must(dir.Add([]string{"10.0.0.4"}))
	added := contents(string(dir))
	must(dir.Add([]string{"10.0.0.4"}))
	if !maps.Equal(added, contents(string(dir))) {
		t.Error("adding the machine again changed the directory")
	}
}

func TestInitCompletesWhatWasInterrupted(t *testing.T) {
	o := bundle.Options{Backup: s3Backup("secret")}
	dir := newCluster(t, threeHosts, o)
	before := contents(string(dir))
	for _, name := range []string{"cluster.json", "10.0.0.1.bundle", "10.0.0.2.bundle", "10.0.0.3.bundle", "node-10.0.0.3.pem"} {
		check(os.Remove(pathIn(dir, name)))
	}
	check(os.WriteFile(pathIn(dir, "node-10.0.0.2.key"), []byte(before["/node-10.0.0.1.key"]), 0o600))

	must(dir.Init(strings.Fields(threeHosts), o))
	after := contents(string(dir))
	for _, name := range []string{"/ca.pem", "/ca.key", "/admin-password", "/backup.key"} {
		if after[name] != before[name] {
			t.Errorf("%s was replaced", name)
		}
	}
	for host := range strings.FieldsSeq(threeHosts) {
		if b := bundleOf(dir, host); b.Backup != nil && !strings.Contains(before["/backup.key"], b.Backup.Recipient+"\n") {
			t.Errorf("%s encrypts for another key", host)
		}
	}
}

func TestBundlesWithoutTheirPlanAreNotReplaced(t *testing.T) {
	dir := newCluster(t, threeHosts, bundle.Options{})
	check(os.Remove(pathIn(dir, "cluster.json")))
	before := contents(string(dir))
	_, err := dir.Init(strings.Fields(threeHosts), bundle.Options{})
	expectError(t, err, "has bundles, but no cluster.json")
	if !maps.Equal(before, contents(string(dir))) {
		t.Error("the directory was changed")
	}
}

func TestAnEditedPlanWorksOrIsRefused(t *testing.T) {
	dir := newCluster(t, threeHosts, bundle.Options{Backup: s3Backup("secret")})
	path, id := pathIn(dir, "cluster.json"), bundleOf(dir, "10.0.0.1").Plan.ID
	text := string(must(os.ReadFile(path)))
	renewWith := func(edited string) error {
		check(os.WriteFile(path, []byte(edited), 0o600))
		_, err := dir.Renew(authority.Days(30))
		return err
	}
	check(renewWith("\ufeff" + strings.ReplaceAll(text, "\n", "\r\n")))
	for want, edited := range map[string]string{
		"UTF-8":            "\xff\xfe{\x00",
		"text follows":     text + text,
		"has no id":        strings.Replace(text, id, "", 1),
		"not a public key": strings.Replace(text, `"age1`, `"`, 1),
	} {
		expectError(t, renewWith(edited), want)
	}
}

func TestAnAuthorityWithoutItsKeyIsNotReplaced(t *testing.T) {
	dir := newDir(t)
	check(authority.Dir(dir).Init(authority.Days(1)))
	check(os.Remove(authority.Dir(dir).Key()))
	before := contents(string(dir))
	_, err := dir.Init(strings.Fields(threeHosts), bundle.Options{})
	expectError(t, err, "only one of ca.pem and ca.key")
	if !maps.Equal(before, contents(string(dir))) {
		t.Error("the directory was changed")
	}
}

func TestBundlesHoldOnlyTheSecretsOfTheirMachines(t *testing.T) {
	dir := newCluster(t, threeHosts, bundle.Options{Backup: s3Backup("secret")})
	for name := range contents(string(dir)) {
		if mode := must(os.Stat(pathIn(dir, name))).Mode(); mode&0o077 != 0 && filepath.Ext(name) != ".pem" {
			t.Errorf("%s has the mode %v", name, mode)
		}
	}
	first, spare, third := bundleOf(dir, "10.0.0.1"), bundleOf(dir, "10.0.0.2"), bundleOf(dir, "10.0.0.3")
	if first.Backup == nil || spare.Backup == nil || third.Backup != nil || third.BackupClient.Key != "" || first.Node.Key == spare.Node.Key {
		t.Error("want the backup on two machines, and a key for each")
	}
}

func TestAnAddedMachineHasAStoreAndARouter(t *testing.T) {
	dir := newCluster(t, "a=x b=y c=z", bundle.Options{})
	_, err := dir.Add([]string{"d"})
	expectError(t, err, "write d=ZONE")
	_, err = dir.Add([]string{"a=y"})
	expectError(t, err, "already, in zone x")
	_, err = newDir(t).Add([]string{"d=x"})
	expectError(t, err, "--dir")

	added := must(dir.Add([]string{"fd00::4=x"})).Bundles
	if len(added) != 1 || filepath.Base(added[0].File) != "fd00__4.bundle" || !slices.Equal(added[0].Services, []string{"miruvor-kvnode", "miruvor-router"}) {
		t.Errorf("wrote %+v", added)
	}
	if renewed := must(dir.Renew(authority.Days(30))).Bundles; len(renewed) != 4 {
		t.Errorf("renewed %d bundles, want 4", len(renewed))
	}
}

func TestABundleOfEveryFormatUpToTheNewestIsRead(t *testing.T) {
	b := bundleOf(newCluster(t, threeHosts, bundle.Options{}), "10.0.0.1")
	newest := b.Format
	for b.Format = 1; b.Format <= newest+1; b.Format++ {
		var file bytes.Buffer
		zipped := gzip.NewWriter(&file)
		check(json.NewEncoder(zipped).Encode(b))
		check(zipped.Close())
		if _, err := bundle.Read(&file); (err == nil) != (b.Format <= newest) {
			t.Errorf("format %d: %v", b.Format, err)
		}
	}
}

func TestADamagedBundleIsRefused(t *testing.T) {
	file := must(os.ReadFile(pathIn(newCluster(t, threeHosts, bundle.Options{}), "10.0.0.1.bundle")))
	for _, size := range []int{0, 5, len(file) / 2, len(file) - 1} {
		_, err := bundle.Read(bytes.NewReader(file[:size]))
		expectError(t, err, "copy it again")
	}
	file[len(file)-8] ^= 1 // the checksum; a bit of the compressed text may change nothing
	_, err := bundle.Read(bytes.NewReader(file))
	expectError(t, err, "copy it again")
	_, err = bundle.Read(strings.NewReader("-----BEGIN CERTIFICATE-----"))
	expectError(t, err, "no bundle")
}
