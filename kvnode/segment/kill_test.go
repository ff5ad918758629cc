package segment

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftlog"
)

const (
	childEnv  = "SEGMENT_TEST_CHILD"  // directory, boot and seed of a process to be killed
	roundsEnv = "SEGMENT_TEST_ROUNDS" // how many are killed; default 40
)

func TestMain(m *testing.M) {
	if args := os.Getenv(childEnv); args != "" {
		writeUntilKilled(args)
		return
	}
	os.Exit(m.Run())
}

// script is the work of one life: turns that follow from a seed and from what
// the life before had kept, so that two processes can make the same.
type script struct {
	rng  *rand.Rand
	logs []*modelLog
}

func newScript(seed uint64, kept map[ident.PeerID]raftlog.Persisted) *script {
	s := &script{rng: rand.New(rand.NewPCG(seed, 1))}
	for _, p := range slices.Sorted(maps.Keys(kept)) {
		s.logs = append(s.logs, &modelLog{Persisted: kept[p], needed: kept[p].HardState.Commit})
	}
	return s
}

// images are the logs as they are.
func (s *script) images() []raftlog.Frame {
	var images []raftlog.Frame
	for _, log := range s.logs {
		images = append(images, imageFrom(log, log.needed))
	}
	return images
}

// turn makes the frames of a turn and takes them in.
func (s *script) turn() []raftlog.Frame {
	var frames []raftlog.Frame
	for _, log := range s.logs {
		if s.rng.IntN(2) == 0 {
			continue
		}
		f := s.frame(log)
		log.take(f)
		frames = append(frames, f)
	}
	return frames
}

func (s *script) frame(log *modelLog) raftlog.Frame {
	f := raftlog.Frame{Kind: raftlog.Append, Shard: log.Shard, Generation: log.Generation, Peer: log.Peer}
	f.HardState = log.HardState
	size := func() int { return s.rng.IntN(2000) }
	switch s.rng.IntN(8) {
	case 0: // another leader overwrites what is not committed
		f.HardState.Term++
		f.Entries = entries(f.HardState.Commit+1, 1+s.rng.IntN(3), f.HardState.Term, size())
	case 1:
		f.HardState.Commit = log.last().Index
	default:
		f.HardState.Commit = max(f.HardState.Commit, log.last().Index-min(3, log.last().Index))
		f.Entries = entries(log.last().Index+1, 1+s.rng.IntN(4), f.HardState.Term, size())
	}
	return f
}

// compact lets the logs forget what is committed.
func (s *script) compact(w *Writer) {
	for _, log := range s.logs {
		log.needed = log.HardState.Commit
		if w != nil {
			w.Compacted(log.Peer, log.needed)
		}
	}
}

// trim keeps the model small: the writer compacts the same.
func (s *script) trim() {
	for _, log := range s.logs {
		if n := log.needed - log.Base.Index; n > 1500 {
			log.Base = raftlog.Position{Index: log.needed - 1000, Term: log.termAt(log.needed - 1000)}
			log.Entries = slices.Clone(log.Entries[n-1000:])
		}
	}
}

// progress is what a process tells of itself, in memory that outlives it.
type progress struct{ begun, done atomic.Uint64 }

func shareProgress(dir string) (*progress, error) {
	f, err := os.OpenFile(filepath.Join(dir, "progress"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if err := f.Truncate(4096); err != nil {
		return nil, err
	}
	page, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, err
	}
	return (*progress)(unsafe.Pointer(&page[0])), nil
}

func killOptions(dir string, boot ident.Boot) Options {
	return Options{
		Path: filepath.Join(dir, "log"), Owner: testOwner, Boot: boot, Workers: 1,
		FileBytes: 64 << 10, BudgetBytes: 1 << 20,
	}
}

// saveRecord and loadRecord stand for RocksDB.
func saveRecord(dir string, v Manifest) error {
	path := filepath.Join(dir, "record")
	if err := os.WriteFile(path+".new", v.Append(nil), 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

func loadRecord(dir string) (Manifest, error) {
	b, err := os.ReadFile(filepath.Join(dir, "record"))
	if err != nil {
		return Manifest{}, err
	}
	return DecodeManifest(b)
}

// writeUntilKilled is the life of a process that is to be killed.
func writeUntilKilled(args string) {
	var dir string
	var boot ident.Boot
	var seed uint64
	if _, err := fmt.Sscanf(args, "%s %d %d", &dir, &boot, &seed); err != nil {
		panic(err)
	}
	said, err := shareProgress(dir)
	if err != nil {
		panic(err)
	}
	d, s, err := resume(dir, boot, seed)
	if err != nil {
		panic(err)
	}
	w, err := beginLife(dir, d, s)
	if err != nil {
		panic(err)
	}
	for n := uint64(1); ; n++ {
		s.compact(w)
		s.trim()
		var frames []raftlog.Frame
		for _, hold := range w.Holders() {
			i := slices.IndexFunc(s.logs, func(l *modelLog) bool { return l.Peer == hold.Peer })
			frames = append(frames, imageFrom(s.logs[i], s.logs[i].needed))
		}
		frames = append(frames, s.turn()...)
		said.begun.Store(n)
		if err := w.Write(frames); err != nil {
			panic(err)
		}
		said.done.Store(n)
		if err := tendLife(dir, w, boot); err != nil {
			panic(err)
		}
	}
}

// resume opens the directory and finds the work to go on with.
func resume(dir string, boot ident.Boot, seed uint64) (*Dir, *script, error) {
	d, err := Open(killOptions(dir, boot))
	if err != nil {
		return nil, nil, err
	}
	v, err := loadRecord(dir)
	if err != nil {
		return nil, nil, err
	}
	found, err := d.Recover(v)
	if err != nil {
		return nil, nil, err
	}
	for _, err := range found.Void {
		return nil, nil, err
	}
	for p, err := range found.Lost {
		return nil, nil, fmt.Errorf("%v: %w", p, err)
	}
	return d, newScript(seed, found.Persisted), nil
}

func beginLife(dir string, d *Dir, s *script) (*Writer, error) {
	w, err := d.Begin(0, s.images())
	if err != nil {
		return nil, err
	}
	if err := saveRecord(dir, Manifest{Boot: d.options.Boot, Sequences: []Span{w.Span()}}); err != nil {
		return nil, err
	}
	if err := w.ConfirmSpan(w.Span()); err != nil {
		return nil, err
	}
	return w, d.Sweep()
}

func tendLife(dir string, w *Writer, boot ident.Boot) error {
	span, changed, err := w.PrepareRotation()
	if err != nil || !changed {
		return err
	}
	if err := saveRecord(dir, Manifest{Boot: boot, Sequences: []Span{span}}); err != nil {
		return err
	}
	return w.ConfirmSpan(span)
}

// A process writes at full speed and is killed at a random time. Recovery finds every
// published turn, and none that had not started.
func TestAKilledProcessLosesNothingThatItPublished(t *testing.T) {
	rounds := 40
	if s := os.Getenv(roundsEnv); s != "" {
		var err error
		if rounds, err = strconv.Atoi(s); err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	if shm, err := os.MkdirTemp("/dev/shm", "miruvor-test-"); err == nil {
		dir = shm
		t.Cleanup(func() { os.RemoveAll(shm) })
	}
	said, err := shareProgress(dir)
	if err != nil {
		t.Fatal(err)
	}
	firstLife(t, dir)

	turns, within, counting, early := uint64(0), 0, 0, 0
	boot := ident.Boot(1)
	for round := range rounds {
		seed := uint64(round)
		boot += 2
		d, before, err := resume(dir, boot-1, seed)
		if err != nil {
			t.Fatalf("safety violation: round %d: before: %v", round, err)
		}
		d.Close()
		said.begun.Store(0)
		said.done.Store(0)
		// Every other one is let come to write, however long that takes here.
		runAndKill(t, dir, boot, seed, func() bool { return round%2 == 0 || said.begun.Load() > 0 })

		d, after, err := resume(dir, boot+1, seed)
		if err != nil {
			t.Fatalf("safety violation: round %d: after turn %d: %v", round, said.done.Load(), err)
		}
		d.Close()
		boot++
		counting += check(t, round, said, before, after)
		turns += said.done.Load()
		if said.begun.Load() == 0 {
			early++
		}
		if said.begun.Load() > said.done.Load() {
			within++
		}
	}
	t.Logf("%d kills: %d turns were published; %d kills came within a write, %d of them when it counted already; %d before the first turn",
		rounds, turns, within, counting, early)
	if turns == 0 {
		t.Fatal("no process lived long enough to write")
	}
}

func firstLife(t *testing.T, dir string) {
	t.Helper()
	kept := map[ident.PeerID]raftlog.Persisted{}
	for i := range uint64(4) {
		f := newLog(i + 1).Image()
		kept[f.Peer] = raftlog.Persisted{Shard: f.Shard, Generation: 1, Peer: f.Peer, Base: f.Base, HardState: f.HardState}
	}
	d, err := Open(killOptions(dir, 1))
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	w, err := beginLife(dir, d, newScript(0, kept))
	if err != nil {
		t.Fatal(err)
	}
	w.Close()
}

// runAndKill starts a process and kills it a random while after it is ripe.
func runAndKill(t *testing.T, dir string, boot ident.Boot, seed uint64, ripe func() bool) {
	t.Helper()
	child := exec.Command(os.Args[0])
	child.Env = append(os.Environ(), fmt.Sprintf("%s=%s %d %d", childEnv, dir, boot, seed))
	var stderr bytes.Buffer
	child.Stderr = &stderr
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	for late := time.Now().Add(time.Minute); !ripe() && time.Now().Before(late); {
		time.Sleep(100 * time.Microsecond)
	}
	time.Sleep(time.Duration(rand.IntN(40_000)) * time.Microsecond) // the moment is the test's input
	_ = child.Process.Kill()
	_ = child.Wait()
	if stderr.Len() > 0 {
		t.Fatalf("the process failed before it was killed: %s", stderr.String())
	}
}

// check compares what was found with what the process said, and returns 1 if
// it was killed between publishing a turn and saying so.
func check(t *testing.T, round int, said *progress, model, found *script) int {
	t.Helper()
	begun, done := said.begun.Load(), said.done.Load()
	for range done {
		model.compact(nil)
		model.trim()
		model.turn()
	}
	d := model.unlike(found)
	if d == "" {
		return 0
	}
	if begun == done+1 {
		model.compact(nil)
		model.trim()
		model.turn()
		if d = model.unlike(found); d == "" {
			return 1
		}
	}
	t.Fatalf("safety violation: round %d: %d turns were begun and %d published: %s", round, begun, done, d)
	return 0
}

func (s *script) unlike(found *script) string {
	if len(s.logs) != len(found.logs) {
		return fmt.Sprintf("%d replicas, of %d", len(found.logs), len(s.logs))
	}
	for i, log := range s.logs {
		if d := log.missing(found.logs[i].Persisted); d != "" {
			return fmt.Sprintf("%v: %s", log.Peer, d)
		}
	}
	return ""
}
