package e2e

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/router/client"
)

// The restore replaces a namespace, so it holds a gate. The large form's outage is longer than stores keep an unused cut.
func TestEndToEndABackupAndARestoreOutlastAnOutageOfS3(t *testing.T) {
	slowtest.Skip(t)
	size, faults := int64(200e6), s3Faults{oneIn: 5, outage: 12 * time.Second}
	if os.Getenv("E2E_FULL") != "" {
		size, faults = 2e9, s3Faults{oneIn: 50, outage: 3 * time.Minute}
	}
	server := startS3(t)
	from, to := console{startCluster(t, 1, 2, fewReplicas), t.TempDir()}, console{startCluster(t, 1, 2, fewReplicas), t.TempDir()}
	from.run("namespace create shop")
	to.run("namespace create shop")
	values := noise(size / noiseBytes)
	values.write(from)
	server.awaitBucket()
	server.awaitWrites()
	const create = "backup create --cut=require --rate 1GiB" // With a rate, it does not yield to the writes above.
	const first, second = " s3://" + s3Bucket + "/first", " s3://" + s3Bucket + "/second"

	steady := server.behindProxy(t, s3Faults{oneIn: faults.oneIn})
	from.begins(create + first + steady.flags).succeeds(size)
	if most := steady.mostRunning.Load(); most < 2 {
		t.Errorf("%d uploads at once", most)
	}

	// One outage stops the restore after it has verified the backup, and another stops a second backup. They overlap.
	faults.outageAtBytes = size + size/2
	reading := server.behindProxy(t, faults)
	restore := to.begins("backup restore --namespace shop --replace --yes --full-speed" + first + reading.flags)
	eventually(t, 10*time.Minute, "the outage of the restore", func() error {
		if reading.outageEnd.Load() == nil && !restore.hasEnded() {
			return fmt.Errorf("%d bytes were read", reading.bytes.Load())
		}
		return nil
	})
	faults.outageAtBytes = size / 10
	writing := server.behindProxy(t, faults)
	backup := from.begins(create + second + writing.flags)
	for _, run := range []*ctlRun{restore, backup} {
		if out := run.succeeds(size); !strings.Contains(out, "waiting for S3") || strings.Contains(out, "starts over") {
			t.Errorf("it should wait, and not start over:\n%s", out)
		}
	}
	t.Logf("injected errors: %d, %d and %d", steady.failures.Load(), reading.failures.Load(), writing.failures.Load())

	values.compare(to)
	from.run("backup ls --verify" + second + server.flags)
	if a, b := server.partTags("first/"), server.partTags("second/"); len(a) < 2 || !slices.Equal(a, b) {
		t.Errorf("the backups of the same keys have the files\n%v\n%v", a, b)
	}
}

// partTags returns the checksums of the data files under a prefix.
func (s s3Server) partTags(prefix string) (tags []string) {
	for object := range s.client.ListObjectsIter(s.t.Context(), s3Bucket, minio.ListObjectsOptions{Prefix: prefix + "part-"}) {
		if object.Err != nil {
			s.t.Fatal(object.Err)
		}
		tags = append(tags, object.ETag)
	}
	return tags
}

const noiseBytes = 50_000

// noise is a number of keys in the namespace shop, whose values do not compress.
type noise int64

func (noise) record(i int64) (key, value []byte) {
	var seed [32]byte
	name := fmt.Appendf(nil, "%09d", i)
	copy(seed[:], name)
	value = make([]byte, noiseBytes)
	rand.NewChaCha8(seed).Read(value)
	return keyspace.Keyspace{Namespace: keyspace.Namespace{Name: "shop"}}.Key(name), value
}

func (noise) open(c console) *client.Client {
	kv, err := client.Open(c.t.Context(), c.router.addr, client.Options{Timeout: time.Minute})
	if err != nil {
		c.t.Fatal(err)
	}
	return kv
}

func (n noise) write(c console) {
	kv := n.open(c)
	defer kv.Close()
	const batch = 20
	for start := int64(0); start < int64(n); start += batch {
		var ops []client.Op
		for i := start; i < min(start+batch, int64(n)); i++ {
			ops = append(ops, client.PutOp(n.record(i)))
		}
		eventually(c.t, 2*time.Minute, "a batch to be written", func() error {
			outcomes, err := kv.BatchWrite(c.t.Context(), ops...)
			if i := slices.IndexFunc(outcomes, func(o client.Outcome) bool { return o.Err != nil }); i >= 0 {
				return outcomes[i].Err
			}
			return err
		})
	}
}

func (n noise) compare(c console) {
	kv := n.open(c)
	defer kv.Close()
	var found int64
	for got, err := range kv.Scan(c.t.Context(), client.Range{Prefix: keyspace.Namespace{Name: "shop"}.Prefix()}) {
		if key, value := n.record(found); err != nil || !bytes.Equal(got.Key, key) || !bytes.Equal(got.Value, value) {
			c.t.Fatalf("in place of key %s, the cluster has %q with %d bytes: %v", key, got.Key, len(got.Value), err)
		}
		found++
	}
	if found != int64(n) {
		c.t.Errorf("%d of %d keys are restored", found, n)
	}
}

// ctlRun is a miructl that runs in the background.
type ctlRun struct {
	t     *testing.T
	cmd   *exec.Cmd
	ended chan struct{}
	// These fields are set once it has ended.
	out  []byte
	err  error
	took time.Duration
}

func (c console) begins(line string) *ctlRun {
	r := &ctlRun{t: c.t, ended: make(chan struct{})}
	r.cmd = exec.CommandContext(c.t.Context(), built(c.t, "miructl"), c.words(line+" --endpoints "+c.pd.addr)...)
	go func() {
		defer close(r.ended)
		began := time.Now()
		r.out, r.err = r.cmd.CombinedOutput()
		r.took = time.Since(began)
	}()
	c.t.Cleanup(func() { <-r.ended })
	return r
}

func (r *ctlRun) hasEnded() bool {
	select {
	case <-r.ended:
		return true
	default:
		return false
	}
}

// succeeds waits for the end, logs the cost of moving so many bytes, and returns the output.
func (r *ctlRun) succeeds(size int64) string {
	r.t.Helper()
	<-r.ended
	if r.err != nil {
		r.t.Fatalf("%v: %v\n%s", r.cmd.Args[1:], r.err, r.out)
	}
	usage := r.cmd.ProcessState.SysUsage().(*syscall.Rusage)
	r.t.Logf("%v: %.1f s, %.1f MB/s, at most %d MiB\n%s", r.cmd.Args[1:3], r.took.Seconds(), float64(size)/1e6/r.took.Seconds(), usage.Maxrss>>10, r.out)
	return string(r.out)
}
