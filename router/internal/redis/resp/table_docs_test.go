package resp

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// The commands of Redis 7's string and generic groups.
const stringsAndGeneric = `append decr decrby get getdel getex getrange getset incr incrby incrbyfloat lcs mget mset msetnx
	psetex set setex setnx setrange strlen substr
	copy del dump exists expire expireat expiretime keys migrate move object persist pexpire pexpireat pexpiretime pttl
	randomkey rename renamenx restore scan sort sort_ro touch ttl type unlink wait waitaof`

// The test reads docs/reference/redis.md.
func TestDocsMatchTheCommandTable(t *testing.T) {
	text, err := os.ReadFile("../../../../docs/reference/redis.md")
	if err != nil {
		t.Fatal(err)
	}
	said := map[string]string{}
	for _, m := range regexp.MustCompile("(?m)^\\| `([A-Z_]+)` \\| (\\w+) \\| (.*) ?\\|$").FindAllStringSubmatch(string(text), -1) {
		name, state, how := strings.ToLower(m[1]), m[2], strings.TrimSpace(m[3])
		if said[name] != "" {
			t.Errorf("%s stands there twice", name)
		}
		said[name] = state
		if state != "same" && how == "" {
			t.Errorf("%s is %s, but not how or why", name, state)
		}
	}
	for _, paragraph := range regexp.MustCompile(`(?m)^Same: (.+\n)+`).FindAllString(string(text), -1) {
		for _, m := range regexp.MustCompile("`([A-Z_]+)`").FindAllStringSubmatch(paragraph, -1) {
			name := strings.ToLower(m[1])
			if said[name] != "" {
				t.Errorf("%s stands there twice", name)
			}
			said[name] = "same"
		}
	}
	served := newTable()
	for name, state := range said {
		switch _, ok := served.byName[name]; {
		case state != "same" && state != "different" && state != "absent":
			t.Errorf("%s is said to be %q", name, state)
		case ok != (state != "absent"):
			t.Errorf("%s is said to be %s, served: %v", name, state, ok)
		}
	}
	for _, name := range append(strings.Fields(stringsAndGeneric), served.names...) {
		if said[name] == "" {
			t.Errorf("docs/reference/redis.md does not speak of %s", strings.ToUpper(name))
		}
	}
}
