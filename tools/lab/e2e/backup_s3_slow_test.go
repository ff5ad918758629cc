package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// nginx takes six data files at once, and is then silent for longer than miructl waits at first.
func TestEndToEndABackupAndARestorePassABufferingProxyBeforeASlowBucket(t *testing.T) {
	slowtest.Skip(t)
	const size, bytesPerSecond = 100e6, 1e6
	server := startS3(t)
	front := startNginx(t, startSharedLink(t, server.client.EndpointURL().Host, bytesPerSecond))
	from, to := console{startCluster(t, 1, 1, fewReplicas), t.TempDir()}, console{startCluster(t, 1, 1, fewReplicas), t.TempDir()}
	from.run("namespace create shop")
	to.run("namespace create shop")
	values := noise(size / noiseBytes)
	values.write(from)
	server.awaitBucket()
	server.awaitWrites()

	at := " s3://" + s3Bucket + "/slow --s3-endpoint http://" + front
	out := from.begins("backup create --cut=require --rate 1GiB" + at).succeeds(size)
	if !strings.Contains(out, "raise --timeout") || strings.Contains(out, "is it running") {
		t.Errorf("it should warn that S3 is slow:\n%s", out)
	}
	to.begins("backup restore --namespace shop --replace --yes --full-speed" + at).succeeds(size)
	values.compare(to)
}

// nginxConfig leaves the buffering and the timeouts at their defaults. Any proxy for S3 must keep the host name, which is
// signed, and accept large bodies.
const nginxConfig = `daemon off;
master_process off;
pid nginx.pid;
events {}
http {
	access_log off;
	client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
	server {
		listen %s;
		client_max_body_size 0;
		location / { proxy_pass http://%s; proxy_set_header Host $http_host; }
	}
}
`

// startNginx returns the address of a reverse proxy.
func startNginx(t *testing.T, upstream string) string {
	nginx, err := exec.LookPath("nginx")
	if err != nil {
		nginx, err = exec.LookPath("/usr/sbin/nginx")
	}
	if err != nil {
		t.Fatalf("scripts/e2e-tools installs nginx: %v", err)
	}
	dir, addr := t.TempDir(), fmt.Sprint("127.0.0.1:", freePorts(t, 1)[0])
	if err := os.WriteFile(dir+"/nginx.conf", fmt.Appendf(nil, nginxConfig, addr, upstream), 0o600); err != nil {
		t.Fatal(err)
	}
	(&process{t: t, spec: proc.Spec{Name: "nginx", Path: nginx, Args: []string{"-p", dir, "-c", "nginx.conf", "-e", "stderr"}, Log: dir + "/log"}}).start()
	eventually(t, time.Minute, "nginx to listen", func() error {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return addr
}

// startSharedLink returns the address of a relay. All its connections share one limit, in both directions.
func startSharedLink(t *testing.T, to string, bytesPerSecond rate.Limit) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	limit := rate.NewLimiter(bytesPerSecond, 64<<10)
	carry := func(into, from net.Conn) {
		defer into.Close()
		io.Copy(pacedWriter{t.Context(), into, limit}, from)
	}
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", to)
			if err != nil {
				near.Close()
				continue
			}
			go carry(far, near)
			go carry(near, far)
		}
	}()
	return listener.Addr().String()
}

type pacedWriter struct {
	ctx   context.Context
	to    io.Writer
	limit *rate.Limiter
}

func (w pacedWriter) Write(b []byte) (int, error) {
	if err := w.limit.WaitN(w.ctx, len(b)); err != nil {
		return 0, err
	}
	return w.to.Write(b)
}
