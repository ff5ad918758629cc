package importer

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"

	"github.com/miruvor/miruvor/shard/rdb"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// rdbInput holds the bytes of an RDB file. The decoder jumps, and so needs a plain file. A pipe and a gzipped file are
// therefore staged: they are first copied into a temporary file.
type rdbInput struct {
	name string // for messages
	// file is the plain file. It is nil until "stream" has been staged.
	file   *os.File
	stream io.Reader
	// size is that of the file, or before staging that of the stream. It is -1 for a pipe.
	size int64
	// reached is how much of that size has been read, for the progress bar.
	reached atomic.Int64
	closers []func()
}

var gzipMagic = []byte{0x1f, 0x8b}

func (in *rdbInput) open(ctx context.Context, path string, stdin io.Reader) error {
	in.name, in.size = path, -1
	if path == "-" {
		in.name, in.stream = "standard input", stdin
		return nil
	}
	if err := refuseAppendOnly(path); err != nil {
		return err
	}
	file, err := OpenInterruptibly(ctx, path)
	if err != nil {
		return err
	}
	in.stream, in.closers = file, append(in.closers, func() { file.Close() })
	info, err := file.Stat()
	switch {
	case err != nil:
		return err
	case info.IsDir():
		return fmt.Errorf("%s is a directory: name the RDB file itself, such as dump.rdb", path)
	case !info.Mode().IsRegular():
		return nil
	}
	in.size = info.Size()
	start := make([]byte, len(gzipMagic))
	_, _ = file.ReadAt(start, 0) // the decoder reports a file that is too short or unreadable
	if !bytes.Equal(start, gzipMagic) {
		in.file = file
	}
	return nil
}

// OpenInterruptibly is os.Open, which waits for the writer of a named pipe. After an interrupt, its goroutine ends with
// the process.
func OpenInterruptibly(ctx context.Context, path string) (*os.File, error) {
	var file *os.File
	opened := make(chan error, 1)
	go func() {
		var err error
		file, err = os.Open(path)
		opened <- err
	}()
	select {
	case err := <-opened:
		return file, err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// Close implements Source.
func (in *rdbInput) Close() {
	for _, closer := range in.closers {
		closer()
	}
}

func (in *rdbInput) named(err error) error { return fmt.Errorf("%s %w", in.name, err) }

func (in *rdbInput) isStaged() bool { return in.file != nil }

// stage makes the plain file, unless there is one. It cannot tell whether a pipe has ended too early. The decoder can,
// because an RDB file marks its end.
func (in *rdbInput) stage(ctx context.Context) error {
	if in.isStaged() {
		return nil
	}
	plain, err := unpacked(io.TeeReader(bulk.Interruptible(ctx, in.stream), byteCounter{&in.reached}))
	if err != nil {
		return in.unreadable(err)
	}
	// Other data is refused at once, because it may be endless.
	start, err := plain.Peek(rdb.SignatureBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return in.unreadable(err)
	}
	if err := rdb.CheckSignature(start); err != nil && !errors.As(err, new(rdb.UndecodableError)) {
		return in.named(err)
	}
	spool, err := bulk.NewSpool()
	if err != nil {
		return temporaryFileError(err)
	}
	in.closers = append(in.closers, spool.Close)
	// Without the spool's ReadFrom, its Flush reports the errors of writing alone.
	size, err := io.Copy(struct{ io.Writer }{spool}, plain)
	if err := spool.Flush(); err != nil {
		return temporaryFileError(err)
	}
	if err != nil {
		return in.unreadable(err)
	}
	in.file, in.size = spool.File(), size
	in.reached.Store(0)
	return nil
}

// unpacked returns the data of a stream, which may be gzipped.
func unpacked(stream io.Reader) (*bufio.Reader, error) {
	const bufferBytes = 256 << 10
	raw := bufio.NewReaderSize(stream, bufferBytes)
	switch start, err := raw.Peek(len(gzipMagic)); {
	case err != nil && !errors.Is(err, io.EOF):
		return nil, err
	case !bytes.Equal(start, gzipMagic):
		return raw, nil
	}
	plain, err := gzip.NewReader(raw)
	if err != nil {
		return nil, err
	}
	return bufio.NewReaderSize(plain, bufferBytes), nil
}

func (in *rdbInput) unreadable(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return in.named(errors.New("is truncated: copy it again"))
	}
	return in.named(fmt.Errorf("cannot be read to its end (%w): copy it again", err))
}

type byteCounter struct{ total *atomic.Int64 }

func (c byteCounter) Write(b []byte) (int, error) {
	c.total.Add(int64(len(b)))
	return len(b), nil
}

// appendOnlyPart matches what a server appends to its setting appendfilename.
var appendOnlyPart = regexp.MustCompile(`^\.(manifest|\d+\.(base|incr)\.\w+)$`)

// refuseAppendOnly fails if the path is the directory of an append-only file, or a part of that file. The command in
// the error works on a copy, because a server writes to what it loads.
func refuseAppendOnly(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	dir := path
	if !info.IsDir() {
		dir = filepath.Dir(path)
	}
	entries, _ := os.ReadDir(dir) // the decoder recognizes most parts by their contents too
	for _, entry := range entries {
		name, isManifest := strings.CutSuffix(entry.Name(), ".manifest")
		rest, hasName := strings.CutPrefix(info.Name(), name)
		isPart := hasName && appendOnlyPart.MatchString(rest)
		if !isManifest || (!info.IsDir() && !isPart) {
			continue
		}
		return fmt.Errorf("%s belongs to an append-only file, which only a server can read: import from its server. If that is stopped, start one on a copy:\n"+
			`  copy=$(mktemp -d) && cp -R %s "$copy/appendonlydir" &&`+"\n"+
			`  redis-server --dir "$copy" --appendonly yes --appendfilename %s --bind 127.0.0.1 --port 6390`+"\n"+
			"and then run: miructl import redis 127.0.0.1:6390", path, shellQuoted(dir+"/."), shellQuoted(name))
	}
	return nil
}

func shellQuoted(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }
