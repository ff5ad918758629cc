package resp

import (
	"iter"
	"sync"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// tagOrder keeps a pipeline's transactions and scripts in order with its other commands (X19).
//
// A transaction shares a batch only with commands of other hashes. The same holds for a concurrent job, which is a
// job that is expected to stay within one hash. Concurrent jobs of the same hash and user may share a batch, because
// the runner keeps their order. If such a job needs another hash after all, hashOwners decides whether it may use
// that hash.
//
// Any other job is exclusive, and may use every key. It shares a batch only with the exclusive jobs next to it in the
// pipeline, and they all go in order through one queue of the runner. A job that declares no key has no queue until
// it has run, so it runs alone.
//
// A batch of plain commands computes no hashes.
type tagOrder struct {
	active  bool // the batch has a transaction or job (KeyRequest.WholeTag)
	unknown bool // the batch has a transaction or job whose hash tag is unknown
	hasJobs bool // the batch has a job
	// user is the user of the batch's jobs. A new access policy can change a connection's user between two commands.
	user string
	// lastExclusive is the batch's last job that may use any key. If it is set, the batch has only such jobs.
	lastExclusive *eval.Job
	// unclassified is the batch's first script that counts as using any key only because it has never run on this
	// router.
	unclassified *eval.Script
	uses         map[partition.Hash]tagUse
	indexed      int // how many slots have been entered into o.uses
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

// keys yields a key for each hash that the request declares. It is not meant for a job that may use any key.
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

// admits reports whether a request may run concurrently with the requests in the given slots.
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

// add records a transaction or job that joins the batch.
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

// hashOwners decides whether a job in a running batch may use a hash that it has not declared. The batch's other
// commands may have taken effect already, so it is too late to order the job with them. The job may therefore use
// only a hash that no other command has declared or begun to use. The jobs' goroutines share the table.
type hashOwners struct {
	mu sync.Mutex
	// owners maps each hash in use to its owner. An owner is identified by the hash that its commands have declared.
	// The map is nil until a job needs an undeclared hash.
	owners map[partition.Hash]partition.Hash
}

var errOutOfOrder = kvpb.Errorf(kvpb.Reason_REASON_BUSY,
	"the script used a key that it had not declared, with the tag of another command of its pipeline; nothing was written: send it again")

// enter reserves a further hash (the last argument) for the jobs that have declared the hash in the argument home. It
// fails if any other command of the batch uses the further hash.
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

// hasOtherHash reports whether a request in the slots has declared any hash other than the given one.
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
