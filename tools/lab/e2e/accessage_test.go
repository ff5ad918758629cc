package e2e

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

func TestEndToEndARouterWithOutdatedUsersRefusesClientsIfAskedTo(t *testing.T) {
	t.Parallel()
	c := console{planCluster(t, 1, 1), t.TempDir()}
	c.pd.spec.Args = append(c.pd.spec.Args, "--insecure")
	c.router.spec.Args = append(c.router.spec.Args, "--max-access-age=5s")
	c.begin()
	password := c.save("password", "user add admin --role admin --generate-password")
	c.run("kv put a 1", "auth enable --password-file @password")
	connect := func() (read func() error) {
		client := redis.NewClient(&redis.Options{Addr: c.router.redis, Username: "admin", Password: password, MaxRetries: -1})
		t.Cleanup(func() { client.Close() })
		return func() error { return client.Get(t.Context(), "a").Err() }
	}
	read := connect()
	eventually(t, time.Minute, "a first read", read)

	c.pd.kill()
	eventually(t, time.Minute, "the router to be not ready", func() error {
		if err := c.router.ready(); err == nil || !strings.Contains(err.Error(), "--max-access-age") {
			return errors.Join(errors.New("it does not name the limit"), err)
		}
		return nil
	})
	for connection, read := range map[string]func() error{"an open": read, "a new": connect()} {
		if err := read(); !redis.HasErrorPrefix(err, "LOADING") {
			t.Errorf("a read on %s connection: %v", connection, err)
		}
	}
	page, err := get("http://admin:" + password + "@" + c.router.http + "/v1/kv/a")
	if err != nil || !strings.Contains(page.body, "NOT_READY") {
		t.Errorf("a read by HTTP: %+v, %v", page, err)
	}

	c.pd.start()
	eventually(t, time.Minute, "the router to be ready", c.router.ready)
	eventually(t, time.Minute, "a read after the driver's return", read)
}

// L18: the placement driver moves to an address that only the store knows.
func TestEndToEndACutOffRouterStopsAcceptingARevokedToken(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := console{planCluster(t, 1, 1), t.TempDir()}
	first, second := c.pd.addr, c.anotherPD(t, t.TempDir()).addr
	moveDriver := func(addr string) {
		terminateAll(c.pd)
		c.pd.addr = addr
		c.pd.replaceFlag("--addr", addr)
		c.pd.start()
	}
	c.pd.spec.Args = append(c.pd.spec.Args, "--insecure")
	c.stores[0].replaceFlag("--pd", first+","+second)
	c.begin()
	c.run("user add admin --role admin --no-password")
	revoked, kept := c.save("revoked", "token create admin revoked"), c.save("kept", "token create admin kept")
	c.run("kv put a 1", "auth enable --token-file @kept")
	awaitRead := func(token, want string) {
		t.Helper()
		eventually(t, time.Minute, "a read to get "+want, func() error {
			page, err := get("http://admin:" + token + "@" + c.router.http + "/v1/kv/a")
			if err != nil || !strings.HasPrefix(fmt.Sprint(page.code, " ", page.body), want) {
				return fmt.Errorf("%+v, %w", page, err)
			}
			return nil
		})
	}

	moveDriver(second)
	c.expect("cluster status --token-file @kept", 0, "running")
	awaitRead(revoked, "200")
	// An addition turns away only those who use it.
	awaitRead(c.save("added", "token create admin added --token-file @kept"), "503")
	awaitRead(kept, "200")
	c.expect("token revoke admin revoked --token-file @kept", 0, "has not confirmed")
	awaitRead(revoked, "503")
	expectText(t, fmt.Sprint(c.router.ready()), "has missed a change")

	moveDriver(first)
	awaitRead(kept, "200")
	awaitRead(revoked, "401")
}
