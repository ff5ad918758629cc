package e2e

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

const (
	s3Bucket = "backups"
	s3Region = "us-east-1"
	s3KeyID  = "test-key"
)

// A cluster with TLS and users is backed up to a real S3 server, and restored into a new cluster.
func TestEndToEndABackupGoesThroughS3(t *testing.T) {
	server := startS3(t)
	to, _, _ := protectedConsole(t)
	from, _, _ := protectedConsole(t)
	from.run("role add shop", "role grant shop read,write shop/", "kv put shop/1 apple", "kv put other 1",
		"config set store.down-after 30m", "config set placement.isolation zone", "quota set --cluster --keys 1000")
	from.importList("queue", "first", "second")
	from.save("ann", "user add ann --role shop --generate-password")
	from.save("token", "token create ann ci")
	from.save("reader", "user add reader --role readonly --generate-password")
	from.expect("backup create @partial --users --user reader --password-file @reader", 7, "lacks the users")
	from.expect("backup ls @partial", 0, "keys,settings\n")
	server.awaitBucket()
	server.checkErrors(from)
	server.awaitWrites()
	t.Run("continuous", server.followRunbooks)

	at := " s3://" + s3Bucket + "/monday" + server.flags
	from.expect("backup create --users"+at, 0, "holds keys, settings, users")
	from.expect("backup create"+at, 1, "holds a backup already")
	from.expect("backup ls --verify"+at, 0, "verified")
	server.checkInterruptions(from)
	killAll(from.all()...)

	t.Setenv("MIRUVOR_PROFILE", to.dir+"/profile")
	to.expect("backup restore --users "+from.dir+"/partial", 6, "holds no users")
	to.expect("backup restore --users --dry-run"+at, 7, "would be applied: user ann")
	to.expect("backup restore --no-keys --users --existing fail --dry-run"+at, 0, "skipped: setting store.down-after=30m0s: --settings applies it")
	expectText(t, to.ctl(to.words("backup restore --users --allow-incomplete"+at)...),
		"3 keys written", "\napplied: setting store.down-after=30m0s", "not applied: setting placement.isolation=zone: the stores have 0 values",
		"\napplied: user ann", "\napplied: quota of the cluster", "skipped: user admin: you are this user")
	to.expect("config get store.down-after", 0, "30m0s  (default")
	to.expect("kv get shop/1 --user ann --password-file "+from.dir+"/ann", 0, "apple")
	to.expect("kv get queue", 0, "first\nsecond\n")
	to.expect("kv get other --token-file "+from.dir+"/token", 3, "ann")
	to.expect("backup restore --no-keys --users --existing fail"+at, 6, "nothing was restored")
	to.expect("backup restore --merge --users --user reader --password-file "+from.dir+"/reader"+at, 3, "nothing was restored")
	to.expect("backup restore --no-keys --users --existing overwrite --yes"+at, 0, "user ann: replaces")
	to.expect("auth status", 0, "user: admin")

	if err := server.client.RemoveObject(t.Context(), s3Bucket, "monday/miruvor-users.json", minio.RemoveObjectOptions{}); err != nil {
		t.Fatal(err)
	}
	to.expect("backup ls"+at, 6, "miruvor-users.json: the backup is damaged")
}

// importList copies a list from a Redis server.
func (c console) importList(key string, values ...string) {
	addr := redistest.Redis(c.t)
	conn := redistest.Dial(c.t, addr)
	defer conn.Close()
	conn.Do(append([]string{"rpush", key}, values...)...)
	c.run("import redis --merge " + addr)
}

// s3Server is a running SeaweedFS.
type s3Server struct {
	t      *testing.T
	client *minio.Client
	// flags lead miructl to the port with TLS.
	flags string
	// master is the address of the part that assigns space.
	master string
}

// startS3 starts a server on loopback, and puts its credentials into the environment.
func startS3(t *testing.T) s3Server {
	built(t, "miructl")
	weed, dir, secret := findWeed(t), t.TempDir(), rand.Text()
	identities := fmt.Sprintf(`{"identities": [{"name": "test", "actions": ["Admin"], "credentials": [{"accessKey": %q, "secretKey": %q}]}]}`, s3KeyID, secret)
	if err := os.WriteFile(dir+"/s3.json", []byte(identities), 0o600); err != nil {
		t.Fatal(err)
	}
	files := tlstest.NewAuthority(t).Node(t)
	args := []string{
		"server", "-s3", "-dir=" + dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
		"-master.volumeSizeLimitMB=8192", "-volume.max=32", "-volume.minFreeSpace=1MiB", "-s3.port.iceberg=0", "-s3.config=" + dir + "/s3.json",
		"-s3.cert.file=" + files.Cert, "-s3.key.file=" + files.Key, "-s3.localSocket=" + dir + "/s3", "-filer.localSocket=" + dir + "/filer",
	}
	names := strings.Fields("s3.port s3.port.https s3.port.grpc master.port master.port.grpc volume.port volume.port.grpc filer.port filer.port.grpc")
	ports := freePorts(t, len(names))
	for i, name := range names {
		args = append(args, fmt.Sprintf("-%s=%d", name, ports[i]))
		if service, isGRPC := strings.CutSuffix(name, ".port.grpc"); isGRPC { // no flag moves these sockets
			t.Cleanup(func() { os.Remove(fmt.Sprintf("/tmp/seaweedfs-%s-grpc-%d.sock", service, ports[i])) })
		}
	}
	t.Setenv("WEED_MASTER_VOLUME_GROWTH_COPY_1", "1") // further volumes would take seconds
	(&process{t: t, spec: proc.Spec{Name: "weed", Path: weed, Args: args, Log: dir + "/log"}}).start()

	t.Setenv("AWS_ACCESS_KEY_ID", s3KeyID)
	t.Setenv("AWS_SECRET_ACCESS_KEY", secret)
	t.Setenv("AWS_SESSION_TOKEN", "")
	t.Setenv("AWS_CONFIG_FILE", dir+"/none")
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	client, err := minio.New(fmt.Sprint("127.0.0.1:", ports[0]), &minio.Options{
		Creds: credentials.NewStaticV4(s3KeyID, secret, ""), Region: s3Region, MaxRetries: 1, Transport: &http.Transport{DisableKeepAlives: true},
	})
	if err != nil {
		t.Fatal(err)
	}
	flags := fmt.Sprintf(" --s3-endpoint https://127.0.0.1:%d --s3-region %s --s3-ca %s", ports[1], s3Region, files.CA)
	return s3Server{t, client, flags, fmt.Sprint("127.0.0.1:", ports[3])}
}

func findWeed(t *testing.T) string {
	installed, _ := filepath.Abs("../../../.cache/seaweedfs/bin/weed")
	for _, name := range []string{installed, "weed"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	const why = "BACKUPS TO S3 ARE NOT TESTED: SeaweedFS is not installed; scripts/e2e-tools installs it with micromamba"
	if os.Getenv("E2E_REQUIRE_S3") != "" {
		t.Fatal(why)
	}
	fmt.Fprintln(os.Stderr, why)
	t.Skip(why)
	return ""
}

func (s s3Server) awaitBucket() {
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Minute)
	defer cancel()
	eventually(s.t, 2*time.Minute, "the S3 server", func() error { return s.client.MakeBucket(ctx, s3Bucket, minio.MakeBucketOptions{}) })
}

// awaitWrites waits out the server's warm-up of 15 s, in which it takes only one write.
func (s s3Server) awaitWrites() {
	eventually(s.t, 2*time.Minute, "the S3 server to take writes", func() error {
		for range 2 {
			if page, err := get("http://" + s.master + "/dir/assign?collection=" + s3Bucket); err != nil || !strings.Contains(page.body, `"fid"`) {
				return fmt.Errorf("%s, %v", page.body, err)
			}
		}
		return nil
	})
}

func (s s3Server) checkErrors(c console) {
	at := " s3://" + s3Bucket + "/other" + s.flags
	c.expect("backup ls"+at, 6, "no backup in s3://backups/other")
	for _, verb := range []string{"backup create", "backup ls"} {
		c.expect(verb+" s3://absent/b"+s.flags, 1, "has no bucket absent")
	}
	c.expect("backup create"+at+" --s3-ca "+tlstest.NewAuthority(s.t).CA(), 1, "give its CA as --s3-ca")
	c.expect(fmt.Sprintf("backup create%s --s3-endpoint http://127.0.0.1:%d", at, freePorts(s.t, 1)[0]), 5, "cannot reach S3")
	right := os.Getenv("AWS_SECRET_ACCESS_KEY")
	s.t.Setenv("AWS_SECRET_ACCESS_KEY", "wrong")
	c.expect("backup create"+at, 1, "refuses the credentials")
	s.t.Setenv("AWS_SECRET_ACCESS_KEY", right)
}

// checkInterruptions stops slow backups by Ctrl-C, which frees the prefix, and by kill -9.
func (s s3Server) checkInterruptions(c console) {
	if got := miructl(s.t, strings.Repeat("v", 500_000), c.pd.addr, "kv", "put", "large", "-", "--stdin"); got.code != 0 {
		s.t.Fatalf("%+v", got)
	}
	at := " s3://" + s3Bucket + "/slow" + s.flags
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGKILL} {
		slow := exec.CommandContext(s.t.Context(), built(s.t, "miructl"), c.words("backup create --rate 1KiB --endpoints "+c.pd.addr+at)...)
		if err := slow.Start(); err != nil {
			s.t.Fatal(err)
		}
		eventually(s.t, 20*time.Second, "the backup to begin", func() error {
			for object := range s.client.ListObjectsIter(s.t.Context(), s3Bucket, minio.ListObjectsOptions{Prefix: "slow/"}) {
				return object.Err
			}
			return os.ErrNotExist
		})
		c.expect("backup create"+at, 1, "is running or was cut off")
		slow.Process.Signal(signal)
		slow.Wait()
		c.expect("backup ls"+at, 6, "no backup in")
		if signal == syscall.SIGINT {
			for object := range s.client.ListObjectsIter(s.t.Context(), s3Bucket, minio.ListObjectsOptions{Prefix: "slow/"}) {
				s.t.Fatalf("Ctrl-C leaves %s, %v", object.Key, object.Err)
			}
		}
	}
}
