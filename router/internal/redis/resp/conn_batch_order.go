package resp

import (
	"iter"
	"sync"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// tagOrder keeps a pipeline's transactions and scripts in order with its other commands (X19). It does so by deciding
// which of them may share a batch, and so run at the same time.
//
// A transaction shares a batch only with commands whose keys have other partition hashes.
//
// A job is called concurrent if it is expected to stay within one hash. Like a transaction, it may share a batch with
// commands on other hashes. Concurrent jobs of the same hash and user may also share a batch, because
// optimistic.Runner keeps their order. If such a job needs another hash after all, hashOwners decides whether it may
// use that hash.
//
// Any other job is exclusive, and may use every key. It shares a batch only with the exclusive jobs next to it in the
// pipeline, and they all go in order through one job queue. A job that declares no key has no queue until it has run,
// so it runs alone.
//
// No hashes are computed for a batch without transactions and jobs.
type tagOrder struct {
	active  bool // the batch has a transaction or job, so its order must be checked
	unknown bool // the batch has a transaction or job whose hash tag is unknown
	hasJobs bool // the batch has a job
	// All jobs of a batch must belong to the same user, whose name this field holds. Each new job is checked, because
	// a new access policy can change a connection's user between two commands.
	user string
	// lastExclusive is the batch's last exclusive job, or nil.
	lastExclusive *eval.Job
	// unclassified is the first script in the batch that has never run on this router, or nil. Until such a script
	// has run, it is treated as if it could use any key.
	unclassified *eval.Script
	uses         map[partition.Hash]tagUse
	indexed      int // how many of the batch's requests have been recorded in o.uses
}

type tagUse uint8

const (
	byKeys tagUse = iota + 1
	byTxn
	byJobs
)

func (req *batchRequest) tagUse() tagUse {
	switch {
	case req.job != nil:
		return byJobs
	case req.WholeTag:
		return byTxn
	}
	return byKeys
}

func (req *batchRequest) tagUnknown() bool { return req.WholeTag && len(req.Key) == 0 }

func (req *batchRequest) exclusive() bool { return req.job != nil && req.job.Exclusive() }

// keys yields at least one key for each partition hash that the request is expected to use. Do not call it for a job
// that may use any key.
func (req *batchRequest) keys() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if !req.AnyKeys || !req.WholeTag {
			yield(req.Key)
			return
		}
		for key := range write.TxnKeys(req.Request.GetTxn()) {
			if !yield(key) {
				return
			}
		}
	}
}

// admits reports whether a request may run concurrently with the given earlier requests of the batch.
func (o *tagOrder) admits(slots []*slot, req *batchRequest) bool {
	switch {
	case !o.active && !req.WholeTag, len(slots) == 0:
		return true
	case o.unknown, req.tagUnknown(), req.job != nil && o.user != "" && req.job.User() != o.user:
		return false
	case o.lastExclusive != nil, req.exclusive():
		return o.lastExclusive != nil && req.exclusive()
	case o.uses == nil:
		o.uses = map[partition.Hash]tagUse{}
	}
	for _, s := range slots[o.indexed:] {
		for key := range s.keys() {
			o.uses[partition.Of(key)] = s.tagUse()
		}
	}
	o.indexed = len(slots)
	for key := range req.keys() {
		if use, used := o.uses[partition.Of(key)]; used && (use != req.tagUse() || use == byTxn) {
			return false
		}
	}
	return true
}

// add is called when a transaction or job joins the batch. It records what tagOrder.admits needs to decide whether
// later commands may join too.
func (o *tagOrder) add(req *batchRequest) {
	o.active = true
	o.unknown = o.unknown || req.tagUnknown()
	j := req.job
	if j == nil {
		return
	}
	o.hasJobs, o.user = true, j.User()
	if !j.Exclusive() {
		return
	}
	if o.lastExclusive != nil {
		j.RunAfter(o.lastExclusive)
	}
	o.lastExclusive = j
	if o.unclassified == nil {
		o.unclassified = j.UnclassifiedScript()
	}
}

// hashOwners keeps a pipeline in order when its jobs use undeclared keys. It is safe for concurrent use.
//
// Within a batch, commands on different partition hashes run in no defined order. Suppose that a script declares keys
// of hash A, but then needs a key of hash B. If another command of the batch uses B, the script could overtake it, so
// the access is refused. Otherwise A becomes the owner of B: only jobs that declare keys of A may use B.
type hashOwners struct {
	mu sync.Mutex
	// A command's home hash is the partition hash of its declared keys. If owners[x] is y, only commands with the
	// home hash y may use keys with the hash x. The map is nil until a job first needs a key outside its home hash.
	owners map[partition.Hash]partition.Hash
}

var errOutOfOrder = kvpb.Errorf(kvpb.Reason_REASON_BUSY,
	"the script used a key that it had not declared, with the tag of another command of its pipeline; nothing was written: send it again")

// enter lets a running job use a further partition hash, "hash". The argument "home" is the partition hash of the
// job's declared keys. Commands with different homes run in no defined order, so they must not share keys. enter
// therefore fails if a command with another home already uses "hash".
func (h *hashOwners) enter(slots []*slot, home, hash partition.Hash) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.owners == nil {
		h.owners = map[partition.Hash]partition.Hash{}
		for _, s := range slots {
			for key := range s.keys() {
				h.owners[partition.Of(key)] = partition.Of(key)
			}
		}
	}
	if owner, taken := h.owners[hash]; taken && owner != home {
		return errOutOfOrder
	}
	h.owners[hash] = home
	return nil
}

// hasOtherHash reports whether any of the given requests names a key outside the given partition hash.
func hasOtherHash(slots []*slot, home partition.Hash) bool {
	for _, s := range slots {
		for key := range s.keys() {
			if partition.Of(key) != home {
				return true
			}
		}
	}
	return false
}
