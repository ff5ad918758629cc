package listen

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

type holder struct {
	name string
	pid  int
}

// holderOf finds the process that listens on the port of addr. It looks up the socket's inode in /proc, and then the
// process that has that inode open. It finds nothing without /proc, or if the process belongs to another user.
func holderOf(addr string) (holder, bool) {
	_, text, err := net.SplitHostPort(addr)
	if err != nil {
		return holder{}, false
	}
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return holder{}, false
	}
	for _, table := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		for _, inode := range listeners(table, uint16(port)) {
			if h, ok := owner(inode); ok {
				return h, true
			}
		}
	}
	return holder{}, false
}

// listeners returns the inodes of the sockets that listen on the port.
func listeners(table string, port uint16) []string {
	f, err := os.Open(table)
	if err != nil {
		return nil
	}
	defer f.Close()

	const (
		local, state, inode = 1, 3, 9 // column numbers in /proc/net/tcp
		listening           = "0A"
	)
	suffix := fmt.Sprintf(":%04X", port)
	var found []string
	for lines := bufio.NewScanner(f); lines.Scan(); {
		col := strings.Fields(lines.Text())
		if len(col) > inode && col[state] == listening && strings.HasSuffix(col[local], suffix) {
			found = append(found, col[inode])
		}
	}
	return found
}

func owner(inode string) (holder, bool) {
	want := "socket:[" + inode + "]"
	links, _ := filepath.Glob("/proc/[0-9]*/fd/*")
	for _, link := range links {
		if target, err := os.Readlink(link); err != nil || target != want {
			continue
		}
		dir := filepath.Dir(filepath.Dir(link))
		pid, err := strconv.Atoi(filepath.Base(dir))
		if err != nil {
			continue
		}
		name, err := os.ReadFile(filepath.Join(dir, "comm"))
		if err != nil {
			name = []byte("a process")
		}
		return holder{strings.TrimSpace(string(name)), pid}, true
	}
	return holder{}, false
}
