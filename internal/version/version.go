// Package version reports a binary's release, commit and the formats that it writes.
package version

import (
	"cmp"
	_ "embed" // for the file VERSION
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/miruvor/miruvor/internal/level"
)

// versionFile holds the file VERSION, which defines the version of all our programs and packages. The file is in this
// directory because Go cannot embed a file from a parent directory.
//
//go:embed VERSION
var versionFile string

// Only the linker sets these variables.
var (
	// release is the version of a packaged build, and is set by scripts/dist. A build from an untagged Git commit has
	// a suffix after the version number.
	release = ""
	commit  = ""
)

// Format is the version of a kind of file or message. A binary refuses data in a newer format than its own.
type Format struct {
	Name    string // such as "segment"
	Version uint32
}

// Release returns the version of this build, such as "v1.2.3". To distinguish two builds of the same version, use the
// function Commit.
func Release() string { return cmp.Or(release, "v"+strings.TrimSpace(versionFile)) }

// Module returns the Go module version of this binary, or "latest" if it is unknown. Use it in "go install
// path@version" to install other programs of the same version.
func Module() string {
	return cmp.Or(strings.TrimSuffix(moduleVersion(buildInfo()), "+dirty"), "latest")
}

// Commit returns the commit that was built, if the build recorded it. The result ends in "-dirty" if the tree had
// uncommitted changes.
func Commit() string { return cmp.Or(commit, commitOf(buildInfo())) }

func buildInfo() *debug.BuildInfo {
	info, _ := debug.ReadBuildInfo()
	return cmp.Or(info, new(debug.BuildInfo))
}

func moduleVersion(info *debug.BuildInfo) string {
	if info.Main.Version == "(devel)" {
		return ""
	}
	return info.Main.Version
}

// pseudoVersion extracts the commit hash from a Go pseudo-version. A binary built by "go install path@version" has no
// other record of its commit.
var pseudoVersion = regexp.MustCompile(`\d{14}-([0-9a-f]{12})$`)

func commitOf(info *debug.BuildInfo) string {
	if m := pseudoVersion.FindStringSubmatch(info.Main.Version); m != nil {
		return m[1]
	}
	return fromSettings(info.Settings)
}

// fromSettings returns the commit from the build settings that a plain "go build" records.
func fromSettings(settings []debug.BuildSetting) string {
	revision, dirty := "", false
	for _, s := range settings {
		switch s.Key {
		case "vcs.revision":
			revision = s.Value
		case "vcs.modified":
			dirty = s.Value == "true"
		}
	}
	if revision == "" {
		return "unknown"
	}
	revision = revision[:min(12, len(revision))]
	if dirty {
		return revision + "-dirty"
	}
	return revision
}

// String is what --version prints: the build, each format and the newest feature level.
func String(binary string, formats ...Format) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s (commit %s, %s, %s/%s)",
		binary, Release(), Commit(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
	for _, f := range formats {
		fmt.Fprintf(&b, "\n  %s format %d", f.Name, f.Version)
	}
	fmt.Fprintf(&b, "\n  feature level %d", level.Newest)
	return b.String()
}
