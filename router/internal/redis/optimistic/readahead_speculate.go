package optimistic

import (
	"bytes"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/readahead"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// The first attempt of a round reads keys with a {tag} speculatively (X29). It assumes that a cached key is unchanged,
// and that any other key is absent. The commit is then usually the round's only request.
//
// The shard verifies these assumptions before a job's result or error is reported (validate.go). If one was wrong,
// the next attempt reads every key from the shard.
//
// 500 calls in turn that each add a task to a queue in one shard take 509 round trips and read under 1 KB. Without
// speculative reads they take 2,000 and read 271 KB.

// usesCacheFor reports whether the round uses the router's cache for this key. If so, it may read the key
// speculatively, and it updates the cached record after its commit.
func (tx *Tx) usesCacheFor(key []byte) bool {
	return tx.runner.cache.Covers(key)
}

// speculate tries a speculative read of a key for the job. It returns false if the key must be read from its shard
// instead.
func (tx *Tx) speculate(j *Job, key []byte) bool {
	if !tx.usesCacheFor(key) || tx.dry.on {
		return false
	}
	tx.usedCache = true
	if tx.restarted {
		return false
	}
	record := tx.runner.cache.Speculate(j.reader(), key, tx.clock.routerMs())
	return record != nil && tx.addRead(key, read{GetResponse: record, speculative: true}) == nil
}

// reader returns a value that identifies the job's script or command to the cache. For each script or command, the
// cache tracks how often speculative reads were right.
func (j *Job) reader() readahead.Reader {
	r := readahead.Reader{Namespace: j.Namespace, Command: j.Name}
	if j.Call != nil {
		r.Function = j.Call.Function()
	}
	return r
}

// useSpeculativeRead records that the current job relies on a speculative read, which the commit must verify. For
// that verification, the user's quota is charged the fixed cost of one read.
func (tx *Tx) useSpeculativeRead() {
	if tx.dry.on {
		return
	}
	tx.mu.Lock()
	tx.speculative = true
	tx.mu.Unlock()
	if tx.job.Payer != nil {
		tx.job.chargeWork(readWork)
	}
}

// findNode returns a node, if the round or the cache has it. It returns nil if the node must be read from the shard.
func (tx *Tx) findNode(id nodeID) []byte {
	if len(tx.dry.unused) > 0 {
		tx.dry.use(tx, id)
	}
	if data := tx.nodes.find(id); data != nil || !tx.usedCache || id.storedAt == "" {
		return data
	}
	return tx.runner.cache.Node(id.storedAt, tx.reads[id.storedAt].GetVersion(), id.number)
}

// After a successful commit, a round caches its written keys for later speculative reads. The round knows their
// values, but only the shard knows their new versions and expiries. So the commit ends with a read of each written
// key's metadata.

// requestVersions makes the commit return the new versions of the written keys, so that the router can cache those
// keys. It does so by appending one get per key. It appends nothing in two cases:
//   - The gets could bring the commit near a size limit.
//   - The commit has several partition hashes. Its gets would then run before the new versions are known (X5).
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

// versionsIn reads the new versions and expiries of written keys from the commit's response. It covers the keys that
// the router wants to cache (c.versionKeys).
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

// fillCache updates the router's cache after a successful attempt. It stores the records that the attempt has read or
// written. "versions" holds the new versions of the written keys. If a written key's version is unknown, the key is
// removed from the cache.
//
// All data is copied, because it may point into a message or a connection's buffer.
func (tx *Tx) fillCache(versions map[string]*kvpb.GetResponse) {
	if !tx.usedCache {
		return
	}
	cache, trees := tx.runner.cache, tx.nodes.byTree()
	store := func(key string, record *kvpb.GetResponse, of treeID) {
		// A shard that was still pruning the set may have built another tree, whose nodes must never be mixed with the
		// router's (C37).
		if !isCacheable(record) || awaitsPrune(tx.reads[of.storedAt].GetResponse) {
			cache.Remove(key)
			return
		}
		// Set "base" to the version that the key had when the round read it. If the key holds a collection, this lets
		// the cache keep the B+tree nodes that the round has not changed. For a new or renamed collection, "base"
		// stays zero, because no nodes cached under this key belong to it.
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

// recordOf builds a record for the cache from the metadata of a response, and a copy of the value.
func recordOf(got *kvpb.GetResponse, t collection.Type, value []byte) *kvpb.GetResponse {
	return &kvpb.GetResponse{Found: true, Version: got.Version, ExpiryMs: got.ExpiryMs, Type: kvpb.ValueType(t), Value: bytes.Clone(value)}
}

// treeNodes holds nodes of the B+tree that stores one collection. It maps a node's number to the round's latest copy
// of that node.
type treeNodes map[uint64][]byte

// byTree returns, for each collection, the B+tree nodes that the round has read or changed. For a changed node it
// returns the new content.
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
