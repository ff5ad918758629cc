package e2e

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"
)

// startRspamd starts the filter, and feeds it until stop. A job is added when rspamd has learned one
// spam and one ham, and has run when it has then classified a further message of each kind.
func (c *sentinelCluster) startRspamd(a *application) (stop func()) {
	controller := fmt.Sprint("127.0.0.1:", freePorts(c.t, 1)[0])
	a.start("rspamd", "--no-fork", "--insecure", "--config=rspamd.conf", "--var=DBDIR="+a.dir, "--var=RUNDIR="+a.dir,
		"--var=CONTROLLER="+controller, "--var=TUNNEL="+c.startTunnel(), "--var=PASSWORD="+a.token)
	ledger, err := os.Create(a.ledgerFile())
	if err != nil {
		c.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(c.t.Context())
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Minute}
	const spam = "cheap pills casino bonus winner lottery prize claim money offer"
	const ham = "meeting agenda minutes budget review project schedule draft report quarter"
	post := func(path, words string, n int, want string) bool {
		message := fmt.Sprintf("From: a@example.org\r\nSubject: %s\r\nMessage-ID: <%d@example.org>\r\n\r\n%s %s number%d\r\n", path, n, words, words, n)
		response, err := client.Post("http://"+controller+"/"+path, "text/plain", strings.NewReader(message))
		if err != nil {
			return false
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body)
		return strings.Contains(string(body), want)
	}
	var feeder sync.WaitGroup
	feeder.Go(func() {
		defer ledger.Close()
		var unchecked []int
		for n, ticks := 1, time.Tick(500*time.Millisecond); ctx.Err() == nil; n++ {
			<-ticks
			if post("learnspam", spam, n, `"success":true`) && post("learnham", ham, n, `"success":true`) {
				fmt.Fprintln(ledger, "added", n)
				unchecked = append(unchecked, n)
			}
			if post("checkv2", spam, -n, "BAYES_SPAM") && post("checkv2", ham, -n, "BAYES_HAM") {
				for _, n := range unchecked {
					fmt.Fprintln(ledger, "ran", n)
				}
				unchecked = nil
			}
		}
	})
	stop = func() {
		cancel()
		feeder.Wait()
	}
	c.t.Cleanup(stop)
	return stop
}

// startTunnel stands for stunnel or HAProxy, because rspamd 3.4 has no TLS for Redis. It takes the first
// router that accepts.
func (c *sentinelCluster) startTunnel() (addr string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = l.Close() })
	encryption := c.options("").TLSConfig
	forward := func(client net.Conn) {
		defer client.Close()
		for _, r := range c.routers {
			if router, err := tls.Dial("tcp", r.redis, encryption); err == nil {
				go func() {
					_, _ = io.Copy(router, client)
					_ = router.Close()
				}()
				_, _ = io.Copy(client, router)
				return
			}
		}
	}
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			go forward(client)
		}
	}()
	return l.Addr().String()
}

func (c *sentinelCluster) checkLearned(rspamd *application) {
	client, want := c.clientOf(rspamd, 0), len(rspamd.jobs("added"))
	for _, field := range []string{"learns_spam", "learns_ham"} {
		if n, err := client.HGet(c.t.Context(), "RS", field).Int(); n < want {
			c.t.Errorf("safety violation: %s is %d after %d acknowledged messages: %v", field, n, want, err)
		}
	}
}
