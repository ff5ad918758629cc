package importer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

// rdbServer reads an RDB file through a private server, which listens on a socket in a private directory, and never saves.
type rdbServer struct {
	*RDB
	timeout time.Duration // of one request
}

// Read implements Source. The server runs only during the call.
func (f rdbServer) Read(ctx context.Context, prefix string, to *Dataset) error {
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
	server := NewRedis(Connection{network: "unix", Addrs: []string{socket}, Timeout: f.timeout}, f.database)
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

// loadFailures lists the messages that redis-server logs if it cannot load an RDB file, each with an explanation
// for the user.
var loadFailures = []struct{ logged, verdict string }{
	{">>> 'sanitize-dump-payload", "needs Redis 6.2 or newer, which checks what it loads: name one with --redis-server"},
	{"Wrong RDB checksum", "has a wrong checksum: copy it again"},
	{"Can't handle RDB format version", "is of a newer version than this server reads: name a newer one with --redis-server"},
	{"Wrong signature", "is of a format that this server does not read: name the one that wrote it with --redis-server"},
	{"Short read", "is truncated or damaged: copy it again"},
	{"module data I can't load", "holds data of a module: start Redis with the module, and import from that server"},
}

// serve starts a redis-server, and waits until that server has loaded the RDB file.
func (f rdbServer) serve(ctx context.Context, dir, socket string) (stop func(), err error) {
	// The server inherits the file, because a staged one has no name. On macOS it inherits the position too.
	if _, err := f.file.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	if err := os.Symlink("/dev/fd/3", filepath.Join(dir, "dump.rdb")); err != nil {
		return nil, err
	}
	server := exec.CommandContext(ctx, f.Server, "--port", "0", "--unixsocket", socket, "--dir", dir, "--dbfilename", "dump.rdb",
		"--save", "", "--appendonly", "no", "--databases", "1024", "--sanitize-dump-payload", "yes")
	server.ExtraFiles, server.SysProcAttr = []*os.File{f.file}, endWithParent()
	log, err := server.StdoutPipe()
	if err != nil {
		return nil, err
	}
	server.Stderr = server.Stdout
	if err := server.Start(); err != nil {
		return nil, fmt.Errorf("a server of the release that wrote the file may read it: install one, and name it with --redis-server: %w", err)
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
func (f rdbServer) awaitLoad(log io.Reader) error {
	const keptLines = 8
	var last []string
	for lines := bufio.NewScanner(log); lines.Scan(); {
		line := kvtext.Escape(lines.Bytes()) // it may quote the file
		if strings.Contains(strings.ToLower(line), "ready to accept connections") {
			return nil
		}
		for _, failure := range loadFailures {
			if strings.Contains(line, failure.logged) {
				return fmt.Errorf("%s %s\n%s says: %s", f.name, failure.verdict, f.Server, line)
			}
		}
		last = append(last[max(0, len(last)-keptLines+1):], line)
	}
	return fmt.Errorf("%s ended before it had loaded %s: is the file damaged, larger than the memory, or in need of a newer --redis-server? "+
		"Its log ends with:\n%s",
		f.Server, f.name, strings.Join(last, "\n"))
}
