package daemon

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func helpOf(t *testing.T, args ...string) string {
	t.Helper()
	cmd := Command(Daemon{
		Name: "testd", Short: "A daemon", Essential: []string{"zone", "addr"},
		Flags: func(f *pflag.FlagSet) {
			for _, name := range []string{"addr", "buffers", "zone"} {
				f.String(name, "", "a flag")
			}
		},
	})
	var out strings.Builder
	cmd.SetOut(&out)
	cmd.SetArgs(append(args, "--help"))
	if err := cmd.Execute(); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestHelpListsEachFlagOnceAndTheEssentialOnesFirst(t *testing.T) {
	var outline []string
	for _, m := range regexp.MustCompile(`(?m)^(Flags.*:)$|^ +(?:-\w, )?--(addr|buffers|zone|memory|cores) `).FindAllStringSubmatch(helpOf(t), -1) {
		outline = append(outline, m[1]+m[2])
	}
	const want = "Flags: zone addr memory Flags for tuning and special cases: buffers cores"
	if got := strings.Join(outline, " "); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestHelpListsSwitchesByTheirNames(t *testing.T) {
	if help := helpOf(t); !strings.Contains(help, "--insecure ") || strings.Contains(help, "true|false") {
		t.Error(help)
	}
}

func TestCompletionHasItsOwnHelp(t *testing.T) {
	if help := helpOf(t, "completion", "bash"); !strings.Contains(help, "--no-descriptions") || strings.Contains(help, "tuning") {
		t.Error(help)
	}
}
