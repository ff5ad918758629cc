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
	// results receives the responses. It has room for all reads in flight, so no sender blocks if the round stops
	// waiting.
	results chan fetched
	// needed is true if the current job cannot continue without the results, and false for a prefetch. A prefetch
	// drops the results that do not fit into memory. Tx.load reads a dropped key again if a job uses it.
	needed bool
	// maxBytes stops a prefetch once the attempt holds this many bytes of values and collection data. The default is
	// MaxCommitBytes.
	maxBytes int
}

// lookup is one read from a shard. It reads either a key's record, or some nodes of the B+tree that stores the key's
// collection.
type lookup struct {
	key []byte
	// node is the number of the node to read from the B+tree that stores the key's collection, or zero.
	node uint64
	// op, if set, is an encoded op on a collection. Instead of the key's record, the read then returns the parts of
	// the collection (B+tree nodes) that this op needs.
	op []byte
	// subtrees, instead of op, lists nodes to return with all below them.
	subtrees []uint64
	// maxBytes, if not zero, limits how many bytes of a collection the read returns.
	maxBytes uint32
	// job is the job whose user's quota is charged for the read.
	job *Job
}

// fetched is the response to a lookup.
type fetched struct {
	key      []byte
	job      *Job
	response *kvpb.Response
}

// prefetch reads the declared keys of all jobs concurrently, so that most jobs never wait for a read while they run.
//
// A script that increments its eight keys takes 2 round trips, and without the prefetch 9. It reads the same bytes.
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
	// Ignore the error. tx.await returns one only for reads that a running job needs, and no job is running yet.
	_ = tx.await(&f, false)
}

// Prefetch reads the keys of the current job's next command in one step, instead of one after the other.
func (tx *Tx) Prefetch(keys [][]byte) error {
	if tx.runner == nil {
		return nil
	}
	if tx.dry.on {
		tx.dry.listKeys(tx, keys)
		return nil
	}
	if tx.pages.serveCommand(tx, keys) {
		return nil
	}
	f := &fetch{}
	tx.addMissing(f, tx.job, keys[:min(len(keys), tx.limit.keys)])
	if len(f.unsent) == 0 {
		return nil
	}
	for _, l := range f.unsent {
		tx.example.NoteMiss(l.key, l.op)
	}
	first := f.unsent[0].key
	tx.pages.allowance.NoteMiss()
	if err := tx.dry.readMany(tx, f); err != nil {
		return err
	}
	if err := tx.await(f, true); err != nil {
		return err
	}
	return tx.dry.countMiss(tx, first)
}

// lacks reports whether a key is valid, and neither a read nor a page has its record.
func (tx *Tx) lacks(key []byte) bool {
	return tx.reads[string(key)].GetResponse == nil && !tx.pages.covers(key) && command.CheckKey(key) == nil
}

// addMissing adds a read to f for each key that the attempt has not used or requested yet. It skips invalid keys, and
// keys that a page or the cache has. It also skips a key if a read with the same partition hash has already
// failed.
func (tx *Tx) addMissing(f *fetch, j *Job, keys [][]byte) {
	for _, key := range keys {
		_, asked := tx.reads[string(key)]
		_, used := tx.entries[string(key)]
		if asked || used || !tx.lacks(key) || (tx.failed != nil && tx.failed[partition.Of(key)] != nil) || tx.speculate(j, key) {
			continue
		}
		tx.mu.Lock()
		tx.reads[string(key)] = read{}
		tx.mu.Unlock()
		f.unsent = append(f.unsent, lookup{key: key, job: j})
	}
}

// fetchOne makes a read that the current job needs and that was not prefetched. It fails at once if a read with the
// same partition hash has already failed, so that the jobs of a round do not each wait for an unavailable shard.
func (tx *Tx) fetchOne(l lookup, hash partition.Hash) error {
	if tx.dry.on {
		tx.dry.list(l)
		return tx.dry.guess()
	}
	tx.example.NoteMiss(l.key, l.op)
	if l.isRecord() {
		tx.pages.allowance.NoteMiss()
	}
	if tx.failed[hash] == nil {
		if err := tx.await(&fetch{unsent: []lookup{l}, needed: true}, true); err != nil {
			return err
		}
	}
	if d := tx.failed[hash]; d != nil {
		tx.readFailed = true
		return asRefusal(kvpb.Error(d))
	}
	return tx.dry.countMiss(tx, l.key)
}

// askShard reads a key's metadata, for the time of its shard.
func (tx *Tx) askShard(key []byte) *kvpb.Response {
	get := &kvpb.GetRequest{Key: key, WithHead: true, OmitValue: true}
	return tx.readOnce(&kvpb.Request{Call: &kvpb.Request_Get{Get: get}})
}

// readOnce makes a read whose result the Tx does not keep.
func (tx *Tx) readOnce(r *kvpb.Request) (response *kvpb.Response) {
	tx.Blocked(func() { response = tx.runner.call(r, tx.options()) })
	tx.job.chargeRead(response)
	return response
}

// await sends the reads in f and waits for them. inRun is true if the caller is a running job.
//
// Only a limited number of jobs may run at once, including those that wait here. So if a read is slow and the router
// is close to that limit, await may return the error "suspended". That error aborts the job, which runs again later.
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

// fetchBestEffort prefetches data that the jobs might not need. It gives up at the first failed read, or once
// slowRead has passed. The failure is not recorded, and so fails no job.
func (tx *Tx) fetchBestEffort(f *fetch) {
	slow := time.NewTimer(slowRead)
	defer slow.Stop()
	for tx.sendReads(f); f.inFlight > 0; tx.sendReads(f) {
		select {
		case result := <-f.results:
			if result.response.GetError() != nil {
				return
			}
			// Ignore the error, because completeRead never returns one for a prefetch.
			_ = tx.completeRead(f, result)
		case <-slow.C:
			return
		}
	}
}

// countWait is called when a job has finished waiting for reads. It adds the wait to tx.waits and tx.waited.
func (tx *Tx) countWait(began time.Time) {
	tx.waits++
	tx.waited += time.Since(began)
}

// clone returns a copy of f on the heap. When a job is aborted, the round uses the copy to wait for the reads that
// are still in flight. Keeping a pointer to f instead would make the compiler allocate every fetch on the heap.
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
		tx.runner.config.Start(l.request(tx), tx.options(), func(r *kvpb.Response) { results <- fetched{l.key, l.job, r} })
	}
}

// completeRead stores the result of a read, or records its failure. A failure affects only the jobs that use keys
// with the same partition hash as the failed read (X20).
func (tx *Tx) completeRead(f *fetch, result fetched) error {
	f.inFlight--
	result.job.chargeRead(result.response)
	result.job.Waits.Add(result.response.GetWaited())
	if d := result.response.GetError(); d != nil {
		if tx.failed == nil {
			tx.failed = map[partition.Hash]*kvpb.ErrorDetail{}
		}
		tx.failed[partition.Of(result.key)] = d
		// After a failure, drop the reads that have not been sent yet. Otherwise an unavailable shard could cost many
		// timeouts in a row, because only fetchWindow reads are sent at a time.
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

// addFetched stores the result of a read in the Tx. The result holds either a key's record or B+tree nodes of a
// collection. For a cacheable key, the method also lets the cache count whether a speculative read would have been
// right.
func (tx *Tx) addFetched(result fetched) error {
	if got := result.response.GetFetchNodes(); got != nil {
		return tx.addNodes(result.key, got)
	}
	tx.noteShardTime(result.response.GetGet().GetNowMs())
	if tx.usesCacheFor(result.key) {
		tx.runner.cache.Verify(result.key, result.response.GetGet())
		tx.runner.cache.Score(result.job.reader(), result.key, tx.clock.routerMs(), result.response.GetGet())
	}
	return tx.addRead(result.key, read{GetResponse: result.response.GetGet()})
}

func (l lookup) isRecord() bool { return l.op == nil && l.node == 0 }

func (l lookup) request(tx *Tx) *kvpb.Request {
	if !l.isRecord() {
		ask := &kvpb.FetchNodesRequest{Key: l.key, Number: l.node, Op: l.op, Subtrees: l.subtrees, MaxBytes: l.maxBytes}
		return &kvpb.Request{Call: &kvpb.Request_FetchNodes{FetchNodes: ask}}
	}
	get := &kvpb.GetRequest{Key: l.key, WithHead: true, WithChunks: tx.chunkConflicts < maxChunkConflicts, Unconfirmed: tx.unconfirmed}
	return &kvpb.Request{Call: &kvpb.Request_Get{Get: get}}
}

func getRequest(key []byte) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: key}}}
}
