package spill

import (
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"os"
	"sort"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Log holds consecutive entries of one replica. It keeps no file open between calls.
type Log struct {
	dir    *Dir
	prefix string
	files  []*file // oldest first
	blocks []block // oldest first
	bytes  atomic.Int64
}

type file struct {
	path  string
	bytes int64
	last  uint64 // the index of the file's last entry
}

// block describes one piece of a spill file. The piece holds consecutive log entries, encoded together as one
// raftmsg.Message.
type block struct {
	file     *file
	offset   int64
	bytes    int
	checksum uint32
	after    raftlog.Position // the position just before the block's first entry
	last     uint64
}

// NewLog returns an empty log, whose file names will begin with the given prefix. Any goroutine may call NewLog.
func (d *Dir) NewLog(prefix string) *Log { return &Log{dir: d, prefix: prefix} }

// Bytes is the size of the log's files.
func (l *Log) Bytes() int64 { return l.bytes.Load() }

// Append adds entries to the log. If they do not directly follow the log's last entry, they replace the whole log.
// After an error the log is empty.
func (l *Log) Append(s raftlog.Slice) error {
	if n := len(l.blocks); n > 0 && l.blocks[n-1].last != s.After.Index {
		if err := l.Clear(); err != nil {
			return err
		}
	}
	for len(s.Entries) > 0 {
		first := s.Limit(l.dir.options.BlockBytes)
		if err := l.appendBlock(first); err != nil {
			return errors.Join(err, l.Clear())
		}
		s = s.From(first.Last().Index)
	}
	return nil
}

func (l *Log) appendBlock(s raftlog.Slice) error {
	data := (&raftmsg.Message{Entries: s.Entries}).Marshal()
	if !l.dir.hasRoom(len(data)) {
		return ErrNoRoom
	}
	f, err := l.fileWithRoom()
	if err != nil {
		return err
	}
	if err := f.append(data); err != nil {
		return err
	}
	f.last = s.Last().Index
	l.blocks = append(l.blocks, block{
		file: f, offset: f.bytes, bytes: len(data), checksum: crc32.Checksum(data, castagnoli), after: s.After, last: f.last,
	})
	f.bytes += int64(len(data))
	l.count(int64(len(data)))
	return nil
}

func (l *Log) fileWithRoom() (*file, error) {
	if n := len(l.files); n > 0 && l.files[n-1].bytes < int64(l.dir.options.BlockBytes)*blocksPerFile {
		return l.files[n-1], nil
	}
	path, err := l.dir.newPath(l.prefix)
	if err != nil {
		return nil, err
	}
	f := &file{path: path}
	l.files = append(l.files, f)
	return f, nil
}

func (f *file) append(data []byte) error {
	out, err := os.OpenFile(f.path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = out.WriteAt(data, f.bytes)
	return errors.Join(err, out.Close())
}

// Read returns spilled entries, starting at index after+1. If the log lacks that entry, the result is empty. Read
// loads whole blocks up to maxBytes, but at least one block. If a block is unreadable, Read clears the whole log and
// returns the error.
func (l *Log) Read(after uint64, maxBytes int) (raftlog.Slice, error) {
	blocks := l.blocks[l.blockAfter(after):]
	if len(blocks) == 0 || after < blocks[0].after.Index {
		return raftlog.Slice{}, nil
	}
	all := raftlog.Slice{After: blocks[0].after}
	for i := range blocks {
		maxBytes -= blocks[i].bytes
		if maxBytes < 0 && i > 0 {
			break
		}
		entries, err := blocks[i].read()
		if err != nil {
			return raftlog.Slice{}, errors.Join(err, l.Clear())
		}
		all.Entries = append(all.Entries, entries...)
	}
	return all.From(after), nil
}

// blockAfter returns the number of the first block with an entry beyond the given index.
func (l *Log) blockAfter(index uint64) int {
	return sort.Search(len(l.blocks), func(i int) bool { return l.blocks[i].last > index })
}

func (b *block) read() ([]*raftpb.Entry, error) {
	in, err := os.Open(b.file.path)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	data := make([]byte, b.bytes)
	if _, err := in.ReadAt(data, b.offset); err != nil {
		return nil, fmt.Errorf("read %s at byte %d: %w", b.file.path, b.offset, err)
	}
	if crc32.Checksum(data, castagnoli) != b.checksum {
		return nil, fmt.Errorf("%s has a wrong checksum at byte %d", b.file.path, b.offset)
	}
	var m raftmsg.Message
	err = m.Unmarshal(data)
	return m.Entries, err
}

// Trim removes the files that hold no entry beyond the given index. A file that cannot be removed stays on the disk
// until the next start.
func (l *Log) Trim(index uint64) error {
	var failed error
	for len(l.files) > 0 && l.files[0].last <= index {
		f := l.files[0]
		l.files = l.files[1:]
		l.blocks = l.blocks[l.blockAfter(f.last):]
		l.count(-f.bytes)
		if err := os.Remove(f.path); !errors.Is(err, os.ErrNotExist) {
			failed = errors.Join(failed, err)
		}
	}
	if len(l.files) == 0 {
		l.files, l.blocks = nil, nil // frees their arrays
	}
	return failed
}

// Clear removes all files of the log.
func (l *Log) Clear() error { return l.Trim(math.MaxUint64) }

func (l *Log) count(bytes int64) {
	l.bytes.Add(bytes)
	l.dir.bytes.Add(bytes)
}
