package e2e

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

const largeStringKey = samplePrefix + "{large}"

func TestEndToEndASmallCommandOnALargeStringMovesFewBytes(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 2, fewReplicas)
	conn, value := redistest.Dial(t, c.router.redis), make([]byte, 2_000_000)
	rand.NewChaCha8([32]byte{}).Read(value)
	conn.Do("set", largeStringKey, string(value))
	for text := range strings.SplitSeq("getbit K 9; getrange K 9 20; set K v nx; expire K 9999; bitcount K 9 20; setrange K 1000000 x; "+
		"bitfield K set u8 0 0 set u8 0 65; bitfield_ro K get u8 9; strlen K", "; ") {
		args := strings.Fields(strings.ReplaceAll(text, "K", largeStringKey))
		for _, args := range [][]string{args, append([]string{"eval", "return redis.call(unpack(ARGV))", "1", largeStringKey}, args...)} {
			c.expectFewBytes(fmt.Sprint(args), func() {
				if reply := conn.Do(args...); reply[0] == '-' {
					t.Fatalf("%q: %s", args, reply)
				}
			})
		}
	}
	value[0], value[1_000_000] = 65, 'x'
	etag := c.expectHTTPValue(http.MethodGet, nil, http.StatusOK, value).Get("ETag")
	c.expectFewBytes("HTTP", func() {
		expectText(t, c.expectHTTPValue(http.MethodHead, nil, http.StatusOK, nil).Get("Content-Length"), "2000000")
		c.expectHTTPValue(http.MethodGet, http.Header{"If-None-Match": {etag}}, http.StatusNotModified, nil)
		c.expectHTTPValue(http.MethodGet, http.Header{"Range": {"bytes=8000-8999"}}, http.StatusPartialContent, value[8000:9000])
		c.expectHTTPValue(http.MethodGet, http.Header{"Range": {"bytes=-5"}}, http.StatusPartialContent, value[len(value)-5:])
	})
	c.expectHTTPValue(http.MethodGet, http.Header{"Range": {"bytes=0-1"}, "If-Range": {`"1"`}}, http.StatusOK, value)

	want, dir := c.samples(), filepath.Join(t.TempDir(), "backup")
	c.ctl("backup", "create", dir)
	c.deleteSamples("")
	c.ctl("backup", "restore", dir)
	c.expectRestored(want)
	c.expectHTTPValue(http.MethodGet, nil, http.StatusOK, value)
}

// expectFewBytes repeats an action until the store and the router write little to files and sockets during it. They also
// write in the background, and the first edit of a string rewrites it.
func (c *cluster) expectFewBytes(what string, act func()) {
	c.t.Helper()
	written := func() (total int) {
		for _, p := range []*process{c.stores[0], c.router} {
			var read, wrote int
			text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", p.child.Pid()))
			if _, err := fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", &read, &wrote); err != nil {
				c.t.Skipf("the kernel does not count the bytes that a process writes: %v", err)
			}
			total += wrote
		}
		return total
	}
	eventually(c.t, time.Minute, what+" to move few bytes", func() error {
		before := written()
		act()
		if moved := written() - before; moved > 100_000 {
			return fmt.Errorf("it moves %d", moved)
		}
		return nil
	})
}

func (c *cluster) expectHTTPValue(method string, header http.Header, status int, want []byte) http.Header {
	c.t.Helper()
	request, _ := http.NewRequestWithContext(c.t.Context(), method, "http://"+c.router.http+"/v1/kv/"+largeStringKey, nil)
	request.Header, request.Close = header, true
	response, err := new(http.Client).Do(request)
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	if got, err := io.ReadAll(response.Body); err != nil || response.StatusCode != status || !bytes.Equal(got, want) {
		c.t.Fatalf("%s %v: got status %d with %d bytes (%v), want %d with %d", method, header, response.StatusCode, len(got), err, status, len(want))
	}
	return response.Header
}

// A store would copy the string for each command, which exceeds the work of a transaction.
func TestEndToEndOneTransactionSetsThousandsOfBitFields(t *testing.T) {
	t.Parallel()
	conn := redistest.Dial(t, startCluster(t, 1, 1, fewReplicas).router.redis)
	conn.Do("setrange", "k", "60000", "x")
	conn.Do("multi")
	for range 2500 {
		conn.Do("bitfield", "k", "incrby", "u16", "0", "1")
	}
	conn.Do("exec")
	expectText(t, conn.Do("bitfield_ro", "k", "get", "u16", "0"), "2500")
}
