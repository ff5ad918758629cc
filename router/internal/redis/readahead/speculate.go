package readahead

import (
	"bytes"
	"hash/maphash"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// A wrong speculative read costs a whole attempt, and other routers or plain writes change some keys all the
// time. So the Cache speculates only where that has lately been right. It learns this from real reads: each one
// shows whether a speculative read of the same key would have been right.
//
// The Cache keeps two scores for each script and shape of a key: one for returning a cached record, and one for
// assuming that an uncached key is absent. The shape of a key is the key without its words that contain a digit,
// so job:17:lock and job:18:lock have the same shape. A match adds one to the score, and a mismatch makes it
// negative. Scores that collide in the hash table cost only time.

// Absent is the record that Speculate returns for a key that it assumes not to exist. It must not be modified.
var Absent = &kvpb.GetResponse{}

// Reader identifies the script or command that reads a key. The Cache tracks the success of speculative reads
// separately for each Reader.
type Reader struct {
	// Namespace is the ID of the caller's namespace. A Reader gets only records that were stored with this ID.
	Namespace uint64
	// Function is a comparable value that identifies the script. It is nil for other commands.
	Function any
	// Command is the name of the command. It identifies the Reader if the field Function is nil.
	Command string
}

// Speculate returns the record that a key probably has: a cached record, or Absent. It returns nil if the caller
// should read the key instead. The argument nowMs is the router's time, which decides whether a cached record has
// expired.
func (c *Cache) Speculate(r Reader, key []byte, nowMs uint64) *kvpb.GetResponse {
	shape := c.shapeOf(r, key)
	c.mu.Lock()
	defer c.mu.Unlock()
	record, score := c.candidate(r, shape, key, nowMs)
	if *score < 0 || record == Absent && *score < AbsentAfterReads {
		return nil
	}
	return record
}

// Score records whether a speculative read of a key would have returned the version that a real read has found.
func (c *Cache) Score(r Reader, key []byte, nowMs uint64, actual *kvpb.GetResponse) {
	shape := c.shapeOf(r, key)
	c.mu.Lock()
	defer c.mu.Unlock()
	record, score := c.candidate(r, shape, key, nowMs)
	if record.Version == actual.GetVersion() {
		*score = min(*score+1, AbsentAfterReads)
	} else {
		*score = -ReadsAfterMismatch
	}
}

// candidate returns the record that a speculative read of the key would use, and the score that decides whether to
// use that record. In c.scores, the odd slots are for keys that are assumed absent, and the even slots for cached
// records. The caller holds c.mu.
func (c *Cache) candidate(r Reader, shape uint64, key []byte, nowMs uint64) (record *kvpb.GetResponse, score *int8) {
	found := c.find(string(key))
	if found == nil || found.namespace != r.Namespace || found.record.ExpiryMs != 0 && found.record.ExpiryMs <= nowMs {
		return Absent, &c.scores[shape%scoreSlots|1]
	}
	return found.record, &c.scores[shape%scoreSlots&^1]
}

// shapeOf returns a hash of the reader, the name of the key's namespace, and the key's words that contain no digit.
func (c *Cache) shapeOf(r Reader, key []byte) uint64 {
	var h maphash.Hash
	h.SetSeed(c.seed)
	if r.Function != nil {
		maphash.WriteComparable(&h, r.Function)
	} else {
		_, _ = h.WriteString(r.Command)
	}
	namespace := partition.Tag(key)
	_, _ = h.Write(namespace)
	for _, word := range words(key[len(namespace):]) {
		if !bytes.ContainsAny(word, "0123456789") {
			_, _ = h.Write(word)
		}
		_ = h.WriteByte(0)
	}
	return h.Sum64()
}
