package playground_test

import (
	"bytes"
	"encoding/binary"
	"encoding/csv"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/client"
)

const wordList = "/usr/share/dict/american-english-huge"

// Debian's word list is loaded in four forms, and a store is killed during that of
// CSV. Each key is then read by each protocol. The expected records do not
// pass through the parser of miructl.
func TestEndToEndTheWordListLoadsHoweverItWasSaved(t *testing.T) {
	words, asItIs := readWords(t)
	want := map[string]string{}
	windows, sheet := []byte("\ufeff"), []byte("\ufeffword\tremark\r\n")
	rows := [][]string{{"key", "value"}}
	for i, word := range words {
		cell := [][2]string{ // as shown, as exported
			{word, word},
			{`say "` + word + `"`, `"say ""` + word + `"""`},
			{word + "\tand\nmore", `"` + word + "\tand\nmore" + `"`},
			{`C:\new\` + word, `C:\new\` + word},
		}[i%4]
		want[word], want["windows/"+word], want["sheet/"+word] = "", strings.ToUpper(word), cell[0]
		windows = fmt.Appendf(windows, "windows/%s\t%s\r\n", word, strings.ToUpper(word))
		sheet = fmt.Appendf(sheet, "sheet/%s\t%s\r\n", word, cell[1])
		want["csv/"+word] = cell[0] + [...]string{"", ", and", "; or"}[i%3]
		rows = append(rows, []string{"csv/" + word, want["csv/"+word]})
	}
	var table bytes.Buffer
	csv.NewWriter(&table).WriteAll(rows)
	// Excel's "Unicode text" is UTF-16.
	sheet, _ = binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune(string(sheet))))

	p := startPlayground(t, "--ephemeral")
	for key := range strings.FieldsSeq(p.run(t, "kv", "scan", "--keys-only")) {
		p.run(t, "kv", "del", key)
	}
	if err := p.ctl("kv", "load", save(t, sheet)).Run(); err == nil || p.run(t, "kv", "scan") != "" {
		t.Fatalf("the export must be refused as a whole without --format: %v", err)
	}
	t.Log("as it is:", p.run(t, "kv", "load", asItIs, "--format", "keys"))
	t.Log("Windows:", p.run(t, "kv", "load", save(t, windows)))
	t.Log("spreadsheet:", p.run(t, "kv", "load", save(t, sheet), "--format", "tsv", "--from-line", "2"))
	t.Log("CSV:", p.loadCSVAndKillAStore(t, table.Bytes()))
	exported, err := csv.NewReader(strings.NewReader(p.run(t, "kv", "scan", "--prefix", "csv/", "--format", "csv", "--header=no"))).ReadAll()
	if err != nil || len(exported) != len(words) || slices.ContainsFunc(exported, func(row []string) bool { return row[1] != want[row[0]] }) {
		t.Errorf("the export of %d words as CSV has %d rows, or other values: %v", len(words), len(exported), err)
	}

	if got := strings.Count(p.run(t, "kv", "scan", "--keys-only"), "\n"); got != len(want) {
		t.Errorf("safety violation: the cluster has %d keys, want %d", got, len(want))
	}
	for protocol, get := range p.getters(t) {
		began := time.Now()
		if err := compare(t, want, get); err != nil {
			t.Fatalf("%s: %v", protocol, err)
		}
		t.Logf("%s: %d records compared in %.1f s", protocol, len(want), time.Since(began).Seconds())
	}
}

// readWords returns words and a file of them: the whole list with E2E_FULL=1,
// else every hundredth word and all that are not ASCII.
func readWords(t *testing.T) (words []string, file string) {
	t.Helper()
	binaries(t)
	text, err := os.ReadFile(wordList)
	if err != nil {
		t.Skipf("needs Debian's largest word list (apt-get install wamerican-huge)\n%v", err)
	}
	all := strings.Fields(string(text))
	if os.Getenv("E2E_FULL") != "" {
		return all, wordList
	}
	for i, word := range all {
		if i%100 == 0 || slices.Max([]byte(word)) >= 0x80 {
			words = append(words, word)
		}
	}
	return words, save(t, []byte(strings.Join(words, "\n")+"\n"))
}

func save(t *testing.T, text []byte) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "words.txt")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// loadCSVAndKillAStore feeds a pipe, so that the load cannot end before the kill.
func (p *running) loadCSVAndKillAStore(t *testing.T, table []byte) string {
	t.Helper()
	var said strings.Builder
	load := p.ctl("kv", "load", "-")
	load.Stdout = &said
	in, err := load.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := load.Start(); err != nil {
		t.Fatal(err)
	}
	defer load.Process.Kill()
	third := len(table) / 3
	in.Write(table[:third]) // fails only if the load has ended, which Wait reports
	waittest.Until(t, "the load has begun", func() bool { return p.run(t, "kv", "scan", "--limit", "1", "--prefix", "csv/") != "" })
	in.Write(table[third : 2*third])
	kill(t, p.ready.Stores[1].PID)
	in.Write(table[2*third:])
	in.Close()
	if err := load.Wait(); err != nil {
		t.Fatalf("load: %v\n%s", err, load.Stderr)
	}
	return said.String()
}

// getter reads a key. A missing key is an answer, not an error.
type getter func(key string) (value []byte, found bool, err error)

const readers = 64

func (p *running) getters(t *testing.T) map[string]getter {
	t.Helper()
	ctx, router := t.Context(), p.ready.Routers[0]
	kv, err := client.Open(ctx, router.GRPC, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	resp := redis.NewClient(&redis.Options{Addr: router.Redis, PoolSize: readers})
	web := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: readers}}
	t.Cleanup(func() {
		kv.Close()
		resp.Close()
		web.CloseIdleConnections()
	})
	return map[string]getter{
		"gRPC": func(key string) ([]byte, bool, error) {
			record, found, err := kv.Get(ctx, []byte(key))
			return record.Value, found, err
		},
		"Redis": func(key string) ([]byte, bool, error) {
			value, err := resp.Get(ctx, key).Bytes()
			if err == redis.Nil {
				return nil, false, nil
			}
			return value, true, err
		},
		"HTTP": func(key string) ([]byte, bool, error) {
			answer, err := web.Get("http://" + router.HTTP + "/v1/kv/" + url.PathEscape(key))
			if err != nil {
				return nil, false, err
			}
			defer answer.Body.Close()
			value, err := io.ReadAll(answer.Body)
			if answer.StatusCode != http.StatusOK && answer.StatusCode != http.StatusNotFound {
				err = fmt.Errorf("%s: %s", answer.Status, value)
			}
			return value, answer.StatusCode == http.StatusOK, err
		},
	}
}

// compare retries errors, because a busy machine causes elections. It never
// retries a wrong answer.
func compare(t *testing.T, want map[string]string, get getter) error {
	group, ctx := errgroup.WithContext(t.Context())
	group.SetLimit(readers)
	for key, value := range want {
		if ctx.Err() != nil {
			break
		}
		group.Go(func() error {
			got, found, err := get(key)
			for began := time.Now(); err != nil && time.Since(began) < time.Minute; {
				t.Logf("%q is read again: %v", key, err)
				time.Sleep(time.Second)
				got, found, err = get(key)
			}
			if err == nil && (!found || string(got) != value) {
				return fmt.Errorf("safety violation: %q holds %q (found: %v), want %q", key, got, found, value)
			}
			return err
		})
	}
	return group.Wait()
}
