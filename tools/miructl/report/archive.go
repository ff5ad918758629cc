package report

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"io"
	"sync"
	"time"
)

// archive writes files to a .tar.gz stream as they arrive, all below one directory. After a write error, all further
// files are discarded.
type archive struct {
	time time.Time

	mu   sync.Mutex
	gzip *gzip.Writer
	tar  *tar.Writer
	left int // the number of bytes that may still be added
	err  error
}

// Name returns the name of the top directory in a report that was made at the given time.
func Name(at time.Time) string { return "miruvor-report-" + at.UTC().Format("20060102-150405") }

func newArchive(out io.Writer, at time.Time) *archive {
	compressed := gzip.NewWriter(out)
	return &archive{time: at, gzip: compressed, tar: tar.NewWriter(compressed), left: maxArchiveBytes}
}

func (a *archive) add(name string, content []byte) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(content) > a.left {
		return errArchiveFull
	}
	a.left -= len(content)
	a.write(name, content)
	return nil
}

// finish adds the summary, even if that exceeds the archive's size limit, and closes the archive. It must not run
// concurrently with archive.add.
func (a *archive) finish(s Summary) error {
	var text bytes.Buffer
	s.print(&text)
	a.write("summary.txt", text.Bytes())
	return cmp.Or(a.err, a.tar.Close(), a.gzip.Close())
}

func (a *archive) write(name string, content []byte) {
	if a.err == nil {
		a.err = a.tar.WriteHeader(&tar.Header{Name: Name(a.time) + "/" + name, Mode: 0o644, Size: int64(len(content)), ModTime: a.time})
	}
	if a.err == nil {
		_, a.err = a.tar.Write(content)
	}
}
