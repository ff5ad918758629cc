package optimistic

import (
	"bytes"
	"hash/maphash"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// A wrong guess costs a whole attempt, and some keys are always changed by other routers or plain writes. So
// each read also shows whether a guess would have been right, and a router guesses only what has been lately.
//
// It keeps a score for each function, shape of a key and kind of guess. The shape is the key without its
// words that have a digit: job:17:lock and job:18:lock have the same. Scores that share a slot only cost time.

// guess returns a record for a key, or nil if the job should read it.
func (c *cache) guess(j *Job, key []byte, nowMs uint64) *kvpb.GetResponse {
	shape := c.shapeOf(j, key)
	c.mu.Lock()
	defer c.mu.Unlock()
	record, score := c.candidate(j, shape, key, nowMs)
	if *score < 0 || record == absent && *score < absentAfterReads {
		return nil
	}
	return record
}

// score compares a record that was read with what guess would have returned.
func (c *cache) score(j *Job, key []byte, nowMs uint64, got *kvpb.GetResponse) {
	shape := c.shapeOf(j, key)
	c.mu.Lock()
	defer c.mu.Unlock()
	record, score := c.candidate(j, shape, key, nowMs)
	if record.Version == got.GetVersion() {
		*score = min(*score+1, absentAfterReads)
	} else {
		*score = -readsAfterWrongGuess
	}
}

// candidate needs c.mu.
func (c *cache) candidate(j *Job, shape uint64, key []byte, nowMs uint64) (record *kvpb.GetResponse, score *int8) {
	found := c.find(string(key))
	if found == nil || found.namespace != j.Namespace || found.record.ExpiryMs != 0 && found.record.ExpiryMs <= nowMs {
		return absent, &c.scores[shape%scoreSlots|1]
	}
	return found.record, &c.scores[shape%scoreSlots&^1]
}

func (c *cache) shapeOf(j *Job, key []byte) uint64 {
	var h maphash.Hash
	h.SetSeed(c.seed)
	if j.Call != nil {
		maphash.WriteComparable(&h, j.Call.Function())
	} else {
		_, _ = h.WriteString(j.Name)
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
