package optimistic

import (
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// In a namespace of one shard, the first attempt of a round guesses records instead of reading them (X29):
// a key is as the cache has it, or else absent. A guess is a read from some time ago, and is compared like
// any other before a result or an error counts (validate.go). After a conflict the round reads everything.
//
// Without guesses, working off a BullMQ job took 8.6 messages to stores instead of 1.2, and 1.8 times the CPU time
// of the cluster. With 64 jobs at once it took 0.95 instead of 0.14, and 1.5 times (medians of seven pairs).

// absent is the guess for a key that the cache lacks.
var absent = &kvpb.GetResponse{}

// caches reports whether the cache is for a key. Elsewhere a commit takes several steps and has no versions.
func (tx *Tx) caches(key []byte) bool {
	return keyspace.InOneShard(key) && tx.runner.cache.maxBytes > 0 && !tx.confined
}

// guess takes the place of a read for a job, and reports whether it has.
func (tx *Tx) guess(j *Job, key []byte) bool {
	if !tx.caches(key) {
		return false
	}
	tx.usedCache = true
	if tx.restarted {
		return false
	}
	record := tx.runner.cache.guess(j, key, tx.clock.routerMs)
	return record != nil && tx.remember(key, read{GetResponse: record, guessed: true}) == nil
}

// useGuess precedes the first use of a guessed record. The job pays for its comparison as for a read.
func (tx *Tx) useGuess() {
	tx.mu.Lock()
	tx.guessed = true
	tx.mu.Unlock()
	if tx.job.Payer != nil {
		tx.job.chargeWork(readWork)
	}
}

// findNode returns a node that the round or the cache has, or nil.
func (tx *Tx) findNode(id nodeID) []byte {
	if data := tx.nodes.find(id); data != nil || !tx.usedCache || id.storedAt == "" {
		return data
	}
	return tx.runner.cache.node(id.storedAt, tx.reads[id.storedAt].GetVersion(), id.number)
}

// needsTime reports whether the result of a command can depend on how long a key has left. A get that
// returns the value is not meant for that.
func needsTime(c *command.Command) bool {
	return c.Kind == command.Read && !c.ReturnPrevious || c.When != command.Always || c.Expiry.Lifetime == command.Until ||
		slices.ContainsFunc(c.Writes, func(part command.Command) bool { return needsTime(&part) })
}

// readTime asks for the time of an entry's shard, if its expiry may come from a guess. A record that was
// read shows that time, but a cached one does not (clock.go).
func (tx *Tx) readTime(e *entry) error {
	if !tx.guessed || tx.trial.active || e.expiryMs == 0 || e.newExpiry.GetTtlMs() != 0 || tx.clock.shardMs(e.hash) != 0 {
		return nil
	}
	return tx.askForTime(e)
}

func (tx *Tx) askForTime(e *entry) error {
	var response *kvpb.Response
	tx.Blocked(func() { response = tx.runner.call(lookup{key: e.key}.request(tx.unconfirmed), tx.options()) })
	tx.job.chargeRead(response)
	nowMs := response.GetGet().GetNowMs()
	if nowMs == 0 { // the next attempt reads the key, and handles a failure
		return &conflict{hash: e.hash}
	}
	tx.clock.set(e.hash, nowMs)
	return nil
}
