package cli_test

import (
	"strings"
	"testing"
)

func TestExportRefusesAWrongCommandLineWithoutRepeatingAPassword(t *testing.T) {
	pd := twoShards().start(t)
	for line, want := range map[string]string{
		"":                         "accepts 1 arg",
		"redis://ann:s3cret@ADDR":  "--target-password-file",
		"ADDR --namespace=":        "--namespace",
		"ADDR --target-user ann":   "use --target-password-file",
		"ADDR --merge --overwrite": "none of the others",
		"ADDR --overwrite":         "not confirmed",
	} {
		got := pd.run(strings.Fields("export redis " + strings.ReplaceAll(line, "ADDR", pd.addr))...)
		if got.code != 2 || !strings.Contains(got.err, want) || strings.Contains(got.out+got.err, "s3cret") {
			t.Errorf("export redis %s: %+v", line, got)
		}
	}
}
