package etcd

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"google.golang.org/protobuf/proto"
)

// This file reads the data directory of an etcd member that is not running.
//
// If the member crashed, the result may lack its last 100 ms of changes. The driver detects that later, provided that
// a store has the missing changes in its backup copy of etcd's records (R51).

// readMembers reads the list of members from an etcd data directory. "self" is the member to which the directory
// belongs. Both results are nil if that member has never completed a start.
func readMembers(dir string) (self *membership.Member, all []*membership.Member, err error) {
	id, err := readMemberID(dir)
	if err != nil {
		return nil, nil, err
	}
	err = eachInBucket(dir, schema.Members.Name(), func(_, value []byte) error {
		m := &membership.Member{}
		all = append(all, m)
		return json.Unmarshal(value, m)
	})
	// Find the member that owns this data directory. Ignore it if it has no client URL, because then it has never
	// completed a start.
	i := slices.IndexFunc(all, func(m *membership.Member) bool { return uint64(m.ID) == id && len(m.ClientURLs) > 0 })
	if i < 0 || err != nil {
		return nil, nil, err
	}
	return all[i], all, nil
}

// readMemberID returns the ID of the etcd member that owns the data directory. etcd writes this ID at the start of
// each of its log files.
func readMemberID(dir string) (uint64, error) {
	logDir := datadir.ToWALDir(dir)
	names, _ := fs.Glob(os.DirFS(logDir), "*.wal") // the pattern is valid
	if len(names) == 0 {
		return 0, errors.New("etcd has no log")
	}
	f, err := os.Open(filepath.Join(logDir, names[0]))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	decoder := wal.NewDecoder(fileutil.NewFileReader(f))
	var record walpb.Record
	for record.GetType() != wal.MetadataType {
		if err := decoder.Decode(&record); err != nil {
			return 0, err
		}
		if record.GetType() == wal.CrcType {
			decoder.UpdateCRC(record.GetCrc())
		}
	}
	var metadata etcdserverpb.Metadata
	err = proto.Unmarshal(record.Data, &metadata)
	return metadata.GetNodeID(), err
}

// readKeys returns every key in the database of a stopped etcd, with its latest value.
func readKeys(dir string) ([]*mvccpb.KeyValue, error) {
	latest := map[string]*mvccpb.KeyValue{}
	err := eachInBucket(dir, schema.Key.Name(), func(revision, value []byte) error {
		kv := &mvccpb.KeyValue{}
		if err := proto.Unmarshal(value, kv); err != nil {
			return err
		}
		if mvcc.IsTombstone(revision) {
			delete(latest, string(kv.Key))
		} else {
			latest[string(kv.Key)] = kv
		}
		return nil
	})
	return slices.Collect(maps.Values(latest)), err
}

func eachInBucket(dir string, bucket []byte, visit func(key, value []byte) error) error {
	db, err := bbolt.Open(datadir.ToBackendFileName(dir), 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		return err
	}
	defer db.Close()
	return db.View(func(tx *bbolt.Tx) error {
		if b := tx.Bucket(bucket); b != nil {
			return b.ForEach(visit)
		}
		return nil
	})
}
