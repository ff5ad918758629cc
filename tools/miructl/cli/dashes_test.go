package cli_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestAnArgumentParsedAsAFlagFailsWithAHint(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := twoShards().start(t)
		for _, command := range [][2]string{
			{"kv put", "k @"},
			{"kv put --if-absent -o json", "@ v"},
			{"kv cas", "k @ new"},
			{"kv cas", "k old @"},
			{"kv txn", "put k @"},
			{"kv txn", "put @ v get k"},
			{"role revoke", "shop read @"},
			{"token revoke", "ann @"},
			{"config set", "store.down-after @"},
			{"store weight", "1 @"},
			{"kv get", "@"},
			{"kv del", "@"},
			{"kv load", "@"},
			{"shard key", "@"},
			{"backup create", "@"},
		} {
			values := []string{"-5", "-5m", "-hello", "-oops", "--x", "---"}
			if command[1] != "@" {
				values = append(values, "-h", "--help")
			}
			for _, value := range values {
				verb, data := command[0], strings.ReplaceAll(command[1], "@", value)
				got := f.run(strings.Fields(verb + " " + data)...)
				want := "miructl " + verb + " --endpoints " + f.addr + " -- " + data + "\n"
				if got.code != 2 || got.out != "" || !strings.HasSuffix(got.err, want) {
					t.Errorf("%s %s: %+v; want exit code 2 and %q", verb, data, got, want)
				}
			}
		}
	})
}

func TestHelpAndUnknownFlagsAreNotParsedAsData(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := twoShards().start(t)
		for line, code := range map[string]int{
			"kv put -h": 0, "kv put k v --help": 0, "help kv put": 0, "scheduler why shard -h": 0,
			"kv put k v --if-absnet": 2, "kv put k v --if-absent --if-version 1": 2, "kv get k --raw -o json": 2,
			"kv txn put k v --stdin": 2, "kv put k v --ttl 0": 2, "kv scan --separator ;": 2, "kv scan --format csv -o json": 2,
			"kv del-range --yes": 2, "kv del-range --yes --prefix=": 2, "kv del-range --yes --start a --end=": 2, "kv del-range --all": 2,
			"kv cas k a b --stdin": 2, "kv load - --format xls": 2, "kv verify - --from-line 0": 2,
		} {
			if got := f.run(strings.Fields(line)...); got.code != code || strings.Contains(got.err, "dash") {
				t.Errorf("%s: %+v; want exit code %d", line, got, code)
			}
		}
	})
}
