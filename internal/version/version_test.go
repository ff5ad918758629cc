package version

import (
	"os"
	"runtime/debug"
	"strings"
	"testing"
)

func TestAPlainBuildHasTheVersionOfTheFile(t *testing.T) {
	file, err := os.ReadFile("VERSION")
	if err != nil {
		t.Fatal(err)
	}
	if got := Release(); got+"\n" != "v"+string(file) {
		t.Errorf("the release is %q, but the file VERSION has %q", got, file)
	}
}

func TestStringNamesTheBuildAndEachFormat(t *testing.T) {
	got := String("miruvor-x", Format{"segment", 2}, Format{"envelope", 1})
	lines := strings.Split(got, "\n")
	if len(lines) != 4 || !strings.HasPrefix(lines[3], "  feature level ") {
		t.Fatalf("want one line for the build, one per format and the level, got %q", got)
	}
	if !strings.HasPrefix(lines[0], "miruvor-x "+Release()+" (commit ") {
		t.Errorf("first line %q does not name binary and release", lines[0])
	}
	if lines[1] != "  segment format 2" || lines[2] != "  envelope format 1" {
		t.Errorf("formats are %q", lines[1:])
	}
}

func TestCommitComesFromTheBuild(t *testing.T) {
	setting := func(k, v string) debug.BuildSetting { return debug.BuildSetting{Key: k, Value: v} }
	for _, c := range []struct {
		name string
		in   []debug.BuildSetting
		want string
	}{
		{"built outside of a repository", nil, "unknown"},
		{"clean tree", []debug.BuildSetting{setting("vcs.revision", "0123456789abcdef")}, "0123456789ab"},
		{"dirty tree", []debug.BuildSetting{setting("vcs.revision", "0123456789abcdef"), setting("vcs.modified", "true")}, "0123456789ab-dirty"},
		{"short revision", []debug.BuildSetting{setting("vcs.revision", "7")}, "7"},
	} {
		if got := fromSettings(c.in); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestAnInstalledBinaryKnowsItsVersion(t *testing.T) {
	const untagged = "v0.2.1-0.20260102030405-0123456789ab"
	for stamped, want := range map[string][2]string{
		"(devel)": {"", "unknown"},
		"v0.2.0":  {"v0.2.0", "unknown"},
		untagged:  {untagged, "0123456789ab"},
	} {
		info := &debug.BuildInfo{Main: debug.Module{Version: stamped}}
		if got := [2]string{moduleVersion(info), commitOf(info)}; got != want {
			t.Errorf("%s: got %q, want %q", stamped, got, want)
		}
	}
}
