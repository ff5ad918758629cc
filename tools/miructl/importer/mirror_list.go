package importer

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

const (
	// pairPrefix begins the line that says which server and namespace were compared.
	pairPrefix = "# "
	// maxListedLine bounds a line of --keys-file. It is this large because the file also lists Redis keys that are
	// too long for the cluster.
	maxListedLine = 1 << 30
)

// describePair returns the first line of a keyList, which identifies the Redis server and the namespace that were
// compared.
func describePair(runID string, namespaceID uint64) string {
	return fmt.Sprintf("%sRedis run_id %s, namespace ID %d", pairPrefix, runID, namespaceID)
}

// keyList writes the file of --differences-file. The first line identifies the server and the namespace
// (describePair). A line "database<TAB>escaped key" follows for each key. If the path is empty, the methods do
// nothing.
//
// The file is created before the comparison, so that a bad path fails early. The file gets its final name only when
// it is complete, so that a repair never uses a partial list.
type keyList struct {
	path string
	file *os.File
}

func createKeyList(path string) (keyList, error) {
	if path == "" {
		return keyList{}, nil
	}
	if _, err := os.Lstat(path); err == nil {
		return keyList{}, fmt.Errorf("--differences-file must name a new file, and %s exists", path)
	}
	file, err := os.CreateTemp(filepath.Dir(path), ".differences-*")
	if err != nil {
		return keyList{}, fmt.Errorf("--differences-file %s: %w", path, errors.Unwrap(err))
	}
	return keyList{path, file}, nil
}

func (l keyList) save(pair string, found []Mismatch) error {
	if l.file == nil {
		return nil
	}
	out := bufio.NewWriter(l.file)
	fmt.Fprintln(out, pair)
	for _, m := range found {
		fmt.Fprintf(out, "%d\t%s\n", m.Database, kvtext.Escape([]byte(m.Name)))
	}
	if err := errors.Join(out.Flush(), l.file.Close()); err != nil {
		return fmt.Errorf("--differences-file: %w", err)
	}
	return os.Rename(l.file.Name(), l.path)
}

// discard removes a list that was not saved.
func (l keyList) discard() {
	if l.file != nil {
		l.file.Close()
		_ = os.Remove(l.file.Name())
	}
}

// readKeyList reads a file that keyList has written. The second result is the line that identifies the Redis server
// and the namespace, or "" if the file has no such line.
func readKeyList(path string) (keys []Key, pair string, err error) {
	if path == "" {
		return nil, "", nil
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, "", fmt.Errorf("--keys-file: %w", err)
	}
	defer file.Close()
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, maxListedLine)
	number := 1
	for ; lines.Scan(); number++ {
		if number == 1 && bytes.HasPrefix(lines.Bytes(), []byte(pairPrefix)) {
			pair = lines.Text()
			continue
		}
		key, ok := parseListedKey(lines.Bytes())
		if !ok {
			return nil, "", exit.Misuse(fmt.Errorf("--keys-file, line %d: give a database from 0 to %d, a tab and a key, as --differences-file writes them",
				number, keyspace.Databases-1))
		}
		if len(keys) == MaxMismatches {
			return nil, "", exit.Misuse(fmt.Errorf("--keys-file has more than %d keys: leave it out to compare all", MaxMismatches))
		}
		keys = append(keys, key)
	}
	if err := lines.Err(); err != nil {
		return nil, "", fmt.Errorf("--keys-file, line %d: %w", number, err)
	}
	return keys, pair, nil
}

func parseListedKey(line []byte) (key Key, ok bool) {
	number, escaped, hasTab := bytes.Cut(line, []byte("\t"))
	database, err := strconv.Atoi(string(number))
	if !hasTab || err != nil || database < 0 || database >= keyspace.Databases {
		return key, false
	}
	name, err := kvtext.Unescape(escaped)
	return Key{Database: database, Name: string(name)}, err == nil
}
