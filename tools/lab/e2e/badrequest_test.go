package e2e

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

// badRequest is a failing command with its exit code and the text that names cause and remedy.
type badRequest struct {
	name     string
	args     []string
	input    string
	endpoint string // if not the router's
	code     int
	says     []string
}

// Invalid requests change nothing, and the error names the limit or the remedy.
func TestEndToEndBadRequestsAreExplained(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 4)
	c.ctl("kv", "put", "kept", "as it is")
	conn := redistest.Dial(t, c.router.redis)
	defer conn.Close()
	expectText(t, conn.Do("sadd", "members", "a"), ":1")
	longKey := strings.Repeat("k", 5<<10)
	unusedAddr := "127.0.0.1:" + itoa(freePorts(t, 1)[0])

	for _, bad := range []badRequest{
		{
			name: "empty key", args: []string{"kv", "put", "", "v"}, code: 3,
			says: []string{"refused", "the key is empty", "1 to 4096 bytes"},
		},
		{
			name: "empty key, read", args: []string{"kv", "get", ""}, code: 3,
			says: []string{"refused", "the key is empty", "1 to 4096 bytes"},
		},
		{
			name: "key of 5 KiB", args: []string{"kv", "put", longKey, "v"}, code: 3,
			says: []string{"refused TOO_LARGE", "the key has 5120 bytes, at most 4096 are allowed"},
		},
		{
			name: "key of 5 KiB, removed", args: []string{"kv", "del", longKey}, code: 3,
			says: []string{"refused TOO_LARGE", "the key has 5120 bytes, at most 4096 are allowed"},
		},
		{
			name: "value of 5 MiB", args: []string{"kv", "put", "kept", "-"}, input: strings.Repeat("v", 5<<20), code: 3,
			says: []string{"refused TOO_LARGE", "the value has 5242880 bytes, at most 4194304 are allowed"},
		},
		{
			name: "load of an empty key", args: []string{"kv", "load", "-"}, input: "fine\tvalue\n\tvalue\n", code: 1,
			says: []string{"line 2", "the key is empty"},
		},
		{
			name: "load of a key of 5 KiB", args: []string{"kv", "load", "-"}, input: "fine\tvalue\n" + longKey + "\tvalue\n", code: 3,
			says: []string{"line 2", "refused TOO_LARGE", "at most 4096 are allowed"},
		},
		{
			name: "load of a line without tab", args: []string{"kv", "load", "-"}, input: "word\n", code: 1,
			says: []string{"line 1", "no tab between key and value"},
		},
		{
			name: "unknown shard", args: []string{"shard", "get", "999"}, code: 6,
			says: []string{"there is no shard 999"},
		},
		{
			name: "no shard id", args: []string{"shard", "get", "first"}, code: 2,
			says: []string{`"first" is no shard id`, "miructl shard ls shows them", "--key"},
		},
		{
			name: "absent key", args: []string{"kv", "get", "absent"}, code: 6,
			says: []string{"there is no key absent"},
		},
		{
			name: "condition that does not hold", args: []string{"kv", "put", "kept", "other", "--if-absent"}, code: 6,
			says: []string{"not written", `the key holds "as it is"`},
		},
		{
			name: "another value than it was to hold", args: []string{"kv", "cas", "kept", "something", "other"}, code: 6,
			says: []string{"not written", `the key holds "as it is"`},
		},
		{
			name: "no server", args: []string{"kv", "get", "kept"}, endpoint: unusedAddr, code: 5,
			says: []string{"cannot reach the cluster", unusedAddr, "miructl playground", "--endpoints"},
		},
		{
			name: "no server, status", args: []string{"cluster", "status"}, endpoint: unusedAddr, code: 5,
			says: []string{"cannot reach the cluster", unusedAddr, "miructl playground", "--endpoints"},
		},
		{name: "value of a collection", args: []string{"kv", "cas", "members", "a", "b"}, code: 3, says: []string{"refused INVALID_ARGUMENT"}},
		{name: "unknown command", args: []string{"kv", "fetch"}, code: 2, says: []string{"fetch"}},
	} {
		t.Run(bad.name, func(t *testing.T) {
			endpoint := c.router.addr
			if bad.endpoint != "" {
				endpoint = bad.endpoint
			}
			bad.check(t, miructl(t, bad.input, endpoint, bad.args...))
		})
	}
	if got := c.ctl("kv", "get", "kept"); got != "as it is\n" {
		t.Errorf("a refused request changed the key: %q", got)
	}
	c.ctl("kv", "cas", "kept", "as it is", "changed")
	if got := c.ctl("kv", "get", "kept"); got != "changed\n" {
		t.Errorf("the value that was named is there, and the key holds %q", got)
	}
}

func TestEndToEndVersion0IsAFailedConditionWithAdvice(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 1, fewReplicas)
	c.ctl("kv", "put", "kept", "v")
	failed := badRequest{code: 6, says: []string{"never holds", "--if-absent"}}
	for _, line := range []string{"kv put absent v --if-version 0", "kv del kept --if-version 0", "kv txn if-version absent 0 del kept"} {
		failed.check(t, miructl(t, "", c.router.addr, strings.Fields(line)...))
	}
}

func (c badRequest) check(t *testing.T, got answer) {
	t.Helper()
	t.Logf("exit code %d: %.300s", got.code, strings.TrimSpace(got.err))
	if got.code != c.code {
		t.Errorf("exit code %d, want %d", got.code, c.code)
	}
	for _, want := range c.says {
		if !strings.Contains(got.err, want) {
			t.Errorf("does not say %q", want)
		}
	}
}
