package e2e

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"time"
)

// wallClock is the wall clock of one process of a test. Its monotonic clock is unaffected, as under a step by NTP.
//
// Go does not ask the C library for the time, and time namespaces leave out the wall clock. But time.Now adds a
// constant to the kernel's seconds. So the process runs a private copy of its binary, in which the test changes that
// constant. This works for every program, also for the packaged ones.
type wallClock struct {
	*process
	ahead time.Duration
	// These locate the constant.
	inFile, inMemory int64
}

// secondsFrom1885To1970 is the constant in time.Now.
const secondsFrom1885To1970 = 2_682_288_000

// withWallClock must be called before the process starts, and not in a parallel test: a concurrent fork would keep the
// copy open for writing, so that it could not run.
func (p *process) withWallClock() *wallClock {
	p.t.Helper()
	if runtime.GOARCH != "amd64" {
		p.t.Skip("knows the code of time.Now only on amd64")
	}
	c := &wallClock{process: p}
	program, err := os.ReadFile(p.spec.Path)
	c.must(err)
	code := append(c.constant(), 0x48, 0x01) // ADDQ follows
	if n := bytes.Count(program, code); n != 1 {
		p.t.Fatalf("%s has the code of time.Now %d times: compare it with go tool objdump -s '^time.Now$'", p.spec.Path, n)
	}
	c.inFile = int64(bytes.Index(program, code))
	file, err := elf.NewFile(bytes.NewReader(program))
	c.must(err)
	text := file.Section(".text")
	c.inMemory = int64(text.Addr-text.Offset) + c.inFile
	p.spec.Path = filepath.Join(p.t.TempDir(), filepath.Base(p.spec.Path))
	c.must(os.WriteFile(p.spec.Path, program, 0o700))
	return c
}

// step sets the clock of the running process.
func (c *wallClock) step(ahead time.Duration) {
	c.t.Helper()
	c.ahead = ahead
	c.must(c.child.Signal(syscall.SIGSTOP))
	c.writeConstant(fmt.Sprintf("/proc/%d/mem", c.child.Pid()), c.inMemory)
	c.must(c.child.Signal(syscall.SIGCONT))
}

// restart kills the process, and starts it with the clock that it had.
func (c *wallClock) restart() {
	c.t.Helper()
	c.kill()
	c.writeConstant(c.spec.Path, c.inFile)
	c.start()
}

func (c *wallClock) constant() []byte {
	return binary.LittleEndian.AppendUint32(nil, uint32(secondsFrom1885To1970+c.ahead/time.Second))
}

func (c *wallClock) writeConstant(path string, at int64) {
	c.t.Helper()
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	c.must(err)
	defer file.Close()
	_, err = file.WriteAt(c.constant(), at)
	c.must(err)
}

func (c *wallClock) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("the clock of %s: %v", c.spec.Name, err)
	}
}
