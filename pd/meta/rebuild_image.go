package meta

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Image is a copy of etcd's records, as raw values by key. Each store keeps one, so that a lost etcd can be rebuilt.
// A new kind of record needs no code here, because by default a rebuild writes records back unchanged.
type Image map[string][]byte

// Contents is the parsed form of an Image.
type Contents struct {
	Cluster    Cluster
	Level      level.Level
	Mode       Mode
	Durability *metapb.Durability
	Access     *pdpb.AccessPolicy
	Stores     []*metapb.Store
	Shards     []*metapb.Shard
}

// Decode parses the records. It fails if a driver of this release could not use them.
func (m Image) Decode() (c Contents, err error) {
	format, err := parseNumber(m[formatKey])
	if err != nil {
		return c, err
	}
	c.Level = level.Of(format)
	if err := level.Check("this placement driver", level.Newest, c.Level); err != nil {
		return c, err
	}
	if err := decodeJSON([]byte(clusterKey), m[clusterKey], &c.Cluster); err != nil {
		return c, err
	}
	if mode := m[modeKey]; mode != nil {
		if err := decodeJSON([]byte(modeKey), mode, &c.Mode); err != nil {
			return c, err
		}
	}
	if c.Durability, err = m.durability(c.Cluster); err != nil {
		return c, err
	}
	if c.Access, err = m.access(); err != nil {
		return c, err
	}
	records, err := decodeRecords(m.under(storePrefix), m.under(shardPrefix), m.under(bootstrapKey))
	for _, s := range records.Stores {
		c.Stores = append(c.Stores, s.Store)
	}
	for _, s := range records.Shards {
		c.Shards = append(c.Shards, s.Shard)
	}
	return c, err
}

func (m Image) under(prefix string) (found []*mvccpb.KeyValue) {
	for _, key := range slices.Sorted(maps.Keys(m)) {
		if strings.HasPrefix(key, prefix) {
			found = append(found, &mvccpb.KeyValue{Key: []byte(key), Value: m[key]})
		}
	}
	return found
}

func (m Image) access() (*pdpb.AccessPolicy, error) {
	policy := &pdpb.AccessPolicy{}
	if m[accessKey] == nil {
		return policy, nil
	}
	return policy, decode([]byte(accessKey), m[accessKey], policy)
}

// EditAccess replaces the access policy in this copy of etcd's records with the callback's result. It does nothing if
// there is no policy.
func (m Image) EditAccess(edit func(*pdpb.AccessPolicy) *pdpb.AccessPolicy) error {
	if m[accessKey] == nil {
		return nil
	}
	policy, err := m.access()
	if err != nil {
		return err
	}
	return m.put(accessKey, edit(policy))
}

func (m Image) put(key string, record proto.Message) error {
	value, err := encode(record)
	m[key] = []byte(value)
	return err
}

// Rebuilt returns the records to write when a lost etcd is rebuilt. The result is a copy of m with three changes:
//   - It has the given store and shard records.
//   - Future leadership terms get numbers above termBase.
//   - The counters of store and shard IDs skip ahead, in case IDs were given out after m was copied from etcd.
func (m Image) Rebuilt(stores []*metapb.Store, shards []*metapb.Shard, termBase uint64) (Image, error) {
	next := maps.Clone(m)
	next[termBaseKey] = []byte(encodeNumber(termBase))
	var errs []error
	var lastStore uint64
	for _, s := range stores {
		errs = append(errs, next.put(storeKey(ident.StoreID(s.Id)), s))
		next[directoryKey(s.DirectoryId)] = []byte(encodeNumber(s.Id))
		lastStore = max(lastStore, s.Id)
	}
	for _, s := range shards {
		errs = append(errs, next.put(shardKey(ident.ShardID(s.Id)), s))
	}
	for key, floor := range map[string]uint64{lastStoreKey: lastStore, lastShardKey: 0} {
		last, err := parseNumber(m[key])
		errs = append(errs, err)
		next[key] = []byte(encodeNumber(max(last, floor) + skippedIDs))
	}
	for key := range next {
		if !isRecord(key) {
			errs = append(errs, fmt.Errorf("%.100q is not the key of a record", key))
		}
	}
	return next, errors.Join(errs...)
}
