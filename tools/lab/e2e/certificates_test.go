package e2e

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/net/hop"
	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
)

// tlsCluster has three placement drivers, requires roles, and admits clients without certificates.
type tlsCluster struct {
	*cluster
	drivers []*process
	ca      tlstest.Authority
	node    tlsconfig.Files
}

// A certificate that is about to expire is reported and renewed, then the authority is rotated.
// No request may fail, on old connections or new ones.
func TestEndToEndCertificatesAreReplacedUnderLoad(t *testing.T) {
	skipIfShort(t)
	c := startWithExpiringCertificate(t)
	c.checkMetric("miruvor_tls_issues 1")
	c.checkInternalPorts(c.node, true)
	for _, outsider := range []tlsconfig.Files{c.ca.Client(t, "alice"), c.ca.Anonymous()} {
		c.checkInternalPorts(outsider, false)
		c.checkInternalCallsRefused(outsider)
	}
	former := c.issueNode("former", authority.Days(365))
	load := c.beginVerifiedLoad("--tls-ca=" + c.node.CA)
	stop := c.keepConnecting()
	defer stop()

	dir := "--dir=" + string(c.ca.Dir)
	c.ctl("certs", "issue", "node", "127.0.0.1", dir)
	c.checkMetric("miruvor_tls_issues 0")
	c.ctl("certs", "init", "--rotate", dir)
	c.checkInternalPorts(c.issueNode("next", authority.Days(365)), true)
	c.checkInternalPorts(former, true)
	c.ctl("certs", "issue", "node", "127.0.0.1", "--days=500", dir)
	c.checkMetric(fmt.Sprintf(`miruvor_tls_expiry_timestamp_seconds{of="certificate"} %g`, float64(c.config(c.node).Certificates[0].Leaf.NotAfter.Unix())))
	c.ctl("certs", "init", "--drop-old", dir)
	c.checkInternalPorts(former, false)
	c.checkInternalPorts(c.node, true)

	// A restart makes the others open new connections.
	c.stores[0].stop()
	c.stores[0].start()
	c.awaitHealthy()
	load.finish()
}

func startWithExpiringCertificate(t *testing.T) *tlsCluster {
	c := &tlsCluster{ca: tlstest.NewAuthority(t)}
	c.cluster, c.drivers = planDrivers(t)
	c.node = c.issueNode("node", authority.Validity{From: time.Now().AddDate(-1, 0, 0), Until: time.Now().AddDate(0, 0, 9)})
	profile := filepath.Join(t.TempDir(), "profile.yaml")
	c.must(os.WriteFile(profile, []byte("tls_ca: "+c.node.CA), 0o600))
	t.Setenv("MIRUVOR_PROFILE", profile)
	for _, p := range c.daemons() {
		p.spec.Args = append(p.spec.Args, "--tls-ca="+c.node.CA, "--tls-cert="+c.node.Cert, "--tls-key="+c.node.Key,
			"--tls-require-role", "--tls-client-auth=optional")
		p.start()
	}
	eventually(t, time.Minute, "an issue from every process", func() error {
		s, err := c.status()
		if s.ShardsWithLeader < 8 || strings.Count(fmt.Sprint(s.Findings), "node.pem expires on") != len(c.daemons()) {
			return errors.Join(err, fmt.Errorf("%+v", s))
		}
		return c.router.ready()
	})
	return c
}

func (c *tlsCluster) daemons() []*process {
	return append(slices.Concat(c.drivers, c.stores), c.router)
}

func (c *tlsCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *tlsCluster) issueNode(name string, v authority.Validity) tlsconfig.Files {
	template, _ := authority.Node()
	files, err := c.ca.Issue(name, template, v)
	c.must(err)
	return files
}

// config reads the files as a program without our client does.
func (c *tlsCluster) config(files tlsconfig.Files) *tls.Config {
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	text, _ := os.ReadFile(files.CA) // an empty pool fails the handshake
	config.RootCAs.AppendCertsFromPEM(text)
	if files.Cert != "" {
		pair, err := tls.LoadX509KeyPair(files.Cert, files.Key)
		c.must(err)
		config.Certificates = []tls.Certificate{pair}
	}
	return config
}

func (c *tlsCluster) https(files tlsconfig.Files, method, target string) (protocol string, err error) {
	transport := &http.Transport{TLSClientConfig: c.config(files), ForceAttemptHTTP2: method == http.MethodPut, DisableKeepAlives: true}
	defer transport.CloseIdleConnections()
	req, _ := http.NewRequest(method, "https://"+target, nil)
	resp, err := (&http.Client{Transport: transport, Timeout: 30 * time.Second}).Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if resp.StatusCode >= http.StatusMultipleChoices {
		err = errors.New(resp.Status)
	}
	return resp.Proto, err
}

func (c *tlsCluster) checkMetric(line string) {
	c.t.Helper()
	for _, p := range c.daemons() {
		eventually(c.t, time.Minute, p.spec.Name+" to report "+line, func() error {
			page, err := get("http://" + p.metrics + "/metrics")
			if err == nil && !strings.Contains(page.body, line+"\n") {
				err = errors.New("it does not")
			}
			return err
		})
	}
}

var refusedCertificate = regexp.MustCompile(`tls: (bad certificate|certificate required|unknown certificate authority)`)

// checkInternalPorts waits until all ports of stores and etcd serve a client, or send it a TLS alert.
func (c *tlsCluster) checkInternalPorts(files tlsconfig.Files, admitted bool) {
	c.t.Helper()
	await := func(port string, try func() error) {
		eventually(c.t, time.Minute, fmt.Sprintf("%s to admit %q: %v", port, files.Cert, admitted), func() error {
			err := try()
			if (admitted && err == nil) || (!admitted && refusedCertificate.MatchString(fmt.Sprint(err))) {
				return nil
			}
			return errors.Join(errors.New("it does not"), err)
		})
	}
	creds, err := files.Client()
	c.must(err)
	for _, s := range c.stores {
		await(s.spec.Name, func() error {
			ctx, cancel := context.WithCancel(c.t.Context())
			defer cancel()
			_, err := kvpb.NewShardsClient(hop.Caller{Address: s.addr, Credentials: creds}).Serve(ctx)
			return err
		})
	}
	for _, d := range c.drivers {
		for _, arg := range d.spec.Args {
			if flag, addr, _ := strings.Cut(arg, "="); strings.HasPrefix(flag, "--etcd-") {
				await(arg, func() error {
					_, err := c.https(files, http.MethodGet, addr+"/version")
					return err
				})
			}
		}
	}
}

// checkInternalCallsRefused asks followers too, which forward with their own certificate.
func (c *tlsCluster) checkInternalCallsRefused(files tlsconfig.Files) {
	creds, err := files.Client()
	c.must(err)
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	for _, d := range c.drivers {
		conn, err := grpc.NewClient(d.addr, grpc.WithTransportCredentials(creds))
		c.must(err)
		defer conn.Close()
		for _, method := range []string{"Register", "ReplaceStore", "CheckRebuilt", "AnswerKeptCall", "Heartbeat", "WatchRoutes", "AttachRouter"} {
			err := conn.Invoke(ctx, "/miruvor.pd.v1.PD/"+method, &pdpb.RouterAck{}, &pdpb.RouterAck{})
			if !strings.Contains(fmt.Sprint(err), "needs a node certificate") {
				c.t.Errorf("%s at %s with %q: %v", method, d.spec.Name, files.Cert, err)
			}
		}
	}
}

// keepConnecting writes in all protocols, each time over a new connection.
func (c *tlsCluster) keepConnecting() (stop func()) {
	creds, err := client.TLSFiles(c.node.CA, c.node.Cert, c.node.Key)
	c.must(err)
	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		rounds := 0
		for tick := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-tick {
			protocol, err := c.https(c.ca.Anonymous(), http.MethodPut, c.router.http+"/v1/kv/http")
			if err = errors.Join(err, c.putOverGRPC(creds), c.setOverRedis()); err != nil || protocol != "HTTP/2.0" {
				c.t.Errorf("on new connections: %v, %s", err, protocol)
				return
			}
			rounds++
		}
		c.t.Logf("%d new connections in each protocol", rounds)
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// putOverGRPC uses no retrying client, which would hide a failed handshake.
func (c *tlsCluster) putOverGRPC(creds secured) error {
	conn, err := grpc.NewClient(c.router.addr, grpc.WithTransportCredentials(creds))
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = kvpb.NewKVClient(conn).Put(c.t.Context(), &kvpb.PutRequest{Key: []byte("grpc")})
	return err
}

func (c *tlsCluster) setOverRedis() error {
	conn, err := tls.Dial("tcp", c.router.redis, c.config(c.ca.Anonymous()))
	if err != nil {
		return err
	}
	defer conn.Close()
	fmt.Fprint(conn, "SET redis 1\r\n")
	if reply, err := bufio.NewReader(conn).ReadString('\n'); reply != "+OK\r\n" {
		return errors.Join(err, fmt.Errorf("SET: %q", reply))
	}
	return nil
}
