package optimistic

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/readahead"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// commit is the request that ends an attempt. It compares the version of each key that the jobs have read, and applies
// their writes only if all versions are unchanged. Without writes it only validates the reads.
//
// It is sent in one of four forms: a conditional put, an ordinary Txn of one hash, a transaction over any keys, or the
// LargeTxn of a wide job.
type commit struct {
	txn *kvpb.TxnRequest
	// put, if set, is a conditional put that is sent instead of the Txn. commitAsPut builds it.
	put *kvpb.Request
	// hash is the partition hash of one of the keys. A conflict is attributed to this hash, unless the response names
	// another.
	hash partition.Hash
	// oneHash is true if all keys of the commit have the same hash.
	oneHash bool
	// small is true if the commit has one hash and so few keys that it is sent as one ordinary request (T1).
	small bool
	// ops is true if the commit changes collections.
	ops bool
	// opWork is the work (C11) that the commit's ops on collections will cause in the stores.
	opWork int
	// renames is true if the commit renames collections.
	renames bool
	// versionKeys are the keys whose new versions the commit returns, so that the router can cache those keys.
	// requestVersions chooses them.
	versionKeys [][]byte
	// wide is true for the commit of a wide job, which has too many keys to compare one by one (wide.go).
	wide bool
	// ranges are the key ranges that the commit of a wide job (one with very many keys) compares. The field txn has
	// the comparisons of single keys.
	ranges []*kvpb.RangeCompare
}

// commitRequest builds the commit for the jobs that have succeeded. It returns an empty commit if no request is
// needed, because nothing was written and the reads are known to be consistent.
func (tx *Tx) commitRequest() commit {
	writes := tx.accepted.writes
	if len(writes) == 0 && tx.needsNoComparison() {
		return commit{}
	}
	c := tx.comparison()
	c.txn.ThenOps = writes
	tx.requestVersions(&c)
	c.ops, c.renames = tx.accepted.ops, tx.accepted.renames
	c.opWork = tx.accepted.opWork
	c.txn.NonAtomic = !c.ops && !tx.accepted.conditional
	c.small = c.small || tx.speculative && len(writes) > 0 && c.oneHash
	if c.ops || len(c.txn.Compare)+len(c.txn.ThenOps)+len(c.txn.ElseOps) > command.MaxBatch {
		c.small, c.txn.ElseOps = false, nil
	}
	return c
}

// commitAsPut builds the commit as a conditional put, if the attempt has only read and replaced one small string, as a
// rate limiter does. A put costs the stores less than a Txn. But a failed put does not return the shard's time, so the
// next attempt must read the key again.
func (tx *Tx) commitAsPut() (c commit, ok bool) {
	if len(tx.entries) != 1 || tx.compared != 1 || tx.readBytes > maxRereadBytes || len(tx.accepted.writes) != 1 {
		return c, false
	}
	put := tx.accepted.writes[0].GetWrite().GetPut()
	if put == nil {
		return c, false
	}
	put.Condition = conditionOf(tx.reads[string(put.Key)].GetResponse)
	c = commit{put: &kvpb.Request{Call: &kvpb.Request_Put{Put: put}}, hash: partition.Of(put.Key)}
	if len(put.Value) <= readahead.MaxCachedValueBytes && tx.usesCacheFor(put.Key) {
		c.versionKeys = [][]byte{put.Key}
	}
	return c, true
}

// comparison returns a commit without writes that succeeds if no key that was read has changed.
func (tx *Tx) comparison() commit {
	if tx.wide {
		return tx.wideComparison()
	}
	c := commit{txn: &kvpb.TxnRequest{NonAtomic: true}}
	seen, several, heads := false, false, false
	for key, e := range tx.entries {
		several = several || seen && e.hash != c.hash
		seen, c.hash = true, e.hash
		if !e.blind {
			c.txn.Compare = append(c.txn.Compare, Unchanged(e.key, tx.reads[key].GetResponse))
			heads = heads || tx.reads[key].GetType() != kvpb.ValueType_VALUE_TYPE_STRING
		}
	}
	c.oneHash = !several
	// Speculative reads are not validated with an ordinary Txn, because that would need a log entry (X12). Their
	// validation also does not return the new records, because the cache learns only from the real reads of the next
	// attempt.
	c.small = c.oneHash && len(tx.entries) <= smallTx.keys && !tx.speculative
	if c.small && !heads && tx.compared <= maxRereadKeys && tx.readBytes <= maxRereadBytes {
		for _, compare := range c.txn.Compare {
			c.txn.ElseOps = append(c.txn.ElseOps, write.ToTxn(getRequest(compare.Key)))
		}
	}
	return c
}

// Unchanged returns a comparison that holds while a key still has the given record. A nil record means that the key
// was absent.
func Unchanged(key []byte, was *kvpb.GetResponse) *kvpb.Compare {
	return &kvpb.Compare{Key: key, Condition: conditionOf(was)}
}

func conditionOf(was *kvpb.GetResponse) *kvpb.Condition {
	if was.GetFound() {
		return &kvpb.Condition{Is: &kvpb.Condition_Version{Version: was.Version}}
	}
	return &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}}
}

// send executes a commit and waits for its response. It returns a conflict only if the commit had no effect, so that
// the jobs may run again. After an error that is neither a conflict nor a refusal, the commit may have taken effect
// (X20).
func (r *Runner) send(c commit, o transact.Options) (*kvpb.Response, error) {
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
		result := r.callOverAnyKeys(request, o)
		return result.Response, r.fallBackToCopy(c, r.errorOverAnyKeys(request, result, c.hash, c.ops))
	}
	response := r.call(request, o)
	return response, c.errorOfTxn(response)
}

// errorOfTxn interprets the response to a commit that was sent to one shard. It returns nil if the commit has
// succeeded.
func (c *commit) errorOfTxn(response *kvpb.Response) error {
	reads := c.txn.ElseOps
	switch d := response.GetError(); {
	// A comparison has failed, and the new values did not fit into the response.
	case len(reads) > 0 && d.GetReason() == kvpb.Reason_REASON_TOO_LARGE:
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

// call sends a request of one hash and waits for its response.
func (r *Runner) call(request *kvpb.Request, o transact.Options) *kvpb.Response {
	responses := make(chan *kvpb.Response, 1)
	r.config.Start(request, o, func(response *kvpb.Response) { responses <- response })
	return <-responses
}

// callOverAnyKeys sends a transaction over any keys and waits for its result. It gives up soon at a locked key, because
// the holder of the lock is probably going to change that key.
func (r *Runner) callOverAnyKeys(request *kvpb.Request, o transact.Options) transact.Result {
	results := make(chan transact.Result, 1)
	o.Quiet, o.NoVersions, o.Validate = true, true, true
	o.MaxAborts = claimAfter
	r.config.StartTxn(request, o, func(result transact.Result) { results <- result })
	return <-results
}

// errorOverAnyKeys interprets the result of callOverAnyKeys. If the cluster cannot run such a transaction, it
// restricts new rounds to one hash (see Confine) and returns a conflict, so that the jobs run again.
func (r *Runner) errorOverAnyKeys(request *kvpb.Request, result transact.Result, hash partition.Hash, hasOps bool) error {
	if result.Conflict != nil {
		hash = *result.Conflict
	}
	switch d, refusal := result.Response.GetError(), result.Refusal(); {
	case hasOps && refusesOps(d):
		return opsRefused{kvpb.Error(d)}
	case refusal == transact.Unavailable:
		r.Confine()
		return &conflict{confine: true}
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
