package chart

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

const dockerfile = "deploy/docker/Dockerfile"

// script copies the script that an instruction of the Dockerfile runs, and returns its command.
func (c *container) script(instruction string) []string {
	name := fromFile(c.host.t, dockerfile, `(?m)^`+instruction+` .*\["(.*)"\]$`)
	c.write("/"+name, []byte(fromFile(c.host.t, fromFile(c.host.t, dockerfile, `(?m)^COPY .*(deploy/docker/`+name+`) `), `(?s)(.*)`)), 0o755)
	return []string{"/usr/bin/bash", "/" + name}
}

// imageVolume has the owner and mode of the image's /data, like a new volume of Docker.
func imageVolume(h *host) string {
	dir := filepath.Join(h.dir, "data")
	h.sh(fromFile(h.t, dockerfile, `(install -d .*) /data`)+` "$1"`, dir)
	return dir
}

// dockerRun starts the default command with a single store, as with docker run -u 1001:0.
func dockerRun(h *host, volume string, env ...string) *container {
	c := h.create("miruvor")
	c.hostname, c.env, c.user, c.group = c.ip, env, 1001, 0
	c.mount(volume, "/data", "bind")
	c.start(append(c.script("CMD"), "--stores=1", "--shards=2"))
	return c
}

func awaitReady(c *container) (url string) {
	c.host.until("the playground has begun", func() error { return c.logs("Starting") })
	c.host.until("the container is healthy", func() error { return c.prints("", c.script("HEALTHCHECK")...) })
	return "http://" + c.ip + ":7402"
}

// redisAuth returns the reply to a password without a user.
func redisAuth(c *container, password string) string {
	conn, err := net.Dial("tcp", c.ip+":7401")
	check(c.host.t, err)
	defer conn.Close()
	fmt.Fprintf(conn, "*2\r\n$4\r\nAUTH\r\n$%d\r\n%s\r\n", len(password), password)
	var reply string
	_, err = fmt.Fscan(conn, &reply)
	check(c.host.t, err)
	return reply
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

// expectMember fails unless the list of members leads a client of etcd back to the address that it has named.
func expectMember(t *testing.T, addr, named string) {
	req, err := http.NewRequest(http.MethodPost, "http://"+addr+"/v3/cluster/member/list", strings.NewReader("{}"))
	check(t, err)
	req.Host = named
	resp, err := new(http.Transport).RoundTrip(req)
	check(t, err)
	defer resp.Body.Close()
	var list struct {
		Members []struct{ ClientURLs []string }
	}
	check(t, json.NewDecoder(resp.Body).Decode(&list))
	if got := fmt.Sprint(list.Members); got != "[{[http://"+named+"]}]" {
		t.Errorf("%s: a client of %s gets the members %s", resp.Status, named, got)
	}
}

func TestOneContainerIsADatabase(t *testing.T) {
	isolated(t, func(h *host) {
		ofRoot := dockerRun(h, t.TempDir(), "MIRUVOR_NO_PASSWORD=true")
		if err := ofRoot.main.Wait(); err == nil || ofRoot.logs("chown -R 1001:0") != nil {
			t.Errorf("on a directory of root: %v\n%s", err, ofRoot.output())
		}

		volume := imageVolume(h)
		undecided := dockerRun(h, volume, "MIRUVOR_NO_PASSWORD=false")
		if err := undecided.main.Wait(); err == nil || strings.Count(undecided.output(), "docker run") != 2 {
			t.Errorf("without a choice: %v\n%s", err, undecided.output())
		}

		open := dockerRun(h, volume, "MIRUVOR_NO_PASSWORD=true")
		_, err := client{}.do(http.MethodPut, awaitReady(open)+"/v1/kv/greeting", "hello")
		check(t, err)
		expectConsole(t, "http://"+open.ip+":7402")
		expectMember(t, open.ip+":7407", open.ip+":7407")
		expectMember(t, open.ip+":7407", "localhost:2379") // a published port
		open.stop(syscall.SIGTERM)

		protected := dockerRun(h, volume, "MIRUVOR_PASSWORD=open sesame")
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

		protected.stop(syscall.SIGTERM)
		changed := dockerRun(h, volume, "MIRUVOR_PASSWORD=another")
		awaitReady(changed)
		if now, old := redisAuth(changed, "another"), redisAuth(changed, "open sesame"); now != "+OK" || old != "-WRONGPASS" {
			t.Errorf("AUTH gets %s with the new password, and %s with the old one", now, old)
		}
	})
}

func TestAContainerRestartsItsRouterAndEndsIfThatKeepsDying(t *testing.T) {
	isolated(t, func(h *host) {
		other := h.create("other")
		check(t, other.prints("only the image's default command", other.script("HEALTHCHECK")...))

		volume := imageVolume(h)
		c := dockerRun(h, volume, "MIRUVOR_NO_PASSWORD=true")
		awaitReady(c)
		killRouter := func() error {
			var ready struct{ Routers []struct{ PID int } }
			text, err := os.ReadFile(filepath.Join(volume, "ready.json"))
			if err != nil {
				return err
			}
			check(t, json.Unmarshal(text, &ready))
			return syscall.Kill(ready.Routers[0].PID, syscall.SIGKILL)
		}

		check(t, c.main.Process.Signal(syscall.SIGSTOP)) // it cannot restart the router yet
		check(t, killRouter())
		h.until("the container is unhealthy", func() error {
			return c.prints("the router does not run", append([]string{"sh", "-c", `! "$@"`, "sh"}, c.script("HEALTHCHECK")...)...)
		})
		check(t, c.main.Process.Signal(syscall.SIGCONT))
		if got, err := (client{}).do(http.MethodGet, awaitReady(c)+"/v1/kv/hello", ""); got != "world" {
			t.Errorf("after the restart: %q, %v", got, err)
		}

		h.until("the playground gives up", func() error {
			_ = killRouter() // it may not be back yet
			return c.logs("router ended (signal: killed) after 5 restarts")
		})
		if c.main.Wait() == nil {
			t.Error("the container ends with exit code 0")
		}
	})
}
