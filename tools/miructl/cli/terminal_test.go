package cli_test

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestNoOutputHasRawControlCharacters(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const controls = "\x1b\r\x7f\u009b\u202e"
		const text = "a" + controls + "z"
		f := twoShards()
		f.status.Findings, f.stores[0].Store.Addr = []string{text}, text
		f.start(t)
		for _, args := range [][]string{{"cluster", "status"}, {"store", "ls"}, {"kv", "load", text}, {"hot", "--" + text}} {
			for _, output := range []string{"table", "json", "yaml"} {
				got := f.run(append(args, "-o", output)...)
				if all := got.out + got.err; strings.ContainsAny(all, controls) || !strings.Contains(all, `a\`) {
					t.Errorf("%q as %s: %q", args, output, all)
				}
			}
		}
		for _, output := range []string{"json", "yaml"} {
			var view struct{ Findings []string }
			err := yaml.Unmarshal([]byte(f.run("cluster", "status", "-o", output).out), &view)
			if err != nil || strings.Join(view.Findings, "") != text {
				t.Errorf("%s means %q, %v", output, view.Findings, err)
			}
		}
	})
}
