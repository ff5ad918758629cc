package segment

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// BenchmarkWrite is a worker's turn: so many replicas append one entry of
// 200 bytes each, and compact what they no longer need.
func BenchmarkWrite(b *testing.B) {
	for _, frames := range []int{1, 16, 64} {
		b.Run(fmt.Sprintf("frames=%d", frames), func(b *testing.B) { benchmarkWrite(b, frames) })
	}
}

func benchmarkWrite(b *testing.B, n int) {
	s := benchStore(b)
	logs := make([]*raftlog.Log, n)
	frames := make([]raftlog.Frame, n)
	for i := range logs {
		logs[i] = newLog(uint64(i + 1))
		s.write(logs[i].Image())
		frames[i] = logs[i].Append(hardState(term1, 0, 10), nil)
		frames[i].Entries = raftmsg.Entries{{Term: term1, Data: make([]byte, 200)}}.Raft()
	}
	b.ReportAllocs()
	b.SetBytes(int64(200 * n))
	index := uint64(11)
	for b.Loop() {
		for i := range frames {
			*frames[i].Entries[0].Index = index
			frames[i].HardState.Commit = index - 1
			s.writer.Compacted(frames[i].Peer, index-1)
		}
		index++
		s.write(frames...)
	}
}

// BenchmarkRecover reads a log of 64 MiB in entries of 200 bytes.
func BenchmarkRecover(b *testing.B) {
	s := benchStore(b)
	log, next := newLog(1), uint64(11)
	s.write(log.Image())
	for s.writer.total < 64<<20 {
		s.write(log.Append(hardState(term1, 0, next-1), entries(next, 8, term1, 200)))
		next += 8
	}
	s.kill()
	s.start()
	b.SetBytes(64 << 20)
	for b.Loop() {
		found, err := s.dir.Recover(s.manifest)
		s.ok(err)
		if len(found.Persisted) != 1 {
			b.Fatal("lost")
		}
	}
}

// benchStore writes where a store does.
func benchStore(b *testing.B) *store {
	b.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "miruvor-bench-")
	if err != nil {
		b.Skipf("no tmpfs: %v", err)
	}
	b.Cleanup(func() { os.RemoveAll(dir) })
	s := &store{t: b, options: Options{Path: filepath.Join(dir, "log"), Owner: testOwner, Workers: 1}}
	b.Cleanup(s.kill)
	s.start()
	s.begin(nil)
	return s
}
