package importer

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// RDB reads an RDB file by starting a private redis-server, because only Redis knows every version of the file
// format. The server listens on a socket in a private directory, and never saves.
type RDB struct {
	// Path is the path of the RDB file. Program is the executable that loads the file: redis-server, or a compatible
	// server.
	Path, Program string
	Database      Database
	Timeout       time.Duration // the timeout of one request
}

// Changed always reports false, because no client writes to an RDB file during its import.
func (RDB) Changed(context.Context) (bool, error) { return false, nil }

// Close implements Source, and does nothing. Read starts a temporary redis-server, but also stops it before
// returning.
func (RDB) Close() {}

// Read loads the RDB file into a temporary redis-server, and copies the keys with the given prefix from there into
// the snapshot.
func (f RDB) Read(ctx context.Context, prefix string, to *Snapshot) error {
	if err := f.checkStart(); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "miructl-rdb-*")
	if err != nil {
		return temporaryFileError(err)
	}
	defer os.RemoveAll(dir)
	socket := filepath.Join(dir, "socket")
	stop, err := f.serve(ctx, dir, socket)
	if err != nil {
		return err
	}
	defer stop()
	server := newRedis("unix", Connection{Addrs: []string{socket}, Timeout: f.Timeout}, f.Database)
	defer server.Close()
	if err := server.Read(ctx, prefix, to); err != nil {
		return err
	}
	// Count the keys that Redis dropped as expired when it loaded the file. Before Redis 7, INFO lacks this field,
	// and the count is 0.
	expired, _ := strconv.ParseInt(server.info["rdb_last_load_keys_expired"], 10, 64)
	to.Expired += expired
	return nil
}

const isAOF = "is an append-only file, not an RDB file: start Redis on it, and import from that server"

var (
	rdbStart = regexp.MustCompile(`^(REDIS\d{4}|VALKEY\d{3})`)
	// otherFormats lists the first bytes of other kinds of files that a user may mistake for an RDB file, each with
	// an error text.
	otherFormats = []struct{ start, verdict string }{
		{"\x1f\x8b", "is compressed with gzip: unpack it first"},
		{"\x28\xb5\x2f\xfd", "is compressed with zstd: unpack it first"},
		{"PK\x03\x04", "is a zip archive: unpack it first"},
		{"*", isAOF},
		{"#TS:", isAOF},
		{"file ", isAOF}, // the manifest of an append-only file
	}
	// loadFailures lists the messages that redis-server logs if it cannot load an RDB file, each with an explanation
	// for the user.
	loadFailures = []struct{ logged, verdict string }{
		{">>> 'sanitize-dump-payload", "needs Redis 6.2 or newer, which checks what it loads: name one with --redis-server"},
		{"Wrong RDB checksum", "has a wrong checksum: copy it again"},
		{"Can't handle RDB format version", "is of a newer version than this server reads: name a newer one with --redis-server"},
		{"Wrong signature", "is of a format that this server does not read: name the one that wrote it with --redis-server"},
		{"Short read", "is truncated or damaged: copy it again"},
		{"module data I can't load", "holds data of a module: start Redis with the module, and import from that server"},
	}
)

// checkStart reads the beginning of the file, and fails unless it is an RDB file.
func (f RDB) checkStart() error {
	if info, err := os.Stat(f.Path); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file: name the RDB file itself, such as dump.rdb", f.Path)
	}
	file, err := os.Open(f.Path)
	if err != nil {
		return err
	}
	defer file.Close()
	start, err := io.ReadAll(io.LimitReader(file, 512))
	if err != nil {
		return err
	}
	for _, other := range otherFormats {
		if bytes.HasPrefix(start, []byte(other.start)) {
			return fmt.Errorf("%s %s", f.Path, other.verdict)
		}
	}
	// Refuse an append-only file with an RDB preamble. Redis would load only the preamble, without the writes that
	// follow it.
	if bytes.Contains(start, []byte("\x0caof-preamble\xc0\x01")) || bytes.Contains(start, []byte("\x08aof-base\xc0\x01")) {
		return fmt.Errorf("%s %s", f.Path, isAOF)
	}
	if !rdbStart.Match(start) {
		return fmt.Errorf("%s is not an RDB file: redis-cli --rdb FILE makes one", f.Path)
	}
	return nil
}

// serve starts a redis-server, and waits until that server has loaded the RDB file.
func (f RDB) serve(ctx context.Context, dir, socket string) (stop func(), err error) {
	path, err := filepath.Abs(f.Path)
	if err != nil {
		return nil, err
	}
	if err := os.Symlink(path, filepath.Join(dir, "dump.rdb")); err != nil {
		return nil, err
	}
	server := exec.CommandContext(ctx, f.Program, "--port", "0", "--unixsocket", socket, "--dir", dir, "--dbfilename", "dump.rdb",
		"--save", "", "--appendonly", "no", "--databases", "1024", "--sanitize-dump-payload", "yes")
	server.SysProcAttr = endWithParent()
	log, err := server.StdoutPipe()
	if err != nil {
		return nil, err
	}
	server.Stderr = server.Stdout
	if err := server.Start(); err != nil {
		return nil, fmt.Errorf("reading an RDB file needs redis-server: install it, or name it with --redis-server: %w", err)
	}
	stop = func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	}
	if err := f.awaitLoad(log); err != nil {
		stop()
		return nil, errors.Join(context.Cause(ctx), err)
	}
	// Discard the rest of the server's log. The goroutine ends when the server is stopped.
	go func() { _, _ = io.Copy(io.Discard, log) }()
	return stop, nil
}

// awaitLoad reads the server's log until the server is ready. It fails if the log shows that the load has failed, or
// if the log ends first.
func (f RDB) awaitLoad(log io.Reader) error {
	const keptLines = 8
	var last []string
	for lines := bufio.NewScanner(log); lines.Scan(); {
		line := lines.Text()
		if strings.Contains(strings.ToLower(line), "ready to accept connections") {
			return nil
		}
		for _, failure := range loadFailures {
			if strings.Contains(line, failure.logged) {
				return fmt.Errorf("%s %s\n%s says: %s", f.Path, failure.verdict, f.Program, line)
			}
		}
		last = append(last[max(0, len(last)-keptLines+1):], line)
	}
	return fmt.Errorf("%s ended before it had loaded %s: is the file damaged, or larger than the memory? Its log ends with:\n%s",
		f.Program, f.Path, strings.Join(last, "\n"))
}
