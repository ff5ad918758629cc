package disk

import (
	"fmt"
	"path"
	"strings"
	"syscall"
	"time"
)

// Calls is a bit set that selects kinds of I/O calls.
type Calls int

// The kinds of I/O. Reads that the kernel serves from its cache do not reach the disk.
const (
	Reads Calls = 1 << iota
	Writes
	Syncs
	Opens // calls that open existing files
)

// Trouble makes some calls hang, take longer or fail. The zero value is a good disk.
type Trouble struct {
	Calls Calls
	// Files is a pattern for path.Match, relative to the mount point. Empty means all files.
	Files string
	// Once, if true, limits the fault to the first matching I/O call. If any earlier fault has already affected a
	// call on this disk, a fault with Once has no effect at all.
	Once bool

	Hang  bool // calls block until the next SetTrouble or PowerOff
	Delay time.Duration
	Fail  bool // calls fail with EIO
}

func (t Trouble) covers(call Calls, n *node) bool {
	if t.Calls&call == 0 {
		return false
	}
	matches, _ := path.Match(t.Files, n.Path(n.Root())) // a malformed pattern matches nothing
	return matches || t.Files == ""
}

// suffer applies the injected fault to one call, which may then hang, be delayed or fail. It releases the lock while
// the call waits.
func (v *volume) suffer(call Calls, n *node) syscall.Errno {
	t := v.trouble
	if !t.covers(call, n) || (t.Once && v.hits > 0) {
		return 0
	}
	v.hits++
	for t.Hang && v.trouble == t && !v.off {
		v.wake.Wait()
	}
	if t.Delay > 0 {
		v.mu.Unlock()
		time.Sleep(t.Delay) // simulates a slow disk
		v.mu.Lock()
	}
	if t.Fail {
		return syscall.EIO
	}
	return 0
}

func (v *volume) spoil(file string, offset int64) error {
	n := v.root
	for name := range strings.SplitSeq(file, "/") {
		if n = n.entries[name]; n == nil {
			return fmt.Errorf("there is no file %s", file)
		}
	}
	n.badPages = append(n.badPages, offset/pageBytes)
	return nil
}

func (v *volume) read(n *inode, into []byte, offset int64) ([]byte, syscall.Errno) {
	for _, i := range n.badPages {
		if offset < (i+1)*pageBytes && i*pageBytes < offset+int64(len(into)) {
			v.hits++
			return nil, syscall.EIO
		}
	}
	return n.read(into, offset), 0
}
