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
	// pairPrefix begins the header line of a --differences-file. That line says which Redis server and which
	// namespace were compared.
	pairPrefix = "# "
	// maxListedLine is the maximum length of a line of --keys-file, in bytes. It is far above Miruvor's limit for
	// keys, because the file can name any key that Redis holds.
	maxListedLine = 1 << 30
)

// describePair returns the header line of a --differences-file.
func describePair(runID string, namespaceID uint64) string {
	return fmt.Sprintf("%sRedis run_id %s, namespace ID %d", pairPrefix, runID, namespaceID)
}

// keyList writes the differing keys to the file that --differences-file names. A header line identifies the Redis
// server and the namespace. A line "database<TAB>escaped key" follows for each key. If the path is empty, the methods
// do nothing.
//
// The file is created under a temporary name before the comparison, so that a bad path fails early. It is renamed
// only when it is complete, so that a later repair never reads a partial list.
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
	ofKeys, _ := SplitMismatches(found) // Every comparison includes the libraries, so they need no line.
	for _, m := range ofKeys {
		fmt.Fprintf(out, "%d\t%s\n", m.Database, kvtext.Escape([]byte(m.Name)))
	}
	if err := errors.Join(out.Flush(), l.file.Close()); err != nil {
		return fmt.Errorf("--differences-file: %w", err)
	}
	return os.Rename(l.file.Name(), l.path)
}

// discard removes the temporary file of the key list. It has no effect once save has given the file its final name.
func (l keyList) discard() {
	if l.file != nil {
		l.file.Close()
		_ = os.Remove(l.file.Name())
	}
}

// readKeyList reads the keys from a file that an earlier run has written with --differences-file. It also returns the
// header line, or "" if there is none.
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
