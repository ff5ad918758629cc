package rollout_test

import (
	"os"
	"testing"

	"github.com/miruvor/miruvor/tools/miructl/bundle"
	"github.com/miruvor/miruvor/tools/miructl/rollout"
)

func TestMiructlRunsAlthoughThePathOfSudoLacksIt(t *testing.T) {
	bin := t.TempDir()
	for name, script := range map[string]string{
		"ssh":     `for command; do :; done; exec /bin/sh -c "$command"`,
		"id":      "echo 1000",
		"sudo":    `shift; PATH=/nowhere; exec "$@"`,
		"miructl": `for last; do :; done; echo "{\"cluster\": \"$last\"}"`,
	} {
		check(os.WriteFile(bin+"/"+name, []byte("#!/bin/sh\n"+script), 0o700))
	}
	t.Setenv("PATH", bin)

	d, err := rollout.Shell{}.Describe(t.Context(), "192.0.2.1", bundle.Query{BackupDir: "/mnt/r&d"})
	if want := "--backup=/mnt/r&d"; d.Cluster != want {
		t.Errorf("miructl got the last argument %q (%v), want %q", d.Cluster, err, want)
	}
}
