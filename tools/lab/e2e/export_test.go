package e2e

import (
	"os"
	"strings"
	"testing"
)

func TestEndToEndMiructlCarriesExpiriesAndDeletesRanges(t *testing.T) {
	t.Parallel()
	c := console{startCluster(t, 1, 2), t.TempDir()}
	c.run(`kv put a/1 x,"y";\n`, "kv put a/2 old --ttl 1h", "kv cas a/2 old new --keep-ttl")
	if got := miructl(t, "two\r\nlines", c.pd.addr, c.words("kv txn put b - --stdin --ttl 2h")...); got.code != 0 {
		t.Fatalf("%+v", got)
	}
	c.expect("kv get a/2 -o json", 0, `"expires": "2`)
	c.expect("kv scan", 0, "a/2\tnew\texpires=2")
	want := c.ctl("kv", "scan", "--format", "jsonl")
	if strings.Count(want, "expires") != 2 || !strings.Contains(want, `two\r\nlines`) {
		t.Fatalf("exported %s", want)
	}
	for _, format := range []string{"--format escaped", "--format csv", "--format csv --separator ;", "--format jsonl", "-o json"} {
		c.save("export", "kv scan "+format)
		c.run("kv put a/2 new")
		c.expect("kv verify @export", 6, "a/2 expires never, the file says 2")
		c.expect("kv del-range --all --yes", 0, "removed 3 keys")
		c.run("kv load @export", "kv verify @export")
		if got := c.ctl("kv", "scan", "--format", "jsonl"); got != want {
			t.Errorf("%s loads as\n%swant\n%s", format, got, want)
		}
	}

	os.WriteFile(c.dir+"/old", []byte("key,value,expires,ttl\nb,stale,2001-01-01T00:00:00Z,\nc,1,,1h\n"), 0o600)
	c.expect("kv load @old", 0, "1 expired record skipped")
	c.expect("kv verify @old", 0, "1 expired record skipped")
	c.expect("kv get b", 0, "lines")
	c.expect("kv txn put d -", 0, "stored as a dash")
	c.run("kv put e \xff")
	c.expect("kv scan --format csv", 1, "record e: its value has bytes that are not UTF-8")

	c.expect("kv del-range --prefix a/ --dry-run", 0, "would remove 2 keys")
	c.expect("kv del-range --prefix a/ --yes", 0, "removed 2 keys")
	c.run("kv del-range --start b --end c --yes", "kv del-range --start d --yes")
	if got := c.ctl("kv", "scan", "--keys-only"); got != "c\n" {
		t.Errorf("the keys that are left: %q", got)
	}
}
