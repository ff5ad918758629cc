package optimistic

import (
	"cmp"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// fetch is a group of reads that run concurrently, at most fetchWindow at a time.
type fetch struct {
	// unsent holds the reads that have not been started.
	unsent []lookup
	// inFlight counts the reads that have been started and not completed.
	inFlight int
	// results receives the responses. Its buffer holds all reads in flight, so a fetch can be abandoned.
	results chan fetched
	// needed is true if the current job cannot continue without the results. Otherwise the fetch is a prefetch, and
	// drops the results that do not fit into memory. Tx.load reads such a key again when a job uses it.
	needed bool
	// maxBytes is the size of the attempt's records and nodes at which a prefetch stops. The default is MaxCommitBytes.
	maxBytes int
}

// lookup is one read: of a key's record, or of a tree node that an op on the key needs.
type lookup struct {
	key []byte
	// node is the number of the missing tree node. It is used only if the field op is set.
	node uint64
	// op is the encoded op that needs the node. It is nil for a read of the record.
	op []byte
	// maxBytes, if not zero, bounds the size of the nodes that the read returns.
	maxBytes uint32
	// job is the job that pays for the read.
	job *Job
}

// fetched is the response to a lookup.
type fetched struct {
	key      []byte
	job      *Job
	response *kvpb.Response
}

// prefetch reads the declared keys of the jobs in one step, so that most jobs never wait while they run.
//
// Without this, a lone BullMQ worker outside a namespace takes 14 % more CPU, and 24 round trips per job instead of 12
// (medians of seven pairs).
func (tx *Tx) prefetch(jobs []*Job) {
	var f fetch
	for _, j := range jobs {
		if len(f.unsent) >= sharedTx.keys {
			break
		}
		if !j.Overwrites {
			tx.addMissing(&f, j, j.leadingKeys())
		}
		if j.alone {
			break
		}
	}
	// tx.await cannot fail here, because this is only a prefetch and no job is running.
	_ = tx.await(&f, false)
}

// Prefetch reads the keys of the current job's next command in one step, instead of one after the other.
func (tx *Tx) Prefetch(keys [][]byte) error {
	if tx.runner == nil {
		return nil
	}
	if tx.pages.replacePrefetch(tx, keys) {
		return nil
	}
	f := &fetch{}
	tx.addMissing(f, tx.job, keys[:min(len(keys), tx.limit.keys)])
	for _, l := range f.unsent {
		tx.example.NoteMiss(l.key, l.op)
	}
	return tx.await(f, true)
}

// addMissing adds a read to the fetch for each of the keys that the attempt has not used or requested yet. It skips
// invalid keys, keys of a hash whose read has failed, and keys that a speculative read supplies.
func (tx *Tx) addMissing(f *fetch, j *Job, keys [][]byte) {
	for _, key := range keys {
		_, asked := tx.reads[string(key)]
		_, used := tx.entries[string(key)]
		if asked || used || command.CheckKey(key) != nil || tx.failed != nil && tx.failed[partition.Of(key)] != nil || tx.speculate(j, key) {
			continue
		}
		tx.mu.Lock()
		tx.reads[string(key)] = read{}
		tx.mu.Unlock()
		f.unsent = append(f.unsent, lookup{key: key, job: j})
	}
}

// fetchOne reads a key or node that the current job needs and that was not prefetched. It fails at once if a read of
// the same hash has failed, so that the jobs of a round do not each wait for an unavailable shard.
func (tx *Tx) fetchOne(l lookup, hash partition.Hash) error {
	tx.example.NoteMiss(l.key, l.op)
	if tx.failed[hash] == nil {
		if err := tx.await(&fetch{unsent: []lookup{l}, needed: true}, true); err != nil {
			return err
		}
	}
	if d := tx.failed[hash]; d != nil {
		tx.readFailed = true
		return asRefusal(kvpb.Error(d))
	}
	return nil
}

// await sends the reads of a fetch and waits for them. The argument inRun says that a running job is waiting. In that
// case, if a read is slow and the scheduler is short of slots for running jobs, the method may return an error of the
// type suspended. That error aborts the run, and the job runs again later.
func (tx *Tx) await(f *fetch, inRun bool) error {
	if inRun && len(f.unsent) > 0 {
		tx.pacer.Pause()
		defer tx.pacer.Resume()
		defer tx.countWait(time.Now())
	}
	for tx.sendReads(f); f.inFlight > 0; tx.sendReads(f) {
		var slow <-chan time.Time
		if inRun && !tx.rerun && len(f.results) == 0 {
			slow = time.After(slowRead)
		}
		select {
		case result := <-f.results:
			if err := tx.completeRead(f, result); err != nil {
				return err
			}
		case <-slow:
			if tx.runner.scheduler.Crowded() {
				return suspended{f.clone()}
			}
		}
	}
	return nil
}

// fetchBestEffort reads keys and nodes that the jobs might not need. It gives up at the first failure, or once
// slowRead has passed. It does not record the failure.
func (tx *Tx) fetchBestEffort(f *fetch) {
	slow := time.NewTimer(slowRead)
	defer slow.Stop()
	for tx.sendReads(f); f.inFlight > 0; tx.sendReads(f) {
		select {
		case result := <-f.results:
			if result.response.GetError() != nil {
				return
			}
			// completeRead cannot fail here, because f.needed is false.
			_ = tx.completeRead(f, result)
		case <-slow.C:
			return
		}
	}
}

// countWait records that a job has waited for reads since the given time.
func (tx *Tx) countWait(began time.Time) {
	tx.waits++
	tx.waited += time.Since(began)
}

// clone copies a fetch to the heap. That is needed only if a job's run is aborted while the fetch goes on, so all
// other fetches can stay on the stack.
func (f *fetch) clone() *fetch {
	c := *f
	return &c
}

// sendReads starts unsent reads until fetchWindow of them are in flight.
func (tx *Tx) sendReads(f *fetch) {
	if f.results == nil && len(f.unsent) > 0 {
		f.results = make(chan fetched, min(len(f.unsent), fetchWindow))
	}
	for results := f.results; len(f.unsent) > 0 && f.inFlight < fetchWindow; f.inFlight++ {
		l := f.unsent[0]
		f.unsent = f.unsent[1:]
		tx.runner.config.Start(l.request(tx.unconfirmed), tx.options(), func(r *kvpb.Response) { results <- fetched{l.key, l.job, r} })
	}
}

// completeRead stores the result of a read, or records its failure. A failed read fails only the jobs that use its hash
// (X20).
func (tx *Tx) completeRead(f *fetch, result fetched) error {
	f.inFlight--
	result.job.chargeRead(result.response)
	if d := result.response.GetError(); d != nil {
		if tx.failed == nil {
			tx.failed = map[partition.Hash]*kvpb.ErrorDetail{}
		}
		tx.failed[partition.Of(result.key)] = d
		// The unsent reads are dropped, because each further group of fetchWindow reads might take just as long to
		// fail.
		f.unsent = nil
		return nil
	}
	if f.needed {
		return tx.addFetched(result)
	}
	if tx.readBytes+tx.nodes.bytes >= cmp.Or(f.maxBytes, MaxCommitBytes) || tx.addFetched(result) != nil {
		f.unsent = nil
	}
	return nil
}

// addFetched stores a fetched record or nodes in the Tx. For a record it also tells the cache whether a speculative
// read would have been right.
func (tx *Tx) addFetched(result fetched) error {
	if got := result.response.GetFetchNodes(); got != nil {
		return tx.addNodes(result.key, got)
	}
	if tx.usesCacheFor(result.key) {
		tx.runner.cache.Score(result.job.reader(), result.key, tx.clock.routerMs, result.response.GetGet())
	}
	return tx.addRead(result.key, read{GetResponse: result.response.GetGet()})
}

func (l lookup) request(unconfirmed bool) *kvpb.Request {
	if l.op != nil {
		return &kvpb.Request{Call: &kvpb.Request_FetchNodes{FetchNodes: &kvpb.FetchNodesRequest{Key: l.key, Number: l.node, Op: l.op, MaxBytes: l.maxBytes}}}
	}
	return &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: l.key, WithHead: true, Unconfirmed: unconfirmed}}}
}

func getRequest(key []byte) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: key}}}
}
