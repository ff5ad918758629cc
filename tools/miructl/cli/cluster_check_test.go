package cli_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestClusterCheckTellsByItsExitCode(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const allButBackup = "health,durability,zones,drivers,routers,TLS,certificates,users,clocks,memory,settings"
		for _, c := range []struct {
			phase, args string
			code        int
			want        string
		}{
			{"running", "--wait 0", 6, "UNKNOWN   users"},
			{"running", "--wait 0 -o json", 6, `"verdict": "failed"`},
			{"running", "--wait 1h --accept " + allButBackup, 6, "does not pass: backup."},
			{"running", "--wait 1h --accept backup --accept " + allButBackup, 0, "accepted  backup"},
			{"forming", "--wait 1ms", 6, "not running yet: forming"},
			{"running", "--accept zone", 2, "choose among health,"},
			{"running", "--wait=-1s", 2, "positive duration"},
		} {
			pd := twoShards()
			pd.status.Phase = c.phase
			got := pd.start(t).run(strings.Fields("cluster check " + c.args)...)
			if got.code != c.code || !strings.Contains(got.out+got.err, c.want) {
				t.Errorf("%s: exit code %d and %q, want %d and %q", c.args, got.code, got.out+got.err, c.code, c.want)
			}
		}
	})
}
