package optimistic

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// A round that only reads can take effect at its start instead of its end (X65). After a conflict it reads the keys of
// its earlier attempts in one transaction, which shows them at one moment. If its jobs then use no other key, nothing is
// left to compare. So the keys may change or expire during the run, and the round needs neither a claim nor a freeze.

// ownSnapshot is the state of a round's attempts from a snapshot.
type ownSnapshot struct {
	// keys has all that the round's failed attempts have read.
	keys  map[string]bool
	tries int
}

// restartFromSnapshot follows a conflict. It restarts the Tx with its keys as they are at one moment, or returns false.
func (r *round) restartFromSnapshot(tx *Tx, c *conflict, conflicts int) bool {
	s := &r.snapshot
	needsHelp := conflicts >= claimAfter || r.isSlow() || tx.hasManyReads()
	if !needsHelp || len(c.reads) > 0 || s.tries == maxSnapshots || !r.mayOnlyRead() || !tx.fitsSnapshot() {
		return false
	}
	if s.keys == nil {
		s.keys = map[string]bool{}
	}
	known := len(s.keys)
	for key, record := range tx.reads {
		if !record.paged || tx.compares(key) {
			s.keys[key] = true
		}
	}
	s.tries++
	// Without a new key, the conflict came from elements of a large collection, which a snapshot lacks.
	if len(s.keys) == known || len(s.keys) > r.runner.config.WideAfterKeys {
		s.tries = maxSnapshots
		return false
	}
	r.refund(time.Since(r.began) - r.refunded)
	tx.setDeadline(r.jobs)
	gets, answers := r.readAtOnce(tx)
	if len(answers) == 0 {
		s.tries = maxSnapshots
		return false
	}
	tx.restart(&conflict{})
	tx.fromSnapshot = true
	for i, op := range gets {
		// A key that is missing here is read again, and compared.
		key, got := op.GetGet().Key, answers[i].GetGet()
		if got != nil && firstFieldExpiry(got) == 0 && tx.addRead(key, read{GetResponse: got, snapshot: true}) == nil {
			tx.clock.learn(partition.Of(key), got)
		}
	}
	return true
}

func (r *round) mayOnlyRead() bool {
	return !r.wrote && !r.freeze.isNeeded() && !slices.ContainsFunc(r.jobs, func(j *Job) bool { return !j.Reads })
}

// fitsSnapshot reports whether one transaction can return what the attempt has read.
func (tx *Tx) fitsSnapshot() bool {
	return !tx.wide && tx.listed.isEmpty() && tx.readBytes <= maxSnapshotBytes
}

// readAtOnce returns the gets of the snapshot's keys with their answers, or no answers after a failure.
func (r *round) readAtOnce(tx *Tx) (gets []*kvpb.TxnOp, answers []*kvpb.TxnAnswer) {
	for _, key := range slices.Sorted(maps.Keys(r.snapshot.keys)) {
		gets = append(gets, write.ToTxn(&kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte(key), WithHead: true}}}))
	}
	results := make(chan transact.Result, 1)
	request := &kvpb.Request{Call: &kvpb.Request_Txn{Txn: &kvpb.TxnRequest{ThenOps: gets, NonAtomic: true}}}
	r.runner.config.StartTxn(request, tx.options(), func(result transact.Result) { results <- result })
	response := (<-results).Response
	r.jobs[0].chargeRead(response)
	r.jobs[0].Waits.Add(response.GetWaited())
	return gets, response.GetTxn().GetAnswers()
}

// isDiscovering reports whether a run from a snapshot has lately read a further key. Such a run goes on although it is
// stale, so that the next snapshot has all its keys. Only validateDuring calls it.
func (tx *Tx) isDiscovering(ctx context.Context, d *discovery) bool {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	if ctx.Err() != nil { // The Tx may be running another job.
		return false
	}
	if d.keys != tx.compared {
		d.keys, d.at = tx.compared, time.Now()
	}
	return tx.fromSnapshot && time.Since(d.at) < discoveryPatience
}

// discovery says when a run last had a new number of keys.
type discovery struct {
	keys int
	at   time.Time
}
