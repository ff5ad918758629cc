package buildtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// newVersionedCheckout returns a repository with the scripts of a release and the files that hold the version.
func newVersionedCheckout(t *testing.T) checkout {
	c := newCheckout(t)
	for _, file := range []string{
		"scripts/version", "scripts/image", "scripts/publish", "scripts/build-commit", "internal/version/VERSION", "deploy/helm/miruvor/Chart.yaml",
		"package.json", "router/sdk/node/package.json", "router/sdk/node/package-lock.json", "router/sdk/python/pyproject.toml",
	} {
		text, err := os.ReadFile(filepath.Join("../../../..", file))
		if err != nil {
			t.Fatal(err)
		}
		write(t, filepath.Join(c.dir, file), string(text))
	}
	c.must("git config user.name t; git config user.email t@example.com; commit 01")
	return c
}

// shell runs commands in the checkout. They can call "commit DAY", and "bump VERSION" to edit the version's file.
func (c checkout) shell(commands string) (string, error) {
	const functions = `commit() { git add .; GIT_COMMITTER_DATE=2030-01-$1T00:00:00Z git commit -q --allow-empty -m change; }
		bump() { echo "$1" >internal/version/VERSION; }
	`
	cmd := exec.Command("sh", "-ec", functions+commands)
	cmd.Dir = c.dir
	cmd.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL="+os.DevNull, "SOURCE_DATE_EPOCH=", "MAKEFLAGS=", "LC_ALL=C")
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (c checkout) must(commands string) string {
	c.t.Helper()
	out, err := c.shell(commands)
	if err != nil {
		c.t.Fatalf("%s: %v\n%s", commands, err, out)
	}
	return out
}

func (c checkout) refuses(commands, reason string) {
	c.t.Helper()
	if out, err := c.shell(commands); err == nil || !strings.Contains(out, reason) {
		c.t.Errorf("%s: got %v and %q, want a failure with %q", commands, err, out, reason)
	}
}

func TestEveryCopyOfTheVersionMatchesItsFile(t *testing.T) {
	newVersionedCheckout(t).must("scripts/version check")
}

func TestANewVersionChangesOnlyItsCopies(t *testing.T) {
	c := newVersionedCheckout(t)
	c.refuses("bump v99.1; scripts/version write", "such as 1.2.3")
	c.refuses("bump 99.1.0; scripts/version check", "run make version")
	// The chart and npm's lock file have two copies each.
	if got := c.must("scripts/version write; scripts/version check; git diff --shortstat"); !strings.HasPrefix(got, "6 files changed, 8 insertions") {
		t.Error(got)
	}
}

func TestEachDebianPackageUpgradesTheOneBefore(t *testing.T) {
	if _, err := exec.LookPath("dpkg"); err != nil {
		t.Skip("needs dpkg")
	}
	c := newVersionedCheckout(t)
	before := "0.5.0+20300101000000.0123456789ab"
	for _, step := range []string{
		"bump 1.0.0-rc.1; commit 02", "commit 03", "git tag v1.0.0-rc.1", "commit 04", "commit 05",
		"bump 1.0.0-rc.2; commit 06", "git tag -am release v1.0.0-rc.2", "commit 07",
		"bump 1.0.0; commit 08", "git tag v1.0.0", "commit 09", "bump 1.0.1; commit 10",
	} {
		next := c.must(step + "; scripts/version debian $(git rev-parse --short=12 HEAD)")
		c.must("dpkg --validate-version " + next + "; dpkg --compare-versions " + before + " lt " + next)
		before = next
	}
}

func TestOnlyTheUnchangedTaggedCommitHasTheBareVersion(t *testing.T) {
	c := newVersionedCheckout(t)
	hash := c.must("bump 1.0.0-rc.1; commit 02; git rev-parse --short=12 HEAD")
	for _, step := range [][2]string{
		{"scripts/version semver " + hash, "1.0.0-rc.1+20300102000000." + hash},
		{"git tag v1.0.0-rc.1; scripts/version semver " + hash, "1.0.0-rc.1"},
		{"scripts/version debian " + hash, "1.0.0~rc.1"},
		{"scripts/version semver " + hash + "-dirty", "1.0.0-rc.1+20300102000000." + hash + ".dirty"},
		{"rm -rf .git; SOURCE_DATE_EPOCH=0 scripts/version semver unknown", "1.0.0-rc.1+19700101000000.unknown"},
	} {
		if got := c.must(step[0]); got != step[1] {
			t.Errorf("%s: got %s, want %s", step[0], got, step[1])
		}
	}
}

func TestATagMustMatchTheVersionAndTheChangelog(t *testing.T) {
	const check, retag = "; scripts/version check-tag v99.1.0", "commit 02; git tag -f v99.1.0"
	c := newVersionedCheckout(t)
	c.refuses("bump 99.2.0"+check, "asks for v99.2.0")
	c.refuses("bump 99.1.0"+check, "does not have the tag")
	c.refuses(retag+check, "run make version")
	c.refuses("scripts/version write; echo '## Unreleased' >CHANGELOG.md"+check, "has changes")
	c.refuses(retag+check, "no heading")
	c.must("echo '## 99.1.0' >CHANGELOG.md; " + retag + check)
}

func TestTheBuildOfAnOldCommitSeesNoNewerTag(t *testing.T) {
	c := newVersionedCheckout(t)
	write(t, filepath.Join(c.dir, "Makefile"), "build:\n\tmkdir bin; git describe --tags >bin/version || echo none >bin/version\n")
	if got := c.must(`commit 02; commit 03; git tag v99.1.0; cat "$(scripts/build-commit HEAD~ 2>/dev/null)/version"`); got != "none" {
		t.Errorf("the old commit was built as %s", got)
	}
}

func TestAnImageThatLosesAWriteIsNotSaved(t *testing.T) {
	const image = ` PATH="$PWD/mocks:$PATH" scripts/image image 1.0.0 commit files.tar.gz`
	c := newVersionedCheckout(t)
	write(t, filepath.Join(c.dir, "mocks/docker"), `#!/bin/sh
		case $* in *"kv put"*) echo "$7" >value ;; *"kv get"*) cat value ;; restart*) $RESTART ;; save*) touch "$3" ;; esac`)
	c.refuses("tar -czf files.tar.gz scripts; RESTART='rm value'"+image, "after a restart")
	c.must("test ! -e files.image.tar; RESTART=true" + image + "; test -e files.image.tar")
}

func TestPublishUploadsOnlyACompleteRelease(t *testing.T) {
	const publish = `; PATH="$PWD/mocks:$PATH" scripts/publish image 1.0.0-rc.1`
	c := newVersionedCheckout(t)
	for _, program := range []string{"docker", "gh"} {
		write(t, filepath.Join(c.dir, "mocks", program), "#!/bin/sh\necho "+program+` "$@" >>calls`)
	}
	c.refuses("mkdir dist; touch dist/helm-miruvor-1.0.0-rc.1.tgz; (cd dist; sha256sum helm* >SHA256SUMS)"+publish, "run make release")
	for _, arch := range []string{"amd64", "arm64"} {
		linux := " dist/miruvor-1.0.0-rc.1-linux-" + arch
		c.refuses("touch"+linux+".tar.gz"+linux+".cdx.json dist/miructl-1.0.0-rc.1-darwin-"+arch+".tar.gz"+publish, arch+".image.tar is missing")
		c.must("touch" + linux + ".image.tar")
	}
	c.refuses("truncate -s 1 dist/helm*"+publish, "FAILED")
	calls := c.must("test ! -e dist/calls; truncate -s 0 dist/helm*" + publish + "; grep -q linux-arm64.tar.gz dist/SHA256SUMS; cat dist/calls")
	for _, want := range []string{
		"docker push image:1.0.0-rc.1-arm64", "--tag image:1.0.0-rc.1 image:1.0.0-rc.1-amd64 image:1.0.0-rc.1-arm64",
		"gh release create v1.0.0-rc.1", "--draft --prerelease=true", "SHA256SUMS",
	} {
		if !strings.Contains(calls, want) {
			t.Errorf("no call has %q:\n%s", want, calls)
		}
	}
}
