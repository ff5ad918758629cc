package readahead

import (
	"bytes"
	"hash/maphash"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// This file decides when the Cache allows a speculative read. A wrong speculative read makes the whole round run
// again. So the Cache should not answer for keys that often change without its knowledge. To find such keys, the
// Cache compares each real read with the answer that it would have given, and keeps a score.
//
// Scores are kept per script and key shape. A key's shape is its name without the parts that contain a digit. For
// example, job:17:lock and job:18:lock have the same shape. Each pair of script and shape has two scores: one for
// cached records, and one for keys that are assumed absent. A right answer adds one to the score. A wrong answer
// makes the score negative, which turns speculative reads off for the keys with that score. Different shapes can
// collide in the table of scores, which affects only performance.

// Absent is the record that Speculate returns for a key that it assumes not to exist. It must not be modified.
var Absent = &kvpb.GetResponse{}

// Reader identifies the script or command that reads a key. The Cache tracks the success of speculative reads
// separately for each Reader.
type Reader struct {
	// Namespace is the ID of the caller's namespace. A Reader gets only records that were stored with this ID.
	Namespace uint64
	// Function is a comparable value that identifies the script. It is nil for other commands.
	Function any
	// Command is the name of the Redis command that reads the key. It is ignored for a script, which the field
	// Function identifies.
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
	if *score < 0 || (record == Absent && *score < AbsentAfterReads) {
		return nil
	}
	return record
}

// Score compares a real read of a key with the version that the Cache would have guessed, and records whether they
// agree. Speculate allows speculative reads only while the Cache's recent guesses have been right.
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

// candidate returns the record that a speculative read of the key would use. It also returns the score that tracks
// how often such reads have recently been right. In c.scores, the odd slots are for keys that are assumed absent, and
// the even slots for cached records. The caller holds c.mu.
func (c *Cache) candidate(r Reader, shape uint64, key []byte, nowMs uint64) (record *kvpb.GetResponse, score *int8) {
	found := c.find(string(key))
	if found == nil || found.namespace != r.Namespace || (found.record.ExpiryMs != 0 && found.record.ExpiryMs <= nowMs) {
		return Absent, &c.scores[shape%scoreSlots|1]
	}
	return found.record, &c.scores[shape%scoreSlots&^1]
}

// shapeOf returns a hash that is the same for similar keys. The hash has three inputs:
//   - the script or command in r
//   - the name of the key's namespace
//   - the parts of the key that contain no digit
func (c *Cache) shapeOf(r Reader, key []byte) uint64 {
	var h maphash.Hash
	h.SetSeed(c.seed)
	if r.Function != nil {
		maphash.WriteComparable(&h, r.Function)
	} else {
		_, _ = h.WriteString(r.Command)
	}
	namespace, _, _ := keyspace.CutNamespace(key)
	_, _ = h.Write(namespace)
	writeShape(&h, key[len(namespace):])
	return h.Sum64()
}

func writeShape(h *maphash.Hash, text []byte) {
	for _, word := range words(text) {
		if !bytes.ContainsAny(word, "0123456789") {
			_, _ = h.Write(word)
		}
		_ = h.WriteByte(0)
	}
}
