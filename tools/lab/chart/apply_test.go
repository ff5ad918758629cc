package chart

import (
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

func TestKubectlApplyNeverHasToChangeAJob(t *testing.T) {
	t.Parallel()
	before := renderTemplate(t)
	for _, values := range []string{"image.tag=next", "store.replicas=4,tls.days=900"} {
		for component, job := range renderTemplate(t, "--set="+values).jobs {
			if old := before.jobs[component]; job.Name == old.Name && !reflect.DeepEqual(job.Spec, old.Spec) {
				t.Errorf("%s changes the job %s", values, job.Name)
			}
		}
	}
}

// fakeKubectl records each verb with the kinds of its objects. The second job runs for one call of
// get, and then has the conditions $OUTCOME.
const fakeKubectl = `#!/bin/sh
[ "$1" = --context=test ] || exit 9
[ "$2" != logs ] || exec echo "the log of $4"
echo $2 $(sed -n 's/^kind: //p' | LC_ALL=C sort -u) >>"$0.calls"
[ "$2" = get ] || exit 0
echo "db first Complete"
[ "$(grep -c ^get "$0.calls")" -gt 1 ] || OUTCOME='<none>'
echo "db second $OUTCOME"
`

func TestApplyChangesAReleaseOnlyAfterItsHooksHavePassed(t *testing.T) {
	t.Parallel()
	manifest, err := template()
	check(t, err)
	const (
		hooks  = " Job Role RoleBinding ServiceAccount\n"
		before = "delete" + hooks + "create" + hooks + "get Job\nget Job\n"
		apply  = "apply ConfigMap PodDisruptionBudget Service StatefulSet\n"
	)
	for _, c := range []struct{ input, outcome, calls, output string }{
		{manifest, "SuccessCriteriaMet,Complete", before + apply + "delete" + hooks, "the log of job/second"},
		{strings.ReplaceAll(manifest, "\n", "\r\n"), "FailureTarget,Failed", before + "delete" + hooks, "second has failed"},
		{"", "", "", "no objects"},
	} {
		dir := t.TempDir()
		// A file that this process writes cannot be run while a parallel test forks.
		(&host{t: t}).sh(`printf %s "$1" >"$2/kubectl"; chmod +x "$2/kubectl"`, fakeKubectl, dir)
		cmd := exec.Command(chartDir+"/../apply", "--context=test")
		cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "OUTCOME=" + c.outcome, "KUBECONFIG=" + os.DevNull}
		cmd.Stdin = strings.NewReader(c.input)
		out, err := cmd.CombinedOutput()
		calls, _ := os.ReadFile(filepath.Join(dir, "kubectl.calls")) // missing without a call
		if string(calls) != c.calls || (err == nil) != strings.Contains(c.calls, apply) || !strings.Contains(string(out), c.output) {
			t.Errorf("%q: %v\n%s\nThe calls were:\n%s", c.outcome, err, out, calls)
		}
	}
}
