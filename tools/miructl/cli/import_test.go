package cli_test

import (
	"strings"
	"testing"
)

func TestImportRefusesAWrongCommandLineWithoutRepeatingAPassword(t *testing.T) {
	pd := twoShards().start(t)
	for line, want := range map[string]string{
		"redis":                              "name one source",
		"etcd":                               "name one source",
		"redis ADDR --rdb dump.rdb":          "name one source",
		"redis dump.rdb":                     "a file with --rdb",
		"redis redis://ann:s3cret@ADDR":      "--source-password-file",
		"redis ADDR,password=s3cret":         "--source-password-file",
		"etcd ADDR,https://ann:s3cret@ADDR":  "--source-password-file",
		"redis --rdb dump.rdb --source-tls":  "none of the others",
		"redis ADDR --db -1":                 "--db is negative",
		"redis ADDR --prefix=":               "--prefix is empty",
		"redis ADDR --source-user ann":       "use --source-password-file",
		"etcd ADDR --source-password-file f": "needs --source-user",
		"etcd ADDR --merge --overwrite":      "none of the others",
		"etcd ADDR --overwrite":              "not confirmed",

		"etcd --snapshot-file f":                      "--snapshot-file needs --namespace",
		"etcd ADDR --replace":                         "--replace needs --namespace",
		"etcd ADDR --snapshot-file f --namespace k8s": "name one source",
		"etcd --snapshot-file= --namespace k8s":       "--snapshot-file is empty",
		"etcd etcd.db --namespace k8s":                "a file with --snapshot-file",
		"etcd ADDR --namespace k8s --merge":           "--merge does not apply",

		"compare --snapshot-file f":                                "needs --namespace",
		"compare --snapshot-file f --namespace k8s --repair":       "--repair is only for Redis",
		"compare ADDR --repair":                                    "--repair needs --namespace",
		"compare redis://ann:s3cret@ADDR --namespace shop":         "--source-password-file",
		"compare ADDR --namespace shop --keys-file=":               "--keys-file is empty",
		"compare ADDR --namespace shop --keys-file import_test.go": "line 1: give a database",
	} {
		got := pd.run(strings.Fields("import " + strings.ReplaceAll(line, "ADDR", pd.addr))...)
		if got.code != 2 || !strings.Contains(got.err, want) || strings.Contains(got.out+got.err, "s3cret") {
			t.Errorf("import %s: %+v", line, got)
		}
	}
}
