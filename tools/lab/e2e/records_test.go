package e2e

import (
	"bufio"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// wordList is Debian's package wamerican-huge, about 350,000 words.
const wordList = "/usr/share/dict/american-english-huge"

const (
	longKeys   = 5_000
	sliceSize  = 20_000 // records in continuous integration
	largeValue = 64 << 10
	mostBytes  = 500 << 20
)

// records is a file for miructl kv load.
type records struct {
	file  string
	lines int
	bytes int64 // of keys and values
}

// realInput writes words and long keys with values of median 100 bytes, one in
// a hundred of 64 KiB: all of them, or a slice in proportion.
func realInput(t *testing.T, whole bool) records {
	t.Helper()
	all := append(words(t), makeLongKeys()...)
	keys := all
	if !whole {
		keys = nil
		for i := range sliceSize {
			keys = append(keys, all[i*len(all)/sliceSize])
		}
	}
	// Shuffled, so that neighbours in the order of keys are not written together.
	r := rand.New(rand.NewPCG(1, 2))
	r.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	made := writeRecords(t, r, keys)
	if made.bytes > mostBytes {
		t.Fatalf("the input has %d bytes, more than %d", made.bytes, mostBytes)
	}
	return made
}

// smallInput writes n records, for tests that need some.
func smallInput(t *testing.T, n int) records {
	t.Helper()
	var keys []string
	for i := range n {
		keys = append(keys, fmt.Sprintf("record/%06d", i))
	}
	return writeRecords(t, rand.New(rand.NewPCG(3, 4)), keys)
}

func words(t *testing.T) []string {
	t.Helper()
	text, err := os.ReadFile(wordList)
	if err != nil {
		t.Skipf("needs Debian's largest word list (apt-get install wamerican-huge): %v", err)
	}
	return strings.Fields(string(text))
}

// makeLongKeys makes keys of 100 to 4,096 bytes, with both ends among them.
func makeLongKeys() []string {
	r := rand.New(rand.NewPCG(5, 6))
	var keys []string
	for i := range longKeys {
		size := 100 + r.IntN(4096-100+1)
		if i < 2 {
			size = []int{100, 4096}[i]
		}
		key := fmt.Appendf(nil, "long/%06d/", i)
		for len(key) < size {
			key = append(key, byte('!'+r.IntN('Z'-'!'))) // printable, no backslash
		}
		keys = append(keys, string(key))
	}
	return keys
}

func writeRecords(t *testing.T, r *rand.Rand, keys []string) records {
	t.Helper()
	file := filepath.Join(t.TempDir(), "records")
	f, err := os.Create(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	out := bufio.NewWriter(f)
	made := records{file: file, lines: len(keys)}
	for i, key := range keys {
		size := largeValue
		if i%100 != 50 {
			// Logarithms of sizes are normally distributed, as those of files are.
			size = min(4096, int(100*math.Exp(r.NormFloat64()*0.8)))
		}
		made.bytes += int64(len(key) + size)
		fmt.Fprintf(out, "%s\t%s\n", key, valueText(r, size))
	}
	if err := out.Flush(); err != nil {
		t.Fatal(err)
	}
	return made
}

// valueText is a value of size bytes as kv scan prints it. One byte in sixteen
// must be escaped.
func valueText(r *rand.Rand, size int) string {
	escapes := []string{`\t`, `\n`, `\\`, `\x00`, `\xff`}
	var b strings.Builder
	for range size {
		if x := r.IntN(16 * 64); x < 64 {
			b.WriteString(escapes[x%len(escapes)])
		} else {
			b.WriteByte(" abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-"[x%64])
		}
	}
	return b.String()
}
