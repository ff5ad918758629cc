package optimistic

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// commit is a Txn that compares what a round has read, with or without its writes.
type commit struct {
	txn     *kvpb.TxnRequest
	put     *kvpb.Request  // instead of txn; see commitAsPut
	hash    partition.Hash // of one of its keys
	oneHash bool
	// small is set if it has one hash and few keys. It is then one ordinary request (T1).
	small   bool
	ops     bool // it changes collections
	opWork  int  // that its ops take
	renames bool
	asked   [][]byte // the keys whose versions it returns; see cache_fill.go
	// wide is set for a wide job, whose ranges are compared too; see wide.go.
	wide   bool
	ranges []*kvpb.RangeCompare
}

// commitRequest returns a commit without a Txn if nothing was written and all reads show one moment.
func (tx *Tx) commitRequest() commit {
	writes := tx.accepted.writes
	if len(writes) == 0 && tx.needsNoComparison() {
		return commit{}
	}
	c := tx.comparison()
	c.txn.ThenOps = writes
	tx.askForVersions(&c)
	c.ops, c.renames = tx.accepted.ops, tx.accepted.renames
	c.opWork = tx.accepted.opWork
	c.txn.NonAtomic = !c.ops && !tx.accepted.conditional
	c.small = c.small || tx.guessed && len(writes) > 0 && c.oneHash
	if c.ops || len(c.txn.Compare)+len(c.txn.ThenOps)+len(c.txn.ElseOps) > command.MaxBatch {
		c.small, c.txn.ElseOps = false, nil
	}
	return c
}

// commitAsPut returns a conditional put, if the attempt has only read and replaced one small string. That
// costs the stores less than a Txn. But its failure lacks the shard's time, so another read must follow.
//
// Without it, a rate limiter on 100,000 keys with 50 clients cost the cluster 12 % more CPU time per call
// (median of 20 pairs, which ranged from -3 % to 51 %).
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
	if len(put.Value) <= maxCachedValueBytes && tx.caches(put.Key) {
		c.asked = [][]byte{put.Key}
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
	// Guesses are compared without a log entry (X12), and without gets: the next attempt must read, to score them.
	c.small = c.oneHash && len(tx.entries) <= smallTx.keys && !tx.guessed
	if c.small && !heads && tx.compared <= maxRereadKeys && tx.readBytes <= maxRereadBytes {
		for _, compare := range c.txn.Compare {
			c.txn.ElseOps = append(c.txn.ElseOps, write.ToTxn(getRequest(compare.Key)))
		}
	}
	return c
}

// Unchanged returns the comparison that holds while a key is as it was read. Nil means absent.
func Unchanged(key []byte, was *kvpb.GetResponse) *kvpb.Compare {
	return &kvpb.Compare{Key: key, Condition: conditionOf(was)}
}

func conditionOf(was *kvpb.GetResponse) *kvpb.Condition {
	if was.GetFound() {
		return &kvpb.Condition{Is: &kvpb.Condition_Version{Version: was.Version}}
	}
	return &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}}
}

// send executes a comparison or a commit. It returns a conflict only if that had no effect, so that
// the jobs may run again. Any other error may hide a commit, unless it is a refusal (X20).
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
		return result.Response, r.copyInstead(c, r.errorOverAnyKeys(request, result, c.hash, c.ops))
	}
	response := r.call(request, o)
	return response, c.errorOfTxn(response)
}

func (c *commit) errorOfTxn(response *kvpb.Response) error {
	reads := c.txn.ElseOps
	switch d := response.GetError(); {
	case len(reads) > 0 && d.GetReason() == kvpb.Reason_REASON_TOO_LARGE:
		return &conflict{hash: c.hash} // the new values did not fit into the response
	case d != nil:
		return kvpb.Error(d)
	case !response.GetTxn().Succeeded:
		return &conflict{hash: c.hash, reads: reads, answers: response.GetTxn().Answers}
	case !c.txn.NonAtomic && !response.GetTxn().Applied:
		return errRolledBack
	}
	return nil
}

func (c *commit) errorOfPut(response *kvpb.Response) error {
	if d := response.GetError(); d != nil {
		return kvpb.Error(d)
	}
	if !response.GetPut().Applied {
		return &conflict{hash: c.hash}
	}
	return nil
}

func (r *Runner) call(request *kvpb.Request, o transact.Options) *kvpb.Response {
	responses := make(chan *kvpb.Response, 1)
	r.config.Start(request, o, func(response *kvpb.Response) { responses <- response })
	return <-responses
}

// callOverAnyKeys gives up soon at a locked key: its holder is probably going to change it.
func (r *Runner) callOverAnyKeys(request *kvpb.Request, o transact.Options) transact.Result {
	results := make(chan transact.Result, 1)
	o.Quiet, o.NoVersions, o.Validate = true, true, true
	o.MaxAborts = claimAfter
	r.config.StartTxn(request, o, func(result transact.Result) { results <- result })
	return <-results
}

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
