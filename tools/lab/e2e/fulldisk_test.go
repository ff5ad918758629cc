package e2e

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

func TestEndToEndDeletingEverySecondKeyFreesAFullDisk(t *testing.T) {
	t.Parallel()
	c := planCluster(t, 1, 1)
	c.stores[0].replaceFlag("--data-dir", smallDisk(t, 300<<20))
	c.begin()
	conn, value := redistest.Dial(t, c.router.redis), make([]byte, 128<<10)
	rand.Read(value)

	// A store that has refused a write accepts none until 160 MiB are free. Its own files take 1.5 MiB, so a refusal
	// can last from 138.5 MiB of values on.
	const lastingBytes = 137 << 20
	keys := 0
	eventually(t, 2*time.Minute, "the data to fill the disk", func() error {
		for range 64 {
			if reply := conn.Do("SET", fmt.Sprint(keys), string(value)); !strings.HasPrefix(reply, "+OK") {
				if keys*len(value) < lastingBytes { // a compaction has taken the space for a moment
					break
				}
				return lacksText(reply, "-OOM the disk of store 1 is almost full")
			}
			keys++
		}
		return fmt.Errorf("%d keys were written", keys)
	})
	for key := 0; key < keys; key += 2 {
		expectText(t, conn.Do("DEL", fmt.Sprint(key)), ":1")
	}
	for key := 0; key < keys/2; key += 2 {
		eventually(t, time.Minute, "room for new data", func() error {
			return lacksText(conn.Do("SET", fmt.Sprint("new", key), string(value)), "+OK")
		})
	}
	if !strings.Contains(conn.Do("GET", "1"), string(value)) {
		t.Error("a key that was not deleted has lost its value")
	}
}
