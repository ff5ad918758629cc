package rocks_test

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/miruvor/miruvor/kvnode/rocks"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/enginetest"
)

// The test binary is its own victim: started with these, it is a process that
// works on the store in a directory until it is killed.
const (
	childRole = "MIRUVOR_ROCKS_CHILD" // one of the roles below
	childDir  = "MIRUVOR_ROCKS_DIR"

	writer = "writer" // commits the script, prints what it did
	holder = "holder" // opens the store, prints so, sits on it
	filler = "filler" // creates spaces, and prints when it has used up the spares
	namer  = "namer"  // prints the version of RocksDB
)

const scriptSeed = 7

func TestMain(m *testing.M) {
	switch os.Getenv(childRole) {
	case "":
		goleak.VerifyTestMain(m)
	case writer:
		write(os.Getenv(childDir))
	case holder:
		hold(os.Getenv(childDir))
	case filler:
		useUpSpares(os.Getenv(childDir))
	case namer:
		fmt.Println(rocks.Version())
	}
}

// small keeps memtables and log so small that a short life meets flushes, log
// switches and compactions.
func small(dir string) rocks.Config {
	return rocks.Config{
		Dir: dir, MaxFamilies: maxSpaces, SpareFamilies: 2,
		FamilyWriteBufferBytes: 64 << 10, DBWriteBufferBytes: 256 << 10, MaxTotalWALBytes: 1 << 20,
	}
}

// write goes on with the script where the last life ended. It prints
// "committed n" after batch n, and "created s" for a space that it makes and
// drops on the way.
func write(dir string) {
	e, err := rocks.Open(small(dir))
	must(err)
	script := enginetest.Script{Seed: scriptSeed, Spaces: scriptSpaces(e)}
	n, err := script.Survived(e)
	must(err)
	b := e.NewBatch()
	for {
		n++
		script.Fill(b, n)
		must(e.Commit(b, rand.IntN(16) == 0))
		fmt.Println("committed", n)
		if rand.IntN(64) == 0 {
			pass(e)
		}
	}
}

// pass makes a space, which must be empty whatever its family held before, uses
// it and drops it.
func pass(e *rocks.Engine) {
	if rand.IntN(4) == 0 {
		passImported(e)
		return
	}
	passing, err := e.CreateSpace()
	must(err)
	fmt.Println("created", passing)
	view, err := e.View(passing)
	must(err)
	it, err := view.Iterate(nil, nil)
	must(err)
	if it.First() {
		must(fmt.Errorf("space %d begins with %q", passing, it.Key()))
	}
	it.Close()
	view.Release()
	b := e.NewBatch()
	b.Put(passing, fmt.Appendf(nil, "of %d", passing), make([]byte, 1<<10))
	must(e.Commit(b, false))
	b.Release()
	must(e.DropSpace(passing))
	if rand.IntN(2) == 0 {
		_, err = e.Recycle()
		must(err)
	}
}

// passImported makes a space from an ingested file, and drops it.
func passImported(e *rocks.Engine) {
	in, err := e.Import()
	must(err)
	must(in.Add([]byte("imported"), make([]byte, 1<<10)))
	passing, err := in.Finish()
	must(err)
	fmt.Println("created", passing)
	must(e.DropSpace(passing))
}

// scriptSpaces returns the two spaces of the script, which the first life
// makes, and sweeps what a later life left behind.
func scriptSpaces(e *rocks.Engine) []engine.Space {
	const want = 2
	for len(e.Spaces()) < 1+want {
		_, err := e.CreateSpace()
		must(err)
	}
	spaces := e.Spaces()[1:]
	for _, left := range spaces[want:] {
		must(e.DropSpace(left))
	}
	return spaces[:want]
}

func hold(dir string) {
	e, err := rocks.Open(small(dir))
	must(err)
	fmt.Println("open", len(e.Spaces()))
	select {} // until killed
}

// useUpSpares creates one space more than a new store has spares.
func useUpSpares(dir string) {
	e, err := rocks.Open(rocks.Config{Dir: dir, SpareFamilies: fillerSpares})
	must(err)
	for range fillerSpares {
		_, err := e.CreateSpace()
		must(err)
	}
	fmt.Println("manifest", manifestBytes(dir))
	_, err = e.CreateSpace()
	must(err)
	select {} // until killed
}

const fillerSpares = 32

func manifestBytes(dir string) int {
	current, err := os.ReadFile(filepath.Join(dir, "CURRENT"))
	must(err)
	info, err := os.Stat(filepath.Join(dir, strings.TrimSpace(string(current))))
	must(err)
	return int(info.Size())
}

func must(err error) {
	if err != nil {
		fmt.Println("failed", err)
		os.Exit(1)
	}
}

// child is a process that works on a store.
type child struct {
	cmd   *exec.Cmd
	lines *bufio.Scanner
}

func start(t *testing.T, role, dir string) *child {
	t.Helper()
	return startProgram(t, os.Args[0], role, dir)
}

func startProgram(t *testing.T, program, role, dir string) *child {
	t.Helper()
	cmd := exec.Command(program)
	cmd.Env = append(os.Environ(), childRole+"="+role, childDir+"="+dir)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	c := &child{cmd, bufio.NewScanner(out)}
	t.Cleanup(c.kill)
	return c
}

// said reads the next thing that the child says: a word and a number. It is
// false once the child is dead and everything was read.
func (c *child) said(t *testing.T) (word string, number int, ok bool) {
	t.Helper()
	if !c.lines.Scan() {
		return "", 0, false
	}
	if _, err := fmt.Sscan(c.lines.Text(), &word, &number); err != nil {
		t.Fatalf("the child says %q", c.lines.Text())
	}
	return word, number, true
}

// kill kills the child with SIGKILL. What it said before can still be read.
func (c *child) kill() { _ = c.cmd.Process.Kill() }

// wait waits for the end of the child, after all was read.
func (c *child) wait() { _ = c.cmd.Wait() }
