package optimistic

import (
	"errors"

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
	// oversized is set once no ordinary commit can hold the job's writes.
	oversized bool
	// inPieces is set once only a commit in pieces can hold them. All the job's keys must then have the hash.
	inPieces bool
	// editsLong is set once an op writes a long string's worth of bytes, which only pieces apply in steps (C45).
	editsLong bool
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

// errNotFirst postpones a job to the next round. No client sees it.
var errNotFirst = tooLarge{errors.New("only the first job of a round can be large")}

// Large reports whether the current job is [large].
func (tx *Tx) Large() bool { return tx.large.on }

// Extended reports whether the current job has WideTimes the usual time, because it is wide or large.
func (tx *Tx) Extended() bool { return tx.wide || tx.large.on }

// Enlarge makes the current job [large].
func (tx *Tx) Enlarge() error {
	switch {
	case tx.dry.on:
		return tx.dry.guess()
	case tx.large.on:
		return nil
	case tx.limit != largeTx:
		return errNotFirst
	}
	tx.mu.Lock()
	tx.large.on = true
	tx.mu.Unlock()
	tx.extendDeadline()
	return nil
}

// enlargeIfDue follows each command of a job.
func (tx *Tx) enlargeIfDue() error {
	switch work := tx.commitCost.work; {
	case int64(work) > command.MaxPiecedWork:
		return tooLarge{errTooMuchWork(command.MaxPiecedWork)}
	case tx.large.on:
	case work > command.MaxOutput-command.MaxBatchBytes,
		tx.readBytes+tx.nodes.bytes-tx.large.bytesBefore > MaxCommitBytes,
		tx.limit == largeTx && tx.commitBytes+(len(tx.entries)+tx.writes)*framingBytes > piecedBytes.Get():
		return tx.Enlarge()
	}
	return nil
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
	if err := tx.Enlarge(); err != nil {
		return false, err
	}
	tx.large.hash, tx.large.inPieces = e.hash, true
	return true, nil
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
