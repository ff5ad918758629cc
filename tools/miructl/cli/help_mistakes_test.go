package cli_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestAWrongCommandLineShowsWhatToType(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := twoShards().start(t)
		expect(t, f.run("health"), said{code: 2, err: `miructl: unknown command "health" for "miructl"
Did you mean this?
  miructl cluster health   Check the cluster's health and list required actions
` + "`miructl --help` lists the commands.\n"})
		expect(t, f.run("kv", "scan", "fruit/"), said{code: 2, err: "miructl: unexpected argument \"fruit/\": `miructl kv scan` takes only flags" + `
Usage:
  miructl kv scan [flags]
Examples:
  miructl kv scan --prefix fruit/
  miructl kv scan --namespace demo --keys-only --limit 20
`})
		if got := f.run("help", "health"); got.code != 0 || !strings.Contains(got.err, "miructl cluster health") {
			t.Errorf("help health: %+v", got)
		}
		if got := f.run("help", "kv", "put"); got.code != 0 || got.err != "" {
			t.Errorf("help kv put: %+v", got)
		}
	})
}

func TestASynonymDoesWhatItsCommandDoes(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := twoShards().start(t)
		for synonym, command := range map[string]string{"store list": "store ls", "shard show 1": "shard get 1"} {
			expect(t, f.run(strings.Fields(synonym)...), said{out: f.run(strings.Fields(command)...).out})
		}
		expect(t, f.run("version"), said{out: run("--version").out})
		if got := f.run("kv", "set", "k", "-5"); got.code != 2 || !strings.HasSuffix(got.err, " -- k -5\n") {
			t.Errorf("an argument with a dash: %+v", got)
		}
	})
}
