package optimistic

import (
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/readahead"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// commit is the request that ends one attempt of a round. It compares the version of each key that the jobs have
// read, and applies their writes only if all versions are unchanged. Without writes it only validates the reads.
//
// It is sent in one of five forms: a conditional put, an ordinary Txn of one partition hash, a transaction that may
// span shards, a LargeTxn for a wide job of one hash, or pieces for a [large] job.
type commit struct {
	txn *kvpb.TxnRequest
	// put, if set, is a conditional put that is sent instead of the Txn. commitAsPut builds it.
	put *kvpb.Request
	// hash is the partition hash of one of the commit's keys. After a conflict, the round needs a hash to claim. It
	// uses this one if the response does not say where the conflict was.
	hash partition.Hash
	// oneHash is true if all keys of the commit have the same hash.
	oneHash bool
	// small is true if the commit is sent to one shard as an ordinary Txn (T1). That requires few keys, a single
	// partition hash, and no ops on collections.
	small bool
	// ops is true if the commit changes collections.
	ops bool
	// opWork estimates how many bytes the stores will process to execute the commit's ops on collections (C11).
	opWork int
	// versionKeys lists the written keys that the router wants to cache. The commit's response includes their new
	// versions, which the cache needs.
	versionKeys [][]byte
	// wide is true for the commit of a wide job (wide.go) with one hash.
	wide bool
	// ranges are the key ranges that such a wide commit checks for changes. All other checks are in commit.txn.
	ranges []*kvpb.RangeCompare
	// wideParts is true if a commit with several hashes needs the work of a wide transaction (X50). One that is wide by
	// its size is recognized when it is sent.
	wideParts bool
	// storeBytes is set if the commit is sent in pieces. It is the memory that a store needs to apply them.
	storeBytes int
}

// commitRequest builds the commit for the jobs that have succeeded. If they wrote nothing and their reads are known
// to be consistent, no request is needed. The result is then an empty commit.
func (tx *Tx) commitRequest() commit {
	writes := tx.accepted.writes
	if len(writes) == 0 && len(tx.absences) == 0 && tx.needsNoComparison() {
		return commit{}
	}
	c := tx.comparison()
	tx.listed.addTo(&c)
	tx.absences.addTo(&c)
	c.txn.ThenOps = writes
	if tx.needsPieces(&c) {
		c.txn.ElseOps, c.storeBytes = nil, tx.storeBytes(&c)
	} else {
		tx.requestVersions(&c)
	}
	c.ops = tx.accepted.ops
	c.opWork = tx.accepted.opWork
	c.wideParts = !c.oneHash && c.opWork > command.MaxOutput && tx.Extended()
	c.txn.NonAtomic = !c.ops && !tx.accepted.conditional
	c.small = c.small || (tx.speculative && len(writes) > 0 && c.oneHash && tx.listed.isEmpty())
	if c.ops || len(c.txn.Compare)+len(c.txn.ThenOps)+len(c.txn.ElseOps) > command.MaxBatch {
		c.small, c.txn.ElseOps = false, nil
	}
	return c
}

// commitAsPut builds the commit as a conditional put, which costs the stores less than a Txn. That works if the
// transaction only reads and replaces one small string, as a rate limiter does.
//
// The drawback shows after a conflict. The next attempt needs the key's record, and the shard's time for TTLs. A
// failed Txn returns both. A failed put lacks the time, so the key must be read again.
func (tx *Tx) commitAsPut() (c commit, ok bool) {
	if len(tx.entries) != 1 || tx.compared != 1 || tx.readBytes > maxRereadBytes || len(tx.accepted.writes) != 1 || !tx.listed.isEmpty() {
		return c, false
	}
	put := tx.accepted.writes[0].GetWrite().GetPut()
	if put == nil || put.Expiry == expiredAtOnce || len(tx.absences) > 0 {
		return c, false
	}
	put.Condition = conditionOf(tx.reads[string(put.Key)].GetResponse)
	c = commit{put: &kvpb.Request{Call: &kvpb.Request_Put{Put: put}}, hash: partition.Of(put.Key)}
	if len(put.Value) <= readahead.MaxCachedValueBytes && tx.usesCacheFor(put.Key) {
		c.versionKeys = [][]byte{put.Key}
	}
	return c, true
}

// comparison returns a commit that writes nothing, and only checks that all keys which the jobs have read are
// unchanged.
func (tx *Tx) comparison() commit {
	if tx.wide {
		return tx.wideComparison()
	}
	c := commit{txn: &kvpb.TxnRequest{NonAtomic: true}}
	seen, several, heads := false, false, false
	for key, e := range tx.entries {
		several = several || (seen && e.hash != c.hash)
		seen, c.hash = true, e.hash
		if !e.blind {
			c.txn.Compare = append(c.txn.Compare, Unchanged(e.key, tx.reads[key].GetResponse))
			heads = heads || tx.reads[key].GetType() != kvpb.ValueType_VALUE_TYPE_STRING
		}
	}
	c.oneHash = !several
	// Decide whether to send a single-shard Txn (c.small) instead of a transaction that may span shards. Its
	// advantage is that it can return the keys' current values after a conflict. After speculative reads, two
	// drawbacks outweigh that:
	//   - A single-shard Txn needs a Raft log entry even if it writes nothing (X12).
	//   - The values that it returns bypass the router's cache, which would stay stale.
	c.small = c.oneHash && len(tx.entries) <= smallTxKeys && !tx.speculative
	if c.small && !heads && tx.compared <= maxRereadKeys && tx.readBytes <= maxRereadBytes {
		for _, compare := range c.txn.Compare {
			c.txn.ElseOps = append(c.txn.ElseOps, write.ToTxn(getRequest(compare.Key)))
		}
	}
	return c
}

// Unchanged returns a comparison that holds if a key has not changed since it was read. The second argument is the
// response to that read. If the read found the key, the key's version must be the same. If the read found nothing, or
// the response is nil, the key must be absent.
func Unchanged(key []byte, was *kvpb.GetResponse) *kvpb.Compare {
	return &kvpb.Compare{Key: key, Condition: conditionOf(was)}
}

func conditionOf(was *kvpb.GetResponse) *kvpb.Condition {
	if was.GetFound() {
		return &kvpb.Condition{Is: &kvpb.Condition_Version{Version: was.Version}}
	}
	return &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}}
}

// send executes a commit and waits for its response. If the error is a conflict or a refusal, the commit had no
// effect, and the jobs can safely run again. After any other error, the commit may have taken effect (X20).
func (r *Runner) send(c commit, o transact.Options) (*kvpb.Response, error) {
	if c.storeBytes > 0 {
		return r.sendPieces(c, o)
	}
	if err := c.checkWork(); err != nil {
		return nil, err
	}
	if c.put != nil {
		response := r.call(c.put, o)
		return response, c.errorOfPut(response)
	}
	if c.wide {
		return r.sendWide(c, o)
	}
	request := &kvpb.Request{Call: &kvpb.Request_Txn{Txn: c.txn}}
	if !c.small {
		o.Wide = c.wideParts
		result := r.callOverAnyKeys(request, o)
		return result.Response, errorOverAnyKeys(request, result, c.hash, c.ops)
	}
	response := r.call(request, o)
	return response, c.errorOfTxn(response)
}

// errorOfTxn interprets the response to a commit that was sent to one shard. It returns nil if the commit has
// succeeded.
func (c *commit) errorOfTxn(response *kvpb.Response) error {
	reads := c.txn.ElseOps
	switch d := response.GetError(); {
	// ElseOps run only after a version check has failed, so a reply that is too large is a conflict.
	case len(reads) > 0 && d.GetReason() == kvpb.Reason_REASON_TOO_LARGE && d.Limit == string(redislimit.Reply):
		return &conflict{hash: c.hash}
	case d != nil:
		return kvpb.Error(d)
	case !response.GetTxn().Succeeded:
		return &conflict{hash: c.hash, reads: reads, answers: response.GetTxn().Answers}
	case !c.txn.NonAtomic && !response.GetTxn().Applied:
		return errRolledBack
	}
	return nil
}

// errorOfPut interprets the response to a conditional put. It returns nil if the put was applied.
func (c *commit) errorOfPut(response *kvpb.Response) error {
	if d := response.GetError(); d != nil {
		return kvpb.Error(d)
	}
	if !response.GetPut().Applied {
		return &conflict{hash: c.hash}
	}
	return nil
}

// call sends a request whose keys share one partition hash, and waits for its response.
func (r *Runner) call(request *kvpb.Request, o transact.Options) *kvpb.Response {
	responses := make(chan *kvpb.Response, 1)
	r.config.Start(request, o, func(response *kvpb.Response) { responses <- response })
	return <-responses
}

// callOverAnyKeys sends a transaction whose keys may lie in several shards, and waits for its result. It gives up
// soon if a key is locked. The lock's holder will probably change that key, and this commit would then fail anyway.
func (r *Runner) callOverAnyKeys(request *kvpb.Request, o transact.Options) transact.Result {
	results := make(chan transact.Result, 1)
	o.Quiet, o.NoVersions, o.Validate = true, true, true
	o.MaxAborts = claimAfter
	r.config.StartTxn(request, o, func(result transact.Result) { results <- result })
	return <-results
}

// errorOverAnyKeys converts the result of a commit that may span shards to an error, or to nil after success.
func errorOverAnyKeys(request *kvpb.Request, result transact.Result, hash partition.Hash, hasOps bool) error {
	if result.Conflict != nil {
		hash = *result.Conflict
	}
	switch d, refusal := result.Response.GetError(), result.Refusal(); {
	case hasOps && refusesOps(d):
		return opsRefused{kvpb.Error(d)}
	case refusal == transact.LockedOut:
		return &conflict{hash: hash}
	case d != nil:
		return kvpb.Error(d)
	case !result.Response.GetTxn().Succeeded:
		return &conflict{hash: hash}
	case !request.GetTxn().NonAtomic && !result.Response.GetTxn().Applied:
		return errRolledBack
	}
	return nil
}
