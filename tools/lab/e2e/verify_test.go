package e2e

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/bits"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The steps are those of docs/operations/verify.md.
func TestEndToEndVerificationFindsAWrongValueAndADamagedBlock(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 1, fewReplicas)
	s := c.stores[2]
	cold := rand.Text() + rand.Text()
	c.ctl("kv", "put", "balance", "1000 coins")
	c.ctl("kv", "put", "cold", cold)
	c.awaitVerdict(0, "good replicas: 3 of 3")

	s.stop()
	s.replaceInWAL("1000 coins", "9000 coins")
	s.start()
	c.ctl("config", "set", "verify.interval", "1s")
	c.healthNames(`differs from the majority (first in "balance")`)
	c.ctl("config", "set", "verify.interval", "24h")
	var store int
	if _, err := fmt.Sscanf(c.awaitVerdict(6, "good replicas: 2 of 3"), "shard 1, store %d: differs", &store); err != nil {
		t.Fatal(err)
	}
	expectText(t, miructl(t, "", c.router.addr, "shard", "rebuild", "1", fmt.Sprint(store%3+1)).err, "no majority")
	expectText(t, c.ctl("shard", "rebuild", "1", fmt.Sprint(store)), "is rebuilt")
	c.awaitVerdict(0, "good replicas: 3 of 3")

	s = c.stores[0]
	s.stop()
	s.start() // writes a table file
	c.awaitVerdict(0, "good replicas: 3 of 3")
	c.awaitVerdict(6, filepath.Base(s.flipBitOf(cold)))
	c.awaitVerdict(0, "good replicas: 3 of 3")
}

// awaitVerdict repeats the verification until it ends with a code and a text, and returns its output.
func (c *cluster) awaitVerdict(code int, text string) (out string) {
	c.t.Helper()
	eventually(c.t, 2*time.Minute, "a verification that says "+text, func() error {
		got := miructl(c.t, "", c.router.addr, "cluster", "verify")
		out = got.out
		if got.code != code || !strings.Contains(out, text) {
			return errors.New(out + got.err)
		}
		return nil
	})
	return out
}

// replaceInWAL changes a value in the first block of RocksDB's log, and corrects the record's checksum.
func (p *process) replaceInWAL(from, to string) {
	p.t.Helper()
	const headBytes, maskDelta = 7, 0xa282ead8 // the head has a u32 checksum, a u16 length and a type
	logs, _ := filepath.Glob(filepath.Join(p.dataDir, "db", "*.log"))
	for _, log := range logs {
		data, _ := os.ReadFile(log)
		at := bytes.Index(data, []byte(from))
		if at < 0 {
			continue
		}
		copy(data[at:], to)
		start, end := 0, 0
		for end <= at {
			start, end = end, end+headBytes+int(binary.LittleEndian.Uint16(data[end+4:]))
		}
		sum := crc32.Checksum(data[start+headBytes-1:end], crc32.MakeTable(crc32.Castagnoli))
		binary.LittleEndian.PutUint32(data[start:], bits.RotateLeft32(sum, -15)+maskDelta)
		if err := os.WriteFile(log, data, 0o600); err != nil {
			p.t.Fatal(err)
		}
		return
	}
	p.t.Fatal("no log has the value")
}
