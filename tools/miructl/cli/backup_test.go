package cli_test

import (
	"context"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/cli"
)

type oneKey struct{ backup.Source }

func (oneKey) Scan(context.Context, client.Range) iter.Seq2[client.Record, error] {
	return func(yield func(client.Record, error) bool) {
		yield(client.Record{Key: []byte("k"), Value: []byte("value")}, nil)
	}
}

// backUp makes a backup of one key.
func backUp(t *testing.T) (dir string) {
	dir = filepath.Join(t.TempDir(), "b")
	if _, err := backup.Create(t.Context(), oneKey{}, backup.Directory(dir), backup.Options{Cluster: "abc"}, new(bulk.Progress)); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestBackupsAreListedWithTheirErrors(t *testing.T) {
	dir := backUp(t)
	got := run("backup", "ls", dir, "--verify")
	if got.code != 7 || !strings.Contains(got.err, "not of one moment") || !strings.Contains(got.out, "verified") || !strings.Contains(got.out, "abc") {
		t.Errorf("a backup: %+v", got)
	}
	part := filepath.Join(dir, "part-000001")
	data, _ := os.ReadFile(part)
	data[20]++
	if err := os.WriteFile(part, data, 0o600); err != nil {
		t.Fatal(err)
	}
	if got := run("backup", "ls", dir); got.code != 0 || !strings.Contains(got.out, "complete") {
		t.Errorf("without --verify: %+v", got)
	}
	if got := run("backup", "ls", dir, "--verify", "-o", "json"); got.code != 6 || !strings.Contains(got.out, `"state": "damaged"`) {
		t.Errorf("a changed byte: %+v", got)
	}
	os.Truncate(part, 20)
	if got := run("backup", "ls", dir); got.code != 6 || !strings.Contains(got.out, "damaged") || !strings.Contains(got.err, "has 20 bytes") {
		t.Errorf("cut off: %+v", got)
	}
	if got := run("backup", "ls", dir, "-o", "json"); strings.Contains(got.out, `"kind"`) || strings.Contains(got.out, `"holds"`) {
		t.Errorf("the attachments were not read, but are described: %+v", got)
	}
	os.Remove(part)
	for _, verb := range []string{"ls", "restore"} {
		if got := run("backup", verb, dir); got.code != 6 || !strings.Contains(got.err, "missing") {
			t.Errorf("%s without the file: %+v", verb, got)
		}
	}
	if got := run("backup", "ls", t.TempDir()); got.code != 6 || !strings.Contains(got.out, "unreadable") || !strings.Contains(got.err, "manifest.json") {
		t.Errorf("an empty directory: %+v", got)
	}
}

func TestBackupArgumentsAreCheckedBeforeConnecting(t *testing.T) {
	for _, c := range []struct {
		args string
		code int
		says string
	}{
		{"backup create x --rate fast", 2, "give a size"},
		{"backup create x --rate 0", 2, "such as 20MiB"},
		{"backup restore x --existing maybe", 2, "choose skip, overwrite or fail"},
		{"backup create x --rate 1,5MiB", 2, "without a comma"},
		{"backup create x --cut yes", 2, "auto, require or off"},
		{"backup create -", 2, "pipe"},
		{"backup restore -", 2, "pipe"},
		{"backup ls x -", 2, "pipe"},
		{"backup restore x", 6, "no backup in x"},
		{"backup restore x --no-keys", 2, "add --settings or --users"},
		{"backup create gs://bucket/b", 2, "cannot be at gs://"},
		{"backup create s3://", 2, "s3://BUCKET/PREFIX"},
		{"backup ls", 2, "at least 1 arg"},
	} {
		if got := run(strings.Fields(c.args)...); got.code != c.code || !strings.Contains(got.err, c.says) {
			t.Errorf("%s: %+v, want %d and %q", c.args, got, c.code, c.says)
		}
	}
}

// The endpoint is unreachable, so a confirmed command fails there.
func TestOverwritingKeysIsConfirmedByTyping(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		dir := backUp(t)
		const refused, let = 2, 5
		for _, c := range []struct {
			options, typed string
			code           int
		}{
			{"--merge --existing overwrite", "", refused},
			{"--merge --existing overwrite", "yes\n", refused},
			{"--merge --existing overwrite", "overwrite existing keys\n", let},
			{"--merge --existing overwrite --yes", "", let},
			{"--merge --existing overwrite --dry-run", "", let},
			{"--merge", "", let},
			{"--existing overwrite", "", let}, // the cluster must be empty
		} {
			args := append(strings.Fields("backup restore --endpoints 127.0.0.1:1 --timeout 100ms --allow-incomplete "+c.options), dir)
			var out, errOut strings.Builder
			if got := cli.RunOver(t.Context(), nettest.Dial, args, strings.NewReader(c.typed), &out, &errOut); got != c.code {
				t.Errorf("%s, typed %q: exit code %d, not %d: %s", c.options, c.typed, got, c.code, errOut.String())
			}
		}
	})
}

func TestAnEmptyLocationIsRefused(t *testing.T) {
	if got := run("backup", "ls", ""); got.code != 2 || !strings.Contains(got.err, "the location is empty") {
		t.Errorf("%+v", got)
	}
}
