package target

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/router/client"
)

// KeysPerRange is the number of keys that a measured transaction over a range reads.
const KeysPerRange = 10

// Ranger is a [KV] that compares ranges in transactions, and reads them at one moment.
type Ranger interface {
	KV
	// List returns the keys and versions of a prefix, from a loose scan that also reads the values.
	List(ctx context.Context, prefix []byte) (Listing, error)
	// PutIfUnchanged gives the listing's key at the index a new value, if the prefix is still as listed. It notes the
	// key's new version in the listing.
	PutIfUnchanged(ctx context.Context, l Listing, index int, value []byte) (applied bool, err error)
	// ScanAndPut is one transaction that reads the records of a prefix, and writes a key. It starts over after a
	// conflict, and returns the values that the committed attempt has read, by key.
	ScanAndPut(ctx context.Context, prefix, key, value []byte) (map[string][]byte, error)
	// ScanSnapshot reads all records of a prefix as they are at one moment, and counts them.
	ScanSnapshot(ctx context.Context, prefix []byte) (records int, err error)
}

var _, _ Ranger = stream{}, etcd{}

// Listing is what a scan has found under a prefix. For etcd, a record's version is the revision of its last change.
type Listing struct {
	Prefix  []byte
	Records []client.Record
	// WithoutRange makes Miruvor compare the versions of the records instead of the range, and so overlook new keys.
	WithoutRange bool
}

func (s stream) List(ctx context.Context, prefix []byte) (Listing, error) {
	l := Listing{Prefix: prefix}
	for record, err := range s.client.Scan(ctx, client.Range{Prefix: prefix, Loose: true}) {
		if err != nil {
			return l, err
		}
		l.Records = append(l.Records, client.Record{Key: record.Key, Version: record.Version})
	}
	return l, nil
}

func (s stream) PutIfUnchanged(ctx context.Context, l Listing, index int, value []byte) (bool, error) {
	txn := client.Txn{Then: []client.Op{client.PutOp(l.Records[index].Key, value)}}
	if l.WithoutRange {
		for _, r := range l.Records {
			txn.If = append(txn.If, client.Compare(r.Key, client.IfVersion(r.Version)))
		}
	} else {
		txn.If = append(txn.If, client.CompareRange(client.Range{Prefix: l.Prefix}, l.Records))
	}
	result, err := s.client.Txn(ctx, txn)
	if err != nil || !result.Succeeded {
		return false, err
	}
	l.Records[index].Version = result.Outcomes[0].Write.Version
	return true, nil
}

func (s stream) ScanAndPut(ctx context.Context, prefix, key, value []byte) (map[string][]byte, error) {
	read := make(map[string][]byte, KeysPerRange)
	err := s.client.Transact(ctx, func(tx *client.Tx) error {
		clear(read)
		for record, err := range tx.Scan(client.Range{Prefix: prefix}) {
			if err != nil {
				return err
			}
			read[string(record.Key)] = record.Value
		}
		tx.Put(key, value)
		return nil
	})
	return read, err
}

func (s stream) ScanSnapshot(ctx context.Context, prefix []byte) (records int, _ error) {
	keys := client.Range{Prefix: prefix}
	snapshot, err := s.client.Snapshot(ctx, keys)
	if err != nil {
		return 0, err
	}
	defer snapshot.Close()
	for _, err := range snapshot.Scan(ctx, keys) {
		if err != nil {
			return records, err
		}
		records++
	}
	return records, nil
}

func (e etcd) List(ctx context.Context, prefix []byte) (Listing, error) {
	l := Listing{Prefix: prefix}
	answer, err := e.client.Get(ctx, string(prefix), clientv3.WithPrefix())
	if err != nil {
		return l, err
	}
	for _, r := range answer.Kvs {
		l.Records = append(l.Records, client.Record{Key: r.Key, Version: uint64(r.ModRevision)})
	}
	return l, nil
}

// PutIfUnchanged sends one comparison, which finds changed and new keys. Unlike Miruvor's, it overlooks deleted ones.
func (e etcd) PutIfUnchanged(ctx context.Context, l Listing, index int, value []byte) (bool, error) {
	var newest uint64
	for _, r := range l.Records {
		newest = max(newest, r.Version)
	}
	result, err := e.putIfUnchangedSince(ctx, int64(newest), l.Prefix, l.Records[index].Key, value)
	if err != nil || !result.Succeeded {
		return false, err
	}
	l.Records[index].Version = uint64(result.Header.Revision)
	return true, nil
}

func (e etcd) putIfUnchangedSince(ctx context.Context, revision int64, prefix, key, value []byte) (*clientv3.TxnResponse, error) {
	unchanged := clientv3.Compare(clientv3.ModRevision(string(prefix)).WithPrefix(), "<", revision+1)
	return e.client.Txn(ctx).If(unchanged).Then(clientv3.OpPut(string(key), string(value))).Commit()
}

func (e etcd) ScanAndPut(ctx context.Context, prefix, key, value []byte) (map[string][]byte, error) {
	for { // The deadline of ctx bounds the attempts.
		answer, err := e.client.Get(ctx, string(prefix), clientv3.WithPrefix())
		if err != nil {
			return nil, err
		}
		result, err := e.putIfUnchangedSince(ctx, answer.Header.Revision, prefix, key, value)
		if err != nil {
			return nil, err
		}
		if !result.Succeeded {
			continue
		}
		read := make(map[string][]byte, len(answer.Kvs))
		for _, r := range answer.Kvs {
			read[string(r.Key)] = r.Value
		}
		return read, nil
	}
}

// EtcdPage is the number of keys in a page of etcd's ScanSnapshot. etcd counts all remaining keys for each page, so
// small pages would be unfair to it.
const EtcdPage = 10_000

func (e etcd) ScanSnapshot(ctx context.Context, prefix []byte) (records int, _ error) {
	start, end := string(prefix), clientv3.GetPrefixRangeEnd(string(prefix))
	var revision int64 // zero asks for the present one
	for {
		page, err := e.client.Get(ctx, start, clientv3.WithRange(end), clientv3.WithRev(revision), clientv3.WithLimit(EtcdPage))
		if err != nil {
			return records, err
		}
		records += len(page.Kvs)
		if !page.More {
			return records, nil
		}
		if revision == 0 {
			revision = page.Header.Revision
		}
		start = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
}
