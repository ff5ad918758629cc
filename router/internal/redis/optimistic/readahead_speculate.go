package optimistic

import (
	"bytes"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/readahead"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// In a one-shard namespace, the first attempt of a round makes speculative reads (X29). It assumes that a key is as
// readahead.Cache has it, or absent if the cache lacks it. The commit is then usually the round's only request.
// Without speculative reads, BullMQ in such a namespace takes 37 % more CPU with one job at a time, and 17 % more with
// 64 jobs at once (medians of five pairs).
//
// A speculative read is like a real read from some time ago. It is compared like any other before a result or an error
// counts (validate.go). After a conflict, the round reads every key from the shard.

// usesCacheFor reports whether this round reads a key from the cache and stores it there.
func (tx *Tx) usesCacheFor(key []byte) bool {
	return tx.runner.cache.Covers(key) && !tx.confined
}

// speculate tries to supply the record of a key from the cache, in place of a read for the job. It reports whether it
// did.
func (tx *Tx) speculate(j *Job, key []byte) bool {
	if !tx.usesCacheFor(key) {
		return false
	}
	tx.usedCache = true
	if tx.restarted {
		return false
	}
	record := tx.runner.cache.Speculate(j.reader(), key, tx.clock.routerMs)
	return record != nil && tx.addRead(key, read{GetResponse: record, speculative: true}) == nil
}

// reader identifies the job's script or command to the cache.
func (j *Job) reader() readahead.Reader {
	r := readahead.Reader{Namespace: j.Namespace, Command: j.Name}
	if j.Call != nil {
		r.Function = j.Call.Function()
	}
	return r
}

// useSpeculativeRead records that the current job uses a speculative read, which the commit must then verify. The job
// is charged for that verification as it would be for a read.
func (tx *Tx) useSpeculativeRead() {
	tx.mu.Lock()
	tx.speculative = true
	tx.mu.Unlock()
	if tx.job.Payer != nil {
		tx.job.chargeWork(readWork)
	}
}

// findNode returns a tree node from the round or from the cache, or nil if it must be fetched.
func (tx *Tx) findNode(id nodeID) []byte {
	if data := tx.nodes.find(id); data != nil || !tx.usedCache || id.storedAt == "" {
		return data
	}
	return tx.runner.cache.Node(id.storedAt, tx.reads[id.storedAt].GetVersion(), id.number)
}

// A round updates the cache only after it has succeeded. It knows the values that it has written, but only the shard
// knows their versions and expiries. So the commit ends with a get, without the value, of each key that is to be
// cached.

// requestVersions appends to a commit a get for each key that is to be cached, to learn the key's new version. It
// does nothing if the gets could bring the commit near a size limit. It also skips a commit over several hashes,
// whose versions become known too late (X5).
func (tx *Tx) requestVersions(c *commit) {
	if !c.oneHash || len(c.txn.ThenOps) == 0 || len(c.txn.Compare)+len(c.txn.ThenOps) > command.MaxTxnOps/4 || tx.commitBytes > MaxCommitBytes/4 {
		return
	}
	for _, e := range tx.entries {
		if e.written && e.exists && len(e.value) <= readahead.MaxCachedValueBytes && len(c.versionKeys) < maxRequestedVersions && tx.usesCacheFor(e.key) {
			c.versionKeys = append(c.versionKeys, e.key)
			c.txn.ThenOps = append(c.txn.ThenOps, write.ToTxn(headRequest(e.key)))
		}
	}
}

// headRequest returns a get of a key's metadata, without its value.
func headRequest(key []byte) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: key, OmitValue: true}}}
}

// versionsIn extracts the new version and expiry of each key in c.versionKeys from the response to the commit.
func (c *commit) versionsIn(response *kvpb.Response) map[string]*kvpb.GetResponse {
	if len(c.versionKeys) == 0 {
		return nil
	}
	if put := response.GetPut(); put != nil {
		return map[string]*kvpb.GetResponse{string(c.versionKeys[0]): {Found: true, Version: put.Version, ExpiryMs: put.ExpiryMs}}
	}
	answers := response.GetTxn().GetAnswers()
	if len(answers) < len(c.versionKeys) {
		return nil
	}
	versions := make(map[string]*kvpb.GetResponse, len(c.versionKeys))
	for i, a := range answers[len(answers)-len(c.versionKeys):] {
		versions[string(c.versionKeys[i])] = a.GetGet()
	}
	return versions
}

// fillCache stores in the cache what a successful attempt has read and written. A written key whose new version is
// not in the given map is removed from the cache. All data is copied, because it may be part of a message or of a
// connection's buffer.
func (tx *Tx) fillCache(versions map[string]*kvpb.GetResponse) {
	if !tx.usedCache {
		return
	}
	cache, trees := tx.runner.cache, tx.nodes.byTree()
	store := func(key string, record *kvpb.GetResponse, of treeID) {
		if !isCacheable(record) {
			cache.Remove(key)
			return
		}
		// A collection that is still under its original key can keep the cached nodes that the round has not changed.
		var base uint64
		if of.storedAt == key {
			base = tx.reads[key].GetVersion()
		}
		cache.Store(tx.namespace, key, record, trees[of], base)
	}
	for key, r := range tx.reads {
		switch {
		case r.GetResponse == nil, r.GetResponse == readahead.Absent, tx.entries[key].written, !tx.usesCacheFor([]byte(key)):
		case !r.Found, len(r.Value) > readahead.MaxCachedValueBytes:
			cache.Remove(key)
		case r.speculative:
			store(key, r.GetResponse, treeID{storedAt: key})
		default:
			store(key, recordOf(r.GetResponse, collection.Type(r.Type), r.Value), treeID{storedAt: key})
		}
	}
	for key, e := range tx.entries {
		switch got := versions[key]; {
		case !e.written:
		case got.GetFound():
			store(key, recordOf(got, e.typ, e.value), e.treeID())
		default:
			cache.Remove(key)
		}
	}
}

// recordOf builds a record for the cache from the version and expiry of a response, and a copy of the value.
func recordOf(got *kvpb.GetResponse, t collection.Type, value []byte) *kvpb.GetResponse {
	return &kvpb.GetResponse{Found: true, Version: got.Version, ExpiryMs: got.ExpiryMs, Type: kvpb.ValueType(t), Value: bytes.Clone(value)}
}

// treeNodes holds a round's latest copy of the tree nodes of one collection, keyed by node number.
type treeNodes map[uint64][]byte

// byTree groups the round's nodes by collection. A changed node replaces the fetched one.
func (n *nodes) byTree() map[treeID]treeNodes {
	trees := map[treeID]treeNodes{}
	for _, all := range []map[nodeID][]byte{n.fetched, n.changed} {
		for id, data := range all {
			if trees[id.treeID] == nil {
				trees[id.treeID] = treeNodes{}
			}
			trees[id.treeID][id.number] = data
		}
	}
	return trees
}
