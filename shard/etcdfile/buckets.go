package etcdfile

import (
	"crypto/sha256"
	"encoding/binary"
	"io"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// These are etcd's buckets, and the keys in its bucket "meta" that give the revision of its compaction.
const (
	KeyBucket, LeaseBucket, MetaBucket = "key", "lease", "meta"

	ScheduledCompaction, FinishedCompaction = "scheduledCompactRev", "finishedCompactRev"
)

// The key of a change has its revision, an underscore, and its number within the revision. A deletion has a mark after that.
const (
	changeKeyBytes = 17
	deletionMark   = 't'
	leaseKeyBytes  = 8
)

// ChangeKey returns the key of a change in [KeyBucket].
func ChangeKey(revision, sub int64) []byte {
	key := binary.BigEndian.AppendUint64(make([]byte, 0, changeKeyBytes+1), uint64(revision))
	return binary.BigEndian.AppendUint64(append(key, '_'), uint64(sub))
}

// ParseChangeKey is the inverse of [ChangeKey], and also knows the keys of deletions.
func ParseChangeKey(key []byte) (revision int64, deletion, ok bool) {
	deletion = len(key) == changeKeyBytes+1 && key[changeKeyBytes] == deletionMark
	if (len(key) != changeKeyBytes && !deletion) || key[8] != '_' {
		return 0, false, false
	}
	revision = int64(binary.BigEndian.Uint64(key))
	return revision, deletion, revision >= 0
}

func sizeOfLease(id, ttl int64) int64 {
	return int64(elementBytes + leaseKeyBytes + proto.Size(&leasepb.Lease{ID: id, TTL: ttl}))
}

// sizeOfKey takes a key that lacks its value.
func sizeOfKey(kv *mvccpb.KeyValue, valueBytes int) int64 {
	return int64(elementBytes + changeKeyBytes + proto.Size(kv) + 1 + protowire.SizeBytes(valueBytes))
}

// FileBytes returns the size of the snapshot, with its checksum.
func (s *State) FileBytes() int64 { return s.filePages()*pageBytes + sha256.Size }

func (s *State) filePages() int64 {
	const deletionBytes = elementBytes + changeKeyBytes + 1
	return fixedPages + mostPages(s.leaseBytes) + mostPages(s.keyBytes+deletionBytes) + 1 // for MetaBucket
}

// Save writes the snapshot: the leases and the keys, compacted at a revision that is at least the head's. It names no
// storage version, so that every etcd takes the file for one that it can read. The observer, unless nil, gets all first.
func (s *State) Save(out io.Writer, revision int64, observer *Visitor) error {
	hash := sha256.New()
	file := newPageWriter(io.MultiWriter(out, hash), s.filePages())
	leases, keys, meta := tree{file: file}, tree{file: file}, tree{file: file}
	var last, sub int64
	err := s.Visit(Visitor{
		Lease: func(id, ttl int64) error {
			if observer != nil {
				file.fail(observer.Lease(id, ttl))
			}
			return leases.putMessage(binary.BigEndian.AppendUint64(nil, uint64(id)), &leasepb.Lease{ID: id, TTL: ttl})
		},
		Key: func(kv *mvccpb.KeyValue) error {
			if observer != nil {
				file.fail(observer.Key(kv))
			}
			last, sub = kv.ModRevision, sub+1
			return keys.putMessage(ChangeKey(last, sub), kv)
		},
	})
	if err != nil {
		return err
	}
	if last < revision { // etcdutl takes the revision from the changes alone, so add the deletion of no key.
		keys.put(append(ChangeKey(revision, 0), deletionMark), nil)
	}
	meta.put([]byte(FinishedCompaction), ChangeKey(revision, 0))
	meta.put([]byte(ScheduledCompaction), ChangeKey(revision, 0))
	if err := file.finish(keys.bucket(KeyBucket), leases.bucket(LeaseBucket), meta.bucket(MetaBucket)); err != nil {
		return err
	}
	_, err = out.Write(hash.Sum(nil))
	return err
}

// putMessage returns the first error of the file.
func (t *tree) putMessage(key []byte, m proto.Message) error {
	value, err := proto.Marshal(m)
	t.file.fail(err)
	t.put(key, value)
	return t.file.err
}
