package etcdmove

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// maxExcesses is the number of keys and leases beyond a limit that a refusal names.
const maxExcesses = 10

// staged holds the keys of an import in a temporary file, and builds the namespace's records from them.
type staged struct {
	keys etcd.Prefix
	// changes has the encoding of each key's change, after its length.
	changes *bulk.Spool
	count   uint32
	nowMs   uint64
	// leases counts the attached keys. Its entries have no TTL.
	leases map[int64]etcd.Lease
	// bytes is the size of the keys' records.
	bytes int64

	excesses     []string
	moreExcesses int
}

func newStaged(keys etcd.Prefix) (*staged, error) {
	changes, err := bulk.NewSpool()
	return &staged{keys: keys, changes: changes, nowMs: uint64(time.Now().UnixMilli()), leases: map[int64]etcd.Lease{}}, temporaryError(err)
}

// add gives each key a number of its own within its revision. Members do not tell the true order, and no watch can see
// it after the jump.
func (s *staged) add(kv *mvccpb.KeyValue) error {
	switch {
	case len(kv.Key) > etcd.MaxKey:
		s.exceeds("key %s is longer than %d bytes", describe(kv.Key), etcd.MaxKey)
		return nil
	case len(kv.Value) > etcd.MaxValue:
		s.exceeds("the value of key %s is longer than %d bytes", describe(kv.Key), etcd.MaxValue)
		return nil
	}
	if kv.Lease != 0 {
		lease := s.leases[kv.Lease]
		s.leases[kv.Lease] = etcd.Lease{Keys: lease.Keys + 1, KeyBytes: lease.KeyBytes + len(kv.Key)}
	}
	c := etcd.Change{TimeMs: s.nowMs, Key: kv.Key, Value: kv.Value, Entry: etcd.Entry{
		At: etcd.Position{Revision: kv.ModRevision, Sub: s.count}, Create: kv.CreateRevision, Version: kv.Version, Lease: kv.Lease, Size: len(kv.Value),
	}}
	s.count++
	encoded := c.Encode()
	for _, r := range s.recordsOf(&c, encoded) {
		s.bytes += int64(len(r.Key) + len(r.Value))
	}
	_, _ = s.changes.Write(binary.AppendUvarint(nil, uint64(len(encoded)))) // The next write has the error too.
	_, err := s.changes.Write(encoded)
	return temporaryError(err)
}

func (s *staged) exceeds(format string, args ...any) {
	if len(s.excesses) == maxExcesses {
		s.moreExcesses++
		return
	}
	s.excesses = append(s.excesses, fmt.Sprintf(format, args...))
}

// finish fails unless a namespace can hold everything.
func (s *staged) finish(read *contents) error {
	for id, lease := range s.leases {
		if lease.Keys > etcd.MaxKeys || lease.KeyBytes > etcd.MaxKeyBytes {
			s.exceeds("lease %016x has more than %d keys, or more than %d bytes of their names", uint64(id), etcd.MaxKeys, etcd.MaxKeyBytes)
		}
	}
	if read.Revision > etcd.MaxRevision/2 {
		s.exceeds("the revision %d is above %d", read.Revision, etcd.MaxRevision/2)
	}
	if s.moreExcesses > 0 {
		s.excesses = append(s.excesses, fmt.Sprintf("and %d more", s.moreExcesses))
	}
	if len(s.excesses) > 0 {
		return exit.Negative(errors.New("a namespace cannot hold the following, so remove it from the etcd first:\n  " + strings.Join(s.excesses, "\n  ")))
	}
	return temporaryError(s.changes.Flush())
}

// records yields all records but the timers, which the jump sets (E4).
func (s *staged) records(read *contents, historyMs uint64) backup.Records {
	return func(yield func(*kvpb.Record, error) bool) {
		from := bufio.NewReaderSize(io.NewSectionReader(s.changes, 0, 1<<62), 256<<10)
		for range s.count {
			records, err := s.next(from)
			if err != nil {
				yield(nil, temporaryError(err))
				return
			}
			for _, r := range records {
				if !yield(r, nil) {
					return
				}
			}
		}
		for id, ttl := range read.ttls {
			lease := s.leases[id]
			lease.TTL = ttl
			if !yield(&kvpb.Record{Key: s.keys.Lease(id), Value: lease.Encode()}, nil) {
				return
			}
		}
		// There is no history, so trimming need not visit the keys.
		head := etcd.NewHead(historyMs)
		head.Revision, head.Floor, head.Horizon, head.Trimmed = read.Revision, read.Revision, read.Revision, etcd.After(read.Revision)
		yield(&kvpb.Record{Key: s.keys.Head(), Value: head.Encode()}, nil)
	}
}

func (s *staged) next(from *bufio.Reader) ([]*kvpb.Record, error) {
	length, err := binary.ReadUvarint(from)
	if err != nil {
		return nil, err
	}
	encoded := make([]byte, length)
	if _, err := io.ReadFull(from, encoded); err != nil {
		return nil, err
	}
	c, err := etcd.DecodeChange(encoded)
	return s.recordsOf(&c, encoded), err
}

func (s *staged) recordsOf(c *etcd.Change, encoded []byte) []*kvpb.Record {
	records := []*kvpb.Record{{Key: s.keys.Change(c.At), Value: encoded}, {Key: s.keys.Entry(c.Key), Value: c.Entry.Encode()}}
	if c.Lease != 0 {
		records = append(records, &kvpb.Record{Key: s.keys.Attachment(c.Lease, c.Key), Value: etcd.AttachmentValue()})
	}
	return records
}
