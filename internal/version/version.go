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

// versionFile is the source of the version of every program and package. It is in this directory because
// Go embeds only files below a package.
//
//go:embed VERSION
var versionFile string

// Only the linker sets these variables.
var (
	// release is the version that scripts/dist gives the package that it builds. The version has a suffix if the
	// commit has no tag.
	release = ""
	commit  = ""
)

// Format is the version of a kind of file or message. A binary refuses data in a newer format than its own.
type Format struct {
	Name    string // such as "segment"
	Version uint32
}

// Release returns the version that was built, such as "v1.2.3". Commit tells builds of one version apart.
func Release() string { return cmp.Or(release, "v"+strings.TrimSpace(versionFile)) }

// Module is the version to give "go install" for programs that match this one.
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

// pseudoVersion matches the end of the version of an untagged commit. A build
// by "go install path@version" has no other record of its commit.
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
