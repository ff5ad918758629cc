package e2e

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// curl runs curl against the router and returns the status and the body.
func (c *cluster) curl(path string, args ...string) (string, string) {
	c.t.Helper()
	cmd := exec.Command("curl", append([]string{"-sS", "-m", "20", "-w", "\n%{http_code}", "http://" + c.router.http + path}, args...)...)
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	if err := cmd.Run(); err != nil {
		c.t.Fatalf("curl %s: %v %s", path, err, errOut.String())
	}
	text := out.String()
	at := strings.LastIndexByte(text, '\n')
	return text[at+1:], text[:at]
}

// oversizedPut sends its whole body before it reads the response.
const oversizedPut = `
import sys, urllib.request as u
try:
    u.build_opener(u.ProxyHandler({})).open(u.Request(sys.argv[1], data=b"x" * 4194305, method="PUT"))
except u.HTTPError as e:
    print(e.code)
`

// Typical curl commands work against real processes.
func TestEndToEndCurl(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is not installed")
	}
	c := startCluster(t, 3, 8)
	for _, step := range []struct {
		path         string
		args         []string
		status, body string // body: what it contains
	}{
		{"/v1/kv/greeting", []string{"-X", "PUT", "-d", "hello there"}, "200", `"applied":true`},
		{"/v1/kv/greeting", nil, "200", "hello there"},
		{"/v1/kv/fruit%2Fapple", []string{"-T", "-"}, "200", `"applied":true`}, // an empty upload
		{"/v1/kv/fruit/apple", []string{"-X", "PUT", "--data-binary", "red"}, "200", `"applied":true`},
		{"/v1/kv/fruit/apple", []string{"-X", "PUT", "-d", "no", "-H", "If-None-Match: *"}, "412", `"value":"red"`},
		{"/v1/batch", []string{"-d", `{"operations":[{"op":"put","key":"gone","value":"1","if_version":null}]}`}, "400", "if_version"},
		{"/v1/kv/gone", []string{"-X", "PUT", "-F", "file=x"}, "415", "--data-binary"},
		{"/v1/kv/gone", []string{"-X", "PUT", "-d", "x", "-H", "Content-Encoding: gzip"}, "415", "gzip"},
		{"/v1/kv/gone", []string{"-i"}, "404", "Cache-Control: no-store"},
		{"/v1/kv/gone", nil, "404", `{"found":false}`},
		{"/v1/kv/brief?ttl=1h", []string{"-X", "PUT", "-d", "x"}, "200", `"expires":"`},
		{"/v1/increment/hits?delta=41", []string{"-X", "POST"}, "200", `"value":"41"`},
		{"/v1/increment/hits", []string{"-X", "POST"}, "200", `"value":"42"`},
		{"/v1/increment/greeting", []string{"-X", "POST"}, "409", `"reason":"NOT_AN_INTEGER"`},
		{"/v1/scan?prefix=fruit/", nil, "200", `{"key":"fruit/apple","value":"red","version":"`},
		{"/v1/batch", []string{"-d", `{"operations":[{"op":"put","key":"b","value":"1"},{"op":"get","key":"b"}]}`}, "200", `"found":true,"value":"1"`},
		{
			"/v1/batch",
			[]string{"-d", `{"atomic":true,"operations":[{"op":"put","key":"{t}1","value":"1"},{"op":"put","key":"{t}2","value":"2"}]}`},
			"200", `"applied":true,"answers"`,
		},
		{
			"/v1/batch",
			[]string{"-d", `{"atomic":true,"operations":[{"op":"put","key":"a","value":"1"},{"op":"put","key":"b","value":"2"},` +
				`{"op":"put","key":"c","value":"2"},{"op":"put","key":"d","value":"2"}]}`},
			"200", `"applied":true,"answers"`,
		},
		{"/v1/batch", []string{"-d", `{"one_moment":true,"operations":[{"op":"get","key":"a"},{"op":"get","key":"d"}]}`}, "200", `"found":true,"value":"2"`},
		{"/v1/kv/fruit/apple", []string{"-X", "DELETE"}, "200", `"existed":true`},
		{"/v1/openapi.json", nil, "200", `"openapi"`},
		{"/write/original/works", []string{"-X", "POST"}, "200", "ok"},
		{"/read/original", nil, "200", "works"},
		{"/", nil, "200", "Miruvor"},
	} {
		code, body := c.curl(step.path, step.args...)
		if code != step.status || !strings.Contains(body, step.body) {
			t.Errorf("curl %s %q: %s %s, want %s and %s", step.path, step.args, code, body, step.status, step.body)
		}
	}
	large := filepath.Join(t.TempDir(), "large")
	if err := os.WriteFile(large, bytes.Repeat([]byte{0, 0xff, '\n'}, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	if code, body := c.curl("/v1/kv/large", "-T", large); code != "200" {
		t.Errorf("%s %s", code, body)
	}
	if code, body := c.curl("/v1/kv/large"); code != "200" || body != strings.Repeat("\x00\xff\n", 1<<20) {
		t.Errorf("a value of 3 MiB: %s, %d bytes came back", code, len(body))
	}
	t.Run("urllib", func(t *testing.T) {
		if out := runTool(t, "", tool(t, "python3"), "-c", oversizedPut, "http://"+c.router.http+"/v1/kv/large"); out != "413\n" {
			t.Error(out)
		}
	})
	var known struct {
		Routers []struct{ HTTP string }
	}
	if err := c.queryJSON(&known, "cluster", "status"); err != nil || len(known.Routers) != 1 || known.Routers[0].HTTP != c.router.http {
		t.Errorf("cluster status names %v (%v), and HTTP is served at %s", known.Routers, err, c.router.http)
	}
}

// grpcurl discovers the services by reflection and calls them.
func TestEndToEndGrpcurl(t *testing.T) {
	t.Parallel()
	program := os.Getenv("GRPCURL")
	if program == "" {
		t.Skip("GRPCURL names no grpcurl: make e2e builds one")
	}
	c := startCluster(t, 3, 8)
	const kv = "miruvor.kv.v1.KV"
	for _, step := range []struct {
		request string // "": none
		args    []string
		failed  bool
		says    []string
	}{
		{"", []string{"list"}, false, []string{kv, "miruvor.pd.v1.Discovery", "grpc.health.v1.Health"}},
		{"", []string{"list", kv}, false, []string{kv + ".Put", kv + ".Stream"}},
		{"", []string{"describe", kv + ".Increment"}, false, []string{"rpc Increment ( .miruvor.kv.v1.IncrementRequest ) returns"}},
		{`{"key":"azE=","value":"djE="}`, []string{kv + "/Put"}, false, []string{`"applied": true`, `"version"`}},
		{`{"key":"azI=","value":"djI="}`, []string{kv + "/Put"}, false, []string{`"applied": true`}},
		{`{"key":"azE="}`, []string{kv + "/Get"}, false, []string{`"found": true`, `"value": "djE="`}},
		{`{"prefix":"aw=="}`, []string{kv + "/Scan"}, false, []string{`"djE="`, `"djI="`}},
		{`{"key":"azE=","delta":"1"}`, []string{kv + "/Increment"}, true, []string{"FailedPrecondition", "NOT_AN_INTEGER"}},
		{`{"kex":"azE="}`, []string{kv + "/Get"}, true, []string{`no known field named kex`}},
		{`{"service":"` + kv + `"}`, []string{"grpc.health.v1.Health/Check"}, false, []string{`"SERVING"`}},
	} {
		args := []string{"-plaintext", "-max-time", "20"}
		if step.request != "" {
			args = append(args, "-d", step.request)
		}
		out, err := exec.Command(program, append(append(args, c.router.addr), step.args...)...).CombinedOutput()
		if (err != nil) != step.failed {
			t.Errorf("grpcurl %q %s: %v", step.args, step.request, err)
		}
		for _, want := range step.says {
			if !bytes.Contains(out, []byte(want)) {
				t.Errorf("grpcurl %q %s says\n%s\nand not %s", step.args, step.request, out, want)
			}
		}
	}
}
