package optimistic

import (
	"bytes"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// A round fills the cache only after it has succeeded. It knows what it has written, but only the shard
// gives versions and expiries. So the commit ends with a get, without the value, of each key to be cached.

// askForVersions adds those gets to a commit, unless they could bring it near a limit. A transaction over
// shards learns its versions too late (X5).
func (tx *Tx) askForVersions(c *commit) {
	if !c.oneHash || len(c.txn.ThenOps) == 0 || len(c.txn.Compare)+len(c.txn.ThenOps) > command.MaxTxnOps/4 || tx.commitBytes > MaxCommitBytes/4 {
		return
	}
	for _, e := range tx.entries {
		if e.written && e.exists && len(e.value) <= maxCachedValueBytes && len(c.asked) < maxAskedVersions && tx.caches(e.key) {
			c.asked = append(c.asked, e.key)
			c.txn.ThenOps = append(c.txn.ThenOps, write.ToTxn(headRequest(e.key)))
		}
	}
}

func headRequest(key []byte) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: key, OmitValue: true}}}
}

// versionsIn returns what the response to a commit says of the keys that it has asked for.
func (c *commit) versionsIn(response *kvpb.Response) map[string]*kvpb.GetResponse {
	if len(c.asked) == 0 {
		return nil
	}
	if put := response.GetPut(); put != nil {
		return map[string]*kvpb.GetResponse{string(c.asked[0]): {Found: true, Version: put.Version, ExpiryMs: put.ExpiryMs}}
	}
	answers := response.GetTxn().GetAnswers()
	if len(answers) < len(c.asked) {
		return nil
	}
	versions := make(map[string]*kvpb.GetResponse, len(c.asked))
	for i, a := range answers[len(answers)-len(c.asked):] {
		versions[string(c.asked[i])] = a.GetGet()
	}
	return versions
}

// fillCache follows an attempt that has succeeded. It copies all data, which may be part of a message or of
// a connection's buffer.
func (tx *Tx) fillCache(versions map[string]*kvpb.GetResponse) {
	if !tx.usedCache {
		return
	}
	cache, trees := &tx.runner.cache, tx.nodes.byTree()
	store := func(key string, record *kvpb.GetResponse, of treeID) {
		if !mayBeGuessed(record) {
			cache.remove(key)
			return
		}
		next, base := &cached{record: record, namespace: tx.namespace}, uint64(0)
		if nodes := trees[of]; record.Type != kvpb.ValueType_VALUE_TYPE_STRING && nodes.copyTo(next) && of.storedAt == key {
			base = tx.reads[key].GetVersion()
		}
		cache.store(key, next, base)
	}
	for key, r := range tx.reads {
		switch {
		case r.GetResponse == nil, r.GetResponse == absent, tx.entries[key].written, !tx.caches([]byte(key)):
		case !r.Found, len(r.Value) > maxCachedValueBytes:
			cache.remove(key)
		case r.guessed:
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
			cache.remove(key)
		}
	}
}

func recordOf(got *kvpb.GetResponse, t collection.Type, value []byte) *kvpb.GetResponse {
	return &kvpb.GetResponse{Found: true, Version: got.Version, ExpiryMs: got.ExpiryMs, Type: kvpb.ValueType(t), Value: bytes.Clone(value)}
}

// treeNodes are the newest nodes that a round has of one collection, by their numbers.
type treeNodes map[uint64][]byte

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

// copyTo reports whether all nodes have had room.
func (t treeNodes) copyTo(c *cached) (complete bool) {
	for number, data := range t {
		if c.nodeBytes+nodeOverhead+len(data) > maxCachedNodeBytes {
			return false
		}
		c.addNode(number, bytes.Clone(data))
	}
	return true
}
