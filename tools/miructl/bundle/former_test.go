package bundle_test

import (
	"encoding/json"
	"maps"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

// formerWith returns a cluster's directory whose cluster.json is the given text, with the recipient of its backup for
// the word RECIPIENT.
func formerWith(t *testing.T, text string) bundle.Dir {
	dir := newCluster(t, threeHosts, bundle.Options{Backup: &bundle.Backup{Location: "/mnt/old"}})
	text = strings.ReplaceAll(text, "RECIPIENT", must(dir.Backup()).Recipient)
	check(os.WriteFile(pathIn(dir, "cluster.json"), []byte(text), 0o600))
	return dir
}

func initFrom(dir, former bundle.Dir, hosts string) (bundle.Result, error) {
	return dir.Init(strings.Fields(hosts), bundle.Options{From: must(bundle.ReadFormer(former)), Backup: &bundle.Backup{Location: "/mnt/new"}})
}

// unsetFields names the fields that are zero, also in the first element of each slice.
func unsetFields(path string, v reflect.Value) (unset []string) {
	switch {
	case v.IsZero():
		return []string{path}
	case v.Kind() == reflect.Pointer:
		return unsetFields(path, v.Elem())
	case v.Kind() == reflect.Slice:
		return unsetFields(path, v.Index(0))
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			unset = append(unset, unsetFields(path+"."+field.Name, value)...)
		}
	}
	return unset
}

// A new field of cluster.json fails this test until the file below sets it. It must then reach the new cluster, unless
// the test names it as a part of the former cluster's identity.
func TestANewClusterGetsAllOfTheFormerPlanButItsIdentity(t *testing.T) {
	const departure = `[{"kind": "replace", "host": "10.0.0.9", "to": "10.0.0.1", "zone": "a"}]`
	former := formerWith(t, `{"format": 3, "plan": {"id": "former", "named_zones": true, "cert_hosts": ["kv.example.com"],
		"creation": {"durability": "disk", "raft_log": "disk", "reads_lease": true},
		"master_port": true, "router_zones": true, "etcd": "k8s", "departures": `+departure+`, "machines": [
			{"host": "10.0.0.1", "zone": "a", "mode": "combined", "driver": "pd-3", "added": true, "backup": "main", "adopted": "f00d"},
			{"host": "10.0.0.2", "zone": "b"}, {"host": "10.0.0.3", "zone": "b", "driver": "pd-1", "backup": "spare"},
			{"host": "10.0.0.4", "zone": "c", "driver": "pd-2"}]},
		"backup": {"location": "s3://bucket/old", "recipient": "RECIPIENT",
			"s3": {"endpoint": "https://s3.test", "region": "r", "addressing": "path", "ca": "PEM", "access_key_id": "id", "secret_access_key": "secret"}},
		"unfinished": `+departure+`, "rotation": {"stage": "drop-old", "former": "PEM"}, "revisions": ["old"], "digest": "old"}`)
	check(former.UpdateHandover(func(h *bundle.Handover) { h.BackupFlags, h.ExistingBackup = []string{"--every=5s"}, "/mnt/old" }))
	want, untouched := must(former.State()), contents(string(former))
	if unset := unsetFields("State", reflect.ValueOf(want)); len(unset) > 0 {
		t.Fatalf("set %v in this test's cluster.json, and decide whether a new cluster gets that", unset)
	}

	dir, from := newDir(t), must(bundle.ReadFormer(former))
	o := bundle.Options{From: from, Backup: &bundle.Backup{Location: "s3://bucket/new", S3: from.S3()}}
	got := must(dir.Init(nil, o)).State
	if got.Plan.ID == want.Plan.ID || got.Revisions.Includes(want.Revisions) {
		t.Errorf("the new cluster has the identity of the former one: %+v", got)
	}
	want.Format, want.Plan.ID, want.Revisions, want.Digest = got.Format, got.Plan.ID, got.Revisions, got.Digest
	want.Plan.Departures, want.Unfinished, want.Backup.Location = nil, nil, "s3://bucket/new"
	want.Plan.Machines[0].Added, want.Plan.Machines[0].Adopted = false, ""
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the new cluster has\n%s\nwant\n%s", must(json.Marshal(got)), must(json.Marshal(want)))
	}
	if h := bundleOf(dir, "10.0.0.1").Handover; len(h.BackupFlags) != 1 || h.ExistingBackup != "" {
		t.Errorf("the handover is %+v", h)
	}

	files := contents(string(dir))
	for name, shared := range map[string]bool{"/ca.pem": true, "/ca.key": true, "/admin-password": true, "/backup.key": true, "/node-10.0.0.1.key": false} {
		if files[name] == "" || (files[name] == untouched[name]) != shared {
			t.Errorf("%s: want it to be the former file: %t", name, shared)
		}
	}
	must(dir.Init(nil, o))
	if !maps.Equal(files, contents(string(dir))) || !maps.Equal(untouched, contents(string(former))) {
		t.Error("the repeated command has changed a directory")
	}
}

// Each text has the fields that its format had.
func TestAPlanOfEveryFormatServesForANewCluster(t *testing.T) {
	const common = `"id": "former", "named_zones": false, "cert_hosts": ["lb"], "creation": {"raft_log": "disk", "reads_lease": true}, "machines": [
		{"host": "a", "zone": "z1", "driver": "pd-1"}, {"host": "b", "zone": "z2", "driver": "pd-2"}, {"host": "c", "zone": "z3", "driver": "pd-3"}]`
	const backup = `"backup": {"location": "/mnt/old", "recipient": "RECIPIENT"}`
	formats := []string{
		`{"format": 1, "plan": {` + common + `}, ` + backup + `}`,
		`{"format": 2, "plan": {` + common + `, "master_port": true, "router_zones": true}, ` + backup + `, "revisions": ["r"], "digest": "d"}`,
		`{"format": 3, "plan": {` + common + `, "master_port": true, "router_zones": true, "etcd": "etcd"}, ` + backup + `, "revisions": ["r"], "digest": "d"}`,
	}
	for i, text := range formats {
		dir := newDir(t)
		must(initFrom(dir, formerWith(t, text), ""))
		b := bundleOf(dir, "a")
		if p := b.Plan; b.Backup == nil || p.Creation.RaftLog != "disk" || len(p.CertHosts) != 1 || p.MasterPort != (i > 0) || (p.Etcd != "") != (i > 1) {
			t.Errorf("format %d gives %+v", i+1, p)
		}
		if b.Format > len(formats) {
			t.Fatalf("add a plan of format %d", b.Format)
		}
	}
}

func TestOtherHostsKeepTheZonesAndModesThatAreKnown(t *testing.T) {
	former := newCluster(t, "a=east b=west c=north", bundle.Options{})
	must(former.Switch(bundle.Combined, "b"))
	_, err := initFrom(newDir(t), former, "a b d")
	expectError(t, err, "write d=ZONE")
	machines := must(initFrom(newDir(t), former, "b c=south d=east")).Plan.Machines
	if b, c := machines[0], machines[1]; b.Zone != "west" || b.Mode != bundle.Combined || c.Zone != "south" || c.Mode == bundle.Combined {
		t.Errorf("the machines are %+v", machines)
	}
}

func TestSecretsThatAreKeptElsewhereAreNotReplacedSilently(t *testing.T) {
	former := newCluster(t, threeHosts, bundle.Options{Backup: &bundle.Backup{Location: "/mnt/old"}})
	check(os.Remove(former.BackupKey()))
	if got := must(initFrom(newDir(t), former, "")).Backup.Recipient; got != must(former.Backup()).Recipient {
		t.Errorf("the backup is encrypted for another key, %s", got)
	}
	check(os.Remove(pathIn(former, "ca.key")))
	_, err := initFrom(newDir(t), former, "")
	expectError(t, err, "the former CA is incomplete")
}
