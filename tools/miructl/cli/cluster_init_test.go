package cli_test

import (
	"os"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/tools/miructl/cli"
)

func TestBundlesFromInitToRenewal(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		t.Chdir(t.TempDir())
		for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_CA_BUNDLE", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"} {
			t.Setenv(name, "")
		}
		t.Setenv("AWS_CONFIG_FILE", os.DevNull)
		// add-machine asks the cluster for its settings. This driver has no TLS, so that fails.
		unreachable := " --timeout 100ms --endpoints " + twoShards().start(t).addr
		for _, step := range []struct {
			line string
			code int
			want string
		}{
			{"renew", 1, "--dir"},
			{"init a b", 2, "at least three"},
			{"init a b c --dir=", 2, "--dir is empty"},
			{"init a b c --backup=", 2, "s3://BUCKET/PREFIX"},
			{"init a b c --backup s3://backups/prod", 2, "AWS_ACCESS_KEY_ID"},
			{"init a b c --backup s3://key:secret@backups/prod", 2, "without credentials"},
			{"init a b c --s3-region eu", 2, "need --backup"},
			{"init a=x b=x c=y --dir other", 0, "fewer than three zones"},
			{"init a b c", 0, "has no backup"},
			{"init a b c --backup /mnt/backups/", 0, "/mnt/backups cannot be restored without miruvor-cluster/backup.key"},
			{"init fd00::1 b c --dir six", 0, "rediss://app:TOKEN@[fd00::1]:7401, and must trust six/ca.pem"},
			{"init a b d", 1, "belongs to the cluster of a b c"},
			{"add-machine d -o json" + unreachable, 0, `"zone": "z4"`},
			{"add-machine d" + unreachable, 0, "may lack its peers' settings"},
			{"renew --days 0", 2, "give 1 to"},
			{"renew", 0, "miruvor-cluster/d.bundle"},
			{"init d c b a", 0, "miruvor-cluster/d.bundle"},
			{"combine", 2, "or --all"},
			{"combine a --all", 2, "or --all"},
			{"combine a e", 2, "whose machines are a b c d"},
			{"combine B.", 0, "pd kvnode+router"},
			{"init a b c --combined", 1, "miructl cluster combine"},
			{"separate --all -o json", 0, `"next": "install"`},
			{"init a b c --combined --dir combined", 0, "pd kvnode+router"},
			{"add-machine d --dir combined -o json" + unreachable, 0, `"combined": true`},
			{"move-machine a A.", 2, "are both a"},
			{"move-machine a b", 2, "b is in the cluster already"},
			{"move-machine a e=x", 2, "keeps its zone"},
			{"replace-machine e", 2, "whose machines are a b c d"},
			{"replace-machine a root@e", 2, "is no host"},
			{"retire-machine a --dir other", 1, "too few machines"},
			{"init a=x b=y c=z d=x --dir zones", 0, "has no backup"},
			{"retire-machine c --dir zones", 1, "first add a machine in zone z"},
			{"rotate-backup-key --dir other", 1, "has no backup"},
			{"rotate-backup-key -o json", 0, `"next": "install"`},
			{"rotate-ca --clients-ready", 0, "No rotation is under way"},
			{"rotate-ca --from miruvor-cluster", 2, "give a new one"},
			{"adopt", 0, "has a plan already"},
			{"adopt --dir new", 2, "give --ssh"},
			{"adopt --dir new --description other/ca.pem", 1, "expected the output of"},
			{"install miruvor-cluster", 2, "is a directory"},
			{"install miruvor-cluster/ca.pem", 1, "no bundle"},
			{"install -", 1, "copy it again"},
		} {
			var out strings.Builder
			code := cli.RunOver(t.Context(), nettest.Dial, strings.Fields("cluster "+step.line), strings.NewReader(""), &out, &out)
			if code != step.code || !strings.Contains(out.String(), step.want) {
				t.Errorf("%s: exit code %d, want %d and %q:\n%s", step.line, code, step.code, step.want, &out)
			}
		}
	})
}
