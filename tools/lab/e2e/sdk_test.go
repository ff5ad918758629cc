package e2e

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
)

// sdkRuntime runs the test programs of one SDK.
type sdkRuntime struct {
	name    string
	command []string // with %s for a program's name
}

// sdkRuntimes skips the test unless scripts/sdk tools has run.
func sdkRuntimes(t *testing.T) []sdkRuntime {
	built(t, "miructl")
	root, _ := filepath.Abs("../../..")
	cache, sources := root+"/.cache/sdk", root+"/router/sdk/python"
	if _, err := os.Stat(cache + "/node/dist/test"); err != nil {
		t.Skip("needs the SDKs' tools: make sdk-test")
	}
	python := func(name, path string) sdkRuntime {
		return sdkRuntime{name, []string{"env", "PYTHONPATH=" + sources, path, "-B", sources + "/tests/%s.py"}}
	}
	runtimes := []sdkRuntime{{"node", []string{"node", cache + "/node/dist/test/%s.js"}}, python("python-debian", "/usr/bin/python3")}
	current := cache + "/python/bin/python"
	if _, err := os.Stat(current); err == nil {
		runtimes = append(runtimes, python("python-current", current))
	}
	return runtimes
}

func (r sdkRuntime) program(t *testing.T, name string, args ...string) *exec.Cmd {
	words := slices.Clone(r.command)
	last := len(words) - 1
	words[last] = strings.Replace(words[last], "%s", name, 1)
	return exec.CommandContext(t.Context(), words[0], append(words[1:], args...)...)
}

// sdkCluster has TLS, a user app who may read and write, and the namespaces of sdkLayouts with such a user each.
type sdkCluster struct {
	console
	ca, password string
	variables    map[string]string // of the cases
	tokens       map[string]string // by namespace
	conn         *grpc.ClientConn  // to the router, without credentials
	serverCreds  credentials.TransportCredentials
	splitting    sync.Mutex
}

func startSDKCluster(t *testing.T) *sdkCluster {
	authority := tlstest.NewAuthority(t)
	c := &sdkCluster{ca: authority.CA()}
	c.console, _ = planProtected(t, authority)
	c.stores[0].replaceFlag("--max-replicas", "24") // Each client splits shards.
	c.begin()
	c.password = c.save("app", "user add app --role readwrite --generate-password")
	c.expect("kv put ready 1 --user app --password-file @app", 0, "")
	c.run("namespace create compact", "namespace create spread --spread")
	c.tokens = map[string]string{}
	for _, name := range []string{"compact", "spread"} {
		c.run(fmt.Sprintf("user add %s --namespace %[1]s --role readwrite --no-password", name))
		c.tokens[name] = c.save(name, "token create "+name+" app")
		c.expect("kv put ready 1 --token-file @"+name, 0, "")
	}

	certificate, node := authority.Client(t, "app"), authority.Node(t)
	c.variables = map[string]string{
		"pd": c.pd.addr, "router": c.router.addr, "cert": certificate.Cert, "cert_key": certificate.Key, "foreign_ca": tlstest.NewAuthority(t).CA(),
		"kilobyte": strings.Repeat("v", 1000),
	}
	creds, err := authority.Anonymous().Client()
	if err == nil {
		c.serverCreds, err = credentials.NewServerTLSFromFile(node.Cert, node.Key)
	}
	if err == nil {
		c.conn, err = grpc.NewClient(c.router.addr, callstream.DialOptions(creds)...)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.conn.Close() })
	return c
}

// Each client passes the cases of router/sdk/cases.yaml, and each SDK the tests of its own language.
func TestSDKClientsKeepTheContract(t *testing.T) {
	runtimes, cases, c := sdkRuntimes(t), readSDKCases(t), startSDKCluster(t)
	// The cases mostly wait, so all run at once whatever the number of cores.
	var group sync.WaitGroup
	defer group.Wait()
	group.Go(func() {
		t.Run("go", func(t *testing.T) {
			driver := &goDriver{ctx: t.Context()}
			defer driver.close()
			c.runCases(t, driver, cases)
		})
	})
	for _, runtime := range runtimes {
		group.Go(func() {
			t.Run(runtime.name, func(t *testing.T) {
				c.runCases(t, startDriver(t, runtime), cases)
				t.Run("own tests", func(t *testing.T) { c.runOwnTests(t, runtime, "client_test") })
				t.Run("overlapping calls", func(t *testing.T) { c.runOwnTests(t, runtime, "order_test") })
			})
		})
	}
}

func (c *sdkCluster) runOwnTests(t *testing.T, runtime sdkRuntime, program string) {
	cmd := runtime.program(t, program)
	cmd.Env = append(os.Environ(), "MIRUVOR_ENDPOINTS="+c.router.addr, "MIRUVOR_TLS_CA="+c.ca, "MIRUVOR_USER=app", "MIRUVOR_PASSWORD="+c.password)
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Error(err)
	}
}

// processDriver exchanges lines of JSON with a driver program.
type processDriver struct {
	cmd     *exec.Cmd
	steps   io.Writer
	results *bufio.Reader
}

func startDriver(t *testing.T, runtime sdkRuntime) *processDriver {
	cmd := runtime.program(t, "driver")
	cmd.Stderr = t.Output()
	steps, _ := cmd.StdinPipe()
	results, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context kills it
	return &processDriver{cmd, steps, bufio.NewReader(results)}
}

func (d *processDriver) call(s sdkStep) (result sdkResult) {
	hung := time.AfterFunc(2*stepTimeout, func() { _ = d.cmd.Process.Kill() })
	defer hung.Stop()
	_ = json.NewEncoder(d.steps).Encode(s) // the read fails too
	line, _ := d.results.ReadBytes('\n')
	if err := json.Unmarshal(line, &result); err != nil {
		return sdkResult{"error": fmt.Sprintf("\nthe driver hung or ended: %v", err)} // no pattern matches a line break
	}
	return result
}
