// Package netnstest gives a test hosts of its own, as network namespaces. It needs Linux, root and iproute2.
package netnstest

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"
)

const dirVariable = "NETNSTEST_DIR"

// Enter runs the test again in new namespaces, with which its mounts, links and processes end. They have no route to
// the outside. Enter returns a directory to that run. To the first run it returns "" when the second has ended.
//
// It calls cannotRun, which is t.Skipf or t.Fatalf, if this machine allows no namespaces.
func Enter(t *testing.T, timeout time.Duration, cannotRun func(format string, args ...any)) (dir string) {
	t.Helper()
	if dir := os.Getenv(dirVariable); dir != "" {
		return dir
	}
	if out, err := unshare("sh", "-ec", "ip link add type bridge; ip link add type veth").CombinedOutput(); err != nil {
		cannotRun("needs iproute2, and root with the right to make namespaces: %v: %s", err, out)
	}
	cmd := unshare(os.Args[0], fmt.Sprint("-test.timeout=", timeout), fmt.Sprint("-test.v=", testing.Verbose()), "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), dirVariable+"="+t.TempDir())
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
	return ""
}

func unshare(args ...string) *exec.Cmd {
	return exec.Command("unshare", append([]string{"--mount", "--net", "--pid", "--kill-child", "--mount-proc"}, args...)...)
}
