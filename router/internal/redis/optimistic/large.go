package optimistic

import (
	"errors"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// large is the state of a job that has outgrown the usual limits on bytes or work (X33).
//
// Nothing says in advance that a job will be large, so it becomes large where it would otherwise fail. It then has the
// time of a wide job, commits alone, and its ops may have large replies (large_ops.go). It may also write more than a
// log entry holds: in pieces if its keys have one hash (large_commit.go), and otherwise one entry for each shard (X50).
type large struct {
	on bool
	// level is the feature level of one of the job's shards, or zero until the job has reached a limit.
	level level.Level
	// oversized is set once no ordinary commit can hold the job's writes.
	oversized bool
	// inPieces is set once only a commit in pieces can hold them. All the job's keys must then have the hash.
	inPieces bool
	// hash is that of one of the job's keys, if the job is wide or inPieces.
	hash partition.Hash
	// bytesBefore is what the Tx had read when the job began.
	bytesBefore int
	// opBytes is the most memory that one enlarged write has needed for its decoded nodes and its reply.
	opBytes int
	// longPutBytes is the size of the long strings from which the shard will build bitmaps.
	longPutBytes int
	// longestPut is the size of the longest such string, even if the job has deleted it again.
	longestPut int
	// comparedAtCheck is Tx.compared at the previous call of validateNewReads.
	comparedAtCheck int
}

// unsupported reports whether the feature level has proved too low for a large job.
func (l *large) unsupported() bool { return l.level != 0 && l.level < level.Large }

// errNotFirst postpones a job to the next round. No client sees it.
var errNotFirst = tooLarge{errors.New("only the first job of a round can be large")}

// Large reports whether the current job is [large].
func (tx *Tx) Large() bool { return tx.large.on }

// Extended reports whether the current job has WideTimes the usual time, because it is wide or large.
func (tx *Tx) Extended() bool { return tx.wide || tx.large.on }

// Enlarge makes the current job [large], and reports whether the cluster allows that. The job must have used a key.
func (tx *Tx) Enlarge() (bool, error) {
	for _, e := range tx.entries {
		return tx.enlargeAt(e.key)
	}
	return tx.large.on, nil
}

func (tx *Tx) enlargeAt(key []byte) (bool, error) {
	switch {
	case tx.dry.on:
		return false, tx.dry.guess()
	case tx.large.on, tx.large.unsupported(), tx.confined:
		return tx.large.on, nil
	case tx.limit != largeTx:
		return false, errNotFirst
	}
	if err := tx.learnLevel(key); err != nil {
		return false, err
	}
	tx.mu.Lock()
	tx.large.on = !tx.large.unsupported()
	tx.mu.Unlock()
	if tx.large.on {
		tx.extendDeadline()
	}
	return tx.large.on, nil
}

// learnLevel sets large.level from a key's shard. Cached and scanned records do not tell the level.
func (tx *Tx) learnLevel(key []byte) error {
	if tx.large.level != 0 {
		return nil
	}
	known := tx.reads[string(key)].GetLevel()
	if known == 0 {
		response := tx.askShard(key)
		if d := response.GetError(); d != nil {
			tx.readFailed = true
			return asRefusal(kvpb.Error(d))
		}
		known = response.GetGet().GetLevel()
	}
	tx.large.level = level.Of(known)
	return nil
}

// enlargeIfDue follows each command of a job.
func (tx *Tx) enlargeIfDue() (err error) {
	switch work := tx.commitCost.work; {
	case int64(work) > command.MaxPiecedWork:
		return tooLarge{errTooMuchWork(command.MaxPiecedWork)}
	case tx.large.on, tx.large.unsupported():
	case work > command.MaxOutput-command.MaxBatchBytes,
		tx.readBytes+tx.nodes.bytes-tx.large.bytesBefore > MaxCommitBytes,
		tx.limit == largeTx && tx.commitBytes+(len(tx.entries)+tx.writes)*framingBytes > piecedBytes.Get():
		_, err = tx.Enlarge()
	}
	return err
}

// UsePieces lets the current job write up to MaxLargeBytes, and reports whether that is possible. All keys of the job
// must have the hash of the given one.
func (tx *Tx) UsePieces(key []byte) (bool, error) {
	e, _, err := tx.lookUp(key)
	if err != nil || tx.large.inPieces {
		return err == nil, err
	}
	// In a shared round, the other hashes may be those of other jobs.
	if tx.limit == largeTx && !tx.hasOnlyHash(e.hash) {
		return false, nil
	}
	tx.large.hash = e.hash
	tx.large.inPieces, err = tx.enlargeAt(key)
	return tx.large.inPieces, err
}

// InPieces reports whether UsePieces has succeeded.
func (tx *Tx) InPieces() bool { return tx.large.inPieces }

// Len returns the number of elements of a collection that the job has used, or zero.
func (tx *Tx) Len(key []byte) uint64 {
	e := tx.entries[string(key)]
	n, _ := collection.Len(e.typ, e.value) // the next op reports a wrong type or a malformed head
	return n
}

// MaxCopyBytes returns the size of the largest collection that a job can both read and write within the router's
// memory.
func (tx *Tx) MaxCopyBytes() int {
	return int(max(MaxCommitBytes, min(tx.runner.config.Budget.Max/copyMemoryFactor, maxCopyBytes)))
}
