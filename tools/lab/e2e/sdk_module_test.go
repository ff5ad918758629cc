package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The go command fetches the committed tree through git, as it does for a user, with the commands of the manual.
func TestSDKPackagesOfGoInstallFromGit(t *testing.T) {
	t.Parallel()
	built(t, "")
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/module")); err != nil {
		t.Fatal(err)
	}
	env := append(publishModule(t), "GOBIN="+dir)
	run := func(command string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", command)
		cmd.Dir, cmd.Env = dir, env
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", command, err, out)
		}
		return string(out)
	}
	const get, install = "go get github.com/miruvor/miruvor/router/client", "go install github.com/miruvor/miruvor/tools/miructl@latest"
	expectText(t, deployed(t, "../docs/guides/clients.md"), get)
	expectText(t, deployed(t, "../docs/operations/install.md"), install)
	run("go mod init example.com/application; " + get + "; go build")
	run(install)

	c := startCluster(t, 1, 1, fewReplicas)
	run("./application " + c.router.addr)
	expectText(t, run("./miructl kv get greeting --endpoints "+c.router.addr), "from another module")
}

// publishModule commits the tree of HEAD to a new repository, and returns an environment in which Miruvor's URL leads
// there. That environment has an empty module cache, which takes the other modules from the usual one.
func publishModule(t *testing.T) []string {
	t.Helper()
	repository := t.TempDir()
	output(t, "sh", "-ec", `
		tree=$(git rev-parse 'HEAD^{tree}') objects=$(realpath "$(git rev-parse --git-path objects)")
		git init --quiet --bare "$0"
		export GIT_DIR="$0"
		echo "$objects" >"$0/objects/info/alternates"
		git update-ref HEAD "$(git -c user.name=test -c user.email=test@localhost commit-tree -m release "$tree")"`, repository)
	setting := func(name string) string { return strings.TrimSpace(output(t, "go", "env", name)) }
	return append(os.Environ(),
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+repository+".insteadOf", "GIT_CONFIG_VALUE_0=https://github.com/miruvor/miruvor",
		"GIT_ALLOW_PROTOCOL=file", "GOPRIVATE=github.com/miruvor", "GONOPROXY=github.com/miruvor", "GOSUMDB=off", "GOWORK=off",
		"GOMODCACHE="+t.TempDir(), "GOFLAGS="+setting("GOFLAGS")+" -modcacherw",
		"GOPROXY=file://"+filepath.Join(setting("GOMODCACHE"), "cache", "download")+","+strings.TrimSuffix(setting("GOPROXY"), ",direct"),
		"MIRUVOR_PROFILE="+os.DevNull)
}
