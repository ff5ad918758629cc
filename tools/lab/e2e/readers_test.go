package e2e

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/client"
)

// consoleWithUsers starts a cluster without TLS. miructl then acts as its administrator, whose password is returned.
func consoleWithUsers(t *testing.T, shards int) (_ console, password string) {
	c := console{planCluster(t, 1, shards), t.TempDir()}
	c.pd.spec.Args = append(c.pd.spec.Args, "--insecure")
	c.begin()
	password = c.save("password", "user add admin --role admin --generate-password")
	c.run("auth enable --password-file @password")
	t.Setenv("MIRUVOR_PASSWORD_FILE", c.dir+"/password")
	return c, password
}

func TestEndToEndAReadersBackupOfABankIsBalanced(t *testing.T) {
	skipIfShort(t)
	const backups = 3
	c, password := consoleWithUsers(t, 8)
	c.save("reader", "user add reader --role readonly --generate-password")
	kv, err := client.Open(t.Context(), c.router.addr, client.Options{User: "admin", Password: password})
	expectNoError(t, err)
	defer kv.Close()
	// Empty accounts with long values lie between the others, so that a backup reads those at different times.
	for i := range 200 {
		_, err := kv.Put(t.Context(), fmt.Appendf(nil, "account/%d-%d", i%100, i), []byte(strings.Repeat("0", 200<<10)))
		expectNoError(t, err)
	}

	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for range 8 {
		writers.Go(func() {
			for ctx.Err() == nil {
				_ = transferAtRandom(ctx, kv, "account/") // a failed transfer keeps the sum too
			}
		})
	}
	for i := range backups {
		c.expect(fmt.Sprintf("backup create @%d --user reader --password-file @reader", i), 0, "")
	}
	stop()
	writers.Wait()

	for i := range backups {
		c.run("kv del-range --all --yes", fmt.Sprintf("backup restore @%d", i))
		if balances := scanInGo(t, kv, "account/"); len(balances) <= 200 || sumOfValues(balances) != 0 {
			t.Errorf("safety violation: backup %d has %d accounts, which add up to %d", i, len(balances), sumOfValues(balances))
		}
	}
}

func TestEndToEndAReaderIsShownOnlyItsOwnKeys(t *testing.T) {
	c, _ := consoleWithUsers(t, 1)
	token := c.save("token", "namespace create shop --with-user")
	c.run("role add public", "role grant public read public/")
	guest := c.save("guest", "user add guest --namespace shop --role public --generate-password")
	login := func(credentials ...string) *redistest.Conn {
		conn := redistest.Dial(t, c.router.redis)
		eventually(t, time.Minute, "the login", func() error { return lacksText(conn.Do(append([]string{"auth"}, credentials...)...), "+OK") })
		return conn
	}

	shop := login(token)
	for _, key := range []string{"session:secret", "public/page"} {
		shop.Do("eval", "local began = os.clock() while os.clock() - began < 0.02 do end", "1", key)
	}
	expectText(t, shop.Do("slowlog", "get"), "session:secret", "public/page")
	if log := login("guest", guest).Do("slowlog", "get"); strings.Contains(log, "secret") || !strings.Contains(log, "public/page") {
		t.Errorf("the guest's slow log is %q", log)
	}

	shop.Do("set", "cart", "full")
	kv, err := client.Open(t.Context(), c.router.addr, client.Options{Token: token})
	expectNoError(t, err)
	defer kv.Close()
	_, err = kv.Put(t.Context(), []byte("{__ns:shop__}0:cart"), []byte("empty"))
	expectNoError(t, err)
	expectText(t, shop.Do("get", "cart"), "full")
}

func TestEndToEndARouterWithoutUsersServesNoForeignHost(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 1)
	c.ctl("kv", "put", "k", "v")
	for host, want := range map[string]int{"localhost": http.StatusOK, "rebound.test": http.StatusForbidden} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+c.router.http+"/v1/kv/k", http.NoBody)
		expectNoError(t, err)
		request.Host, request.Close = host, true
		response, err := new(http.Transport).RoundTrip(request)
		expectNoError(t, err)
		response.Body.Close()
		if response.StatusCode != want {
			t.Errorf("the host %s gets %s", host, response.Status)
		}
	}
}
