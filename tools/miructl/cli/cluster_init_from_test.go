package cli_test

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
	"github.com/miruvor/miruvor/tools/miructl/cli"
)

func TestInitTakesAFormerPlanAndEachFlagOverridesIt(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{"AWS_SESSION_TOKEN", "AWS_CA_BUNDLE", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "AWS_REGION"} {
		t.Setenv(name, "")
	}
	t.Setenv("AWS_CONFIG_FILE", os.DevNull)
	run := func(line string, code int) string {
		t.Helper()
		var out strings.Builder
		if got := cli.RunOver(t.Context(), nettest.Dial, strings.Fields(line), strings.NewReader(""), &out, &out); got != code {
			t.Fatalf("%s: exit code %d, want %d:\n%s", line, got, code, &out)
		}
		return out.String()
	}
	run("certs init --dir s3", 0)
	t.Setenv("AWS_ACCESS_KEY_ID", "former-id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "former-secret")
	run("cluster init a b c --dir former --cert-host lb --durability disk --reads-lease --combined --etcd-namespace k8s "+
		"--backup s3://bucket/old --s3-endpoint https://s3.test --s3-region north --s3-addressing path --s3-ca s3/ca.pem", 0)
	t.Setenv("AWS_ACCESS_KEY_ID", "")

	const from, backup = "cluster init --from former ", " --backup s3://bucket/new"
	if out := run(from+backup, 0); !strings.Contains(out, "has the former CA") || strings.Contains(out, "namespace create") {
		t.Errorf("the advice is:\n%s", out)
	}
	inherited := planIn(t, "miruvor-cluster")
	if want := strings.Replace(planIn(t, "former"), "bucket/old", "bucket/new", 1); inherited != want {
		t.Errorf("the new cluster has\n%s\nwant\n%s", inherited, want)
	}

	tested := []string{"--from", "--dir", "--ssh", "--help"}
	for i, c := range []struct{ flags, loses, gains string }{
		{"--cert-host other" + backup, `"lb"`, `"other"`},
		{"--cert-host=" + backup, `"lb"`, ""},
		{"--durability fast" + backup, `"disk"`, `"fast"`},
		{"--raft-log memory" + backup, `"disk"`, `"memory"`},
		{"--reads-lease=false" + backup, "reads_lease", ""},
		{"--combined=false" + backup, "combined", ""},
		{"--etcd=false" + backup, "k8s", ""},
		{"--etcd-namespace other" + backup, "k8s", `"other"`},
		{"--backup /mnt/new", "former-secret", "/mnt/new"},
		{"--no-backup", "former-secret", "null"},
		{"--s3-region south" + backup, `"north"`, `"south"`},
		{"--s3-addressing virtual" + backup, `"path"`, `"virtual"`},
		{"--s3-instance-role" + backup, "former-secret", "s3.test"},
		{"--s3-endpoint https://other.test --s3-instance-role" + backup, "CERTIFICATE", "other.test"},
		{"--s3-ca former/ca.pem" + backup, regexp.MustCompile(`"ca":"[^"]+`).FindString(inherited), "CERTIFICATE"},
		{"d e f" + backup, `"host":"a"`, `"host":"d","zone":"z1","mode":"combined"`},
	} {
		dir := fmt.Sprint("new-", i)
		run(from+c.flags+" --dir "+dir, 0)
		if got := planIn(t, dir); !strings.Contains(inherited, c.loses) || strings.Contains(got, c.loses) || !strings.Contains(got, c.gains) {
			t.Errorf("%s: want %s in place of %s:\n%s", c.flags, c.gains, c.loses, got)
		}
		tested = append(tested, regexp.MustCompile(`^[a-z0-9-]+`).FindString(c.flags))
	}
	own, _, _ := strings.Cut(run("cluster init --help", 0), "Global Flags")
	flags := regexp.MustCompile(`(?m)^ +(?:-., )?(--[a-z0-9-]+)`).FindAllStringSubmatch(own, -1)
	if len(flags) < 10 {
		t.Fatalf("the help shows too few flags:\n%s", own)
	}
	for _, flag := range flags {
		if !slices.Contains(tested, flag[1]) {
			t.Errorf("give the former cluster %s, and add a case that overrides it", flag[1])
		}
	}

	for line, want := range map[string]string{
		from + "--dir x": "or give --no-backup",
		from + "--dir x --backup s3://bucket/old/":                 "overlaps",
		from + "--dir x --backup s3://bucket":                      "overlaps",
		from + "--dir x --s3-endpoint https://other.test" + backup: "AWS_ACCESS_KEY_ID",
		from + "--dir former" + backup:                             "has the plan of the former cluster",
		"cluster init --from nowhere":                              "does not exist",
		"cluster init --from=":                                     "is empty",
		"cluster init a b c --no-backup":                           "needs --from",
	} {
		if out := run(line, 2); !strings.Contains(out, want) {
			t.Errorf("%s: want %q:\n%s", line, want, out)
		}
	}
}

// planIn returns a directory's plan and backup as JSON, without the cluster's ID.
func planIn(t *testing.T, dir string) string {
	t.Helper()
	s, err := bundle.Dir(dir).State()
	if err != nil {
		t.Fatal(err)
	}
	s.Plan.ID = ""
	text, _ := json.Marshal([]any{s.Plan, s.Backup})
	return string(text)
}
