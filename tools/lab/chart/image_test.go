package chart

import (
	"net/http"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// dockerRun starts the default command of the Dockerfile on one volume, with a single store.
func dockerRun(h *host, env ...string) *container {
	dockerfile, err := os.ReadFile("../../../deploy/docker/Dockerfile")
	check(h.t, err)
	command := regexp.MustCompile(`(?m)^CMD \["(.*)"\]$`).FindStringSubmatch(string(dockerfile))[1]
	script, err := os.ReadFile("../../../deploy/docker/" + command)
	check(h.t, err)
	c := h.create("miruvor")
	c.hostname, c.env = c.ip, env
	c.write("/"+command, script, 0o755)
	c.mount(h.volume("data"), "/data", "bind")
	c.start([]string{"/usr/bin/bash", "/" + command, "--stores=1", "--shards=2"})
	return c
}

func awaitReady(c *container) (url string) {
	c.host.until("the playground is ready", func() error { return c.logs("Ready after") })
	return "http://" + c.ip + ":7402"
}

// expectConsole asks like a browser at a published port: for localhost, but from another address.
func expectConsole(t *testing.T, url string) {
	req, err := http.NewRequest(http.MethodGet, url+"/console/api/cluster", nil)
	check(t, err)
	req.Host = "localhost:7402"
	req.Header.Set("X-Miruvor-Console", "1")
	resp, err := new(http.Transport).RoundTrip(req)
	check(t, err)
	check(t, resp.Body.Close())
	if resp.StatusCode != http.StatusOK {
		t.Errorf("the console answers %s", resp.Status)
	}
}

func TestOneContainerIsADatabase(t *testing.T) {
	isolated(t, func(h *host) {
		undecided := dockerRun(h, "MIRUVOR_NO_PASSWORD=false")
		if err := undecided.main.Wait(); err == nil || strings.Count(undecided.output(), "docker run") != 2 {
			t.Errorf("without a choice: %v\n%s", err, undecided.output())
		}

		open := dockerRun(h, "MIRUVOR_NO_PASSWORD=true")
		_, err := client{}.do(http.MethodPut, awaitReady(open)+"/v1/kv/greeting", "hello")
		check(t, err)
		expectConsole(t, "http://"+open.ip+":7402")
		open.stop(syscall.SIGTERM)

		protected := dockerRun(h, "MIRUVOR_PASSWORD=open sesame")
		url := awaitReady(protected) + "/v1/kv/greeting"
		if _, err := (client{}).do(http.MethodGet, url, ""); err == nil || !strings.Contains(err.Error(), "401") {
			t.Errorf("the data of the open run, without the password: %v", err)
		}
		if got, err := (client{password: "open sesame"}).do(http.MethodGet, url, ""); got != "hello" {
			t.Errorf("with the password: %q, %v", got, err)
		}
		h.until("the cluster is healthy", func() error { return protected.prints("healthy", "miructl", "cluster", "health") })

		// The router advertises its loopback address, which leads nowhere from here.
		outside := h.create("outside")
		outside.env = protected.env
		for want, words := range map[string]string{"hello": "kv get greeting", "admin": "user ls"} {
			check(t, outside.prints(want, strings.Fields("miructl --timeout=1m --endpoints=miruvor:7400 "+words)...))
		}
	})
}
