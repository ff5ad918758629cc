package optimistic

import (
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// fetch is a group of concurrent reads.
type fetch struct {
	unsent   []lookup
	inFlight int
	results  chan fetched
	// needed is set if a job cannot go on without the keys. Otherwise they are read in advance, as
	// far as they fit, and load tries the others again.
	needed bool
}

// lookup asks for the record of a key, or for a node that an op on it has missed.
type lookup struct {
	key  []byte
	node uint64
	op   []byte // nil for the record
	// job pays for the read.
	job *Job
}

type fetched struct {
	key      []byte
	job      *Job
	response *kvpb.Response
}

// prefetch reads the expected keys of a round, so that most jobs never wait while they run.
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
	_ = tx.await(&f, false) // only a needed read or a suspension is an error
}

// Prefetch reads in one step the keys that the job's next command is going to use.
func (tx *Tx) Prefetch(keys [][]byte) error {
	if tx.runner == nil || tx.trial.active {
		return nil
	}
	if tx.pages.replacePrefetch(tx, keys) {
		return nil
	}
	f := &fetch{}
	tx.addMissing(f, tx.job, keys[:min(len(keys), tx.limit.keys)])
	for _, l := range f.unsent {
		tx.example.noteMiss(l)
	}
	return tx.await(f, true)
}

// addMissing adds the keys that are neither known nor asked for, unless their hash has failed or
// they can be guessed.
func (tx *Tx) addMissing(f *fetch, j *Job, keys [][]byte) {
	for _, key := range keys {
		_, asked := tx.reads[string(key)]
		_, used := tx.entries[string(key)]
		if asked || used || command.CheckKey(key) != nil || tx.failed != nil && tx.failed[partition.Of(key)] != nil || tx.guess(j, key) {
			continue
		}
		tx.mu.Lock()
		tx.reads[string(key)] = read{}
		tx.mu.Unlock()
		f.unsent = append(f.unsent, lookup{key: key, job: j})
	}
}

// fetchOne reads a key or node that was not prefetched. After a failed read of its hash it fails at once,
// so that the jobs of a round do not each wait for an unavailable shard.
func (tx *Tx) fetchOne(l lookup, hash partition.Hash) error {
	tx.example.noteMiss(l)
	if tx.failed[hash] == nil {
		if err := tx.await(&fetch{unsent: []lookup{l}, needed: true}, true); err != nil {
			return err
		}
	}
	if d := tx.failed[hash]; d != nil {
		tx.readFailed = true
		return withoutEffect(kvpb.Error(d))
	}
	return nil
}

// await completes a fetch. During a job's run it may suspend the job instead.
func (tx *Tx) await(f *fetch, inRun bool) error {
	if inRun && len(f.unsent) > 0 {
		tx.pacer.pause()
		defer tx.pacer.resume()
		defer tx.countWait(time.Now())
	}
	for tx.sendReads(f); f.inFlight > 0; tx.sendReads(f) {
		var slow <-chan time.Time
		if inRun && !tx.rerun && !tx.trial.active {
			slow = time.After(slowRead)
		}
		select {
		case result := <-f.results:
			if err := tx.completeRead(f, result); err != nil {
				return err
			}
		case <-slow:
			if len(tx.runner.running) > maxRunning/2 {
				return suspended{f.clone()}
			}
		}
	}
	return nil
}

func (tx *Tx) countWait(began time.Time) {
	if !tx.trial.active {
		tx.waits++
		tx.waited += time.Since(began)
	}
}

// clone lets the fetch of a job that is not suspended stay on the stack.
func (f *fetch) clone() *fetch {
	c := *f
	return &c
}

// sendReads fills the window.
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

// completeRead keeps a record or a failure. A failed read fails only the jobs that use its hash (X20).
func (tx *Tx) completeRead(f *fetch, result fetched) error {
	f.inFlight--
	result.job.chargeRead(result.response)
	if d := result.response.GetError(); d != nil {
		if tx.failed == nil {
			tx.failed = map[partition.Hash]*kvpb.ErrorDetail{}
		}
		tx.failed[partition.Of(result.key)] = d
		f.unsent = nil // each window might wait as long again
		return nil
	}
	if f.needed {
		return tx.keep(result)
	}
	if tx.readBytes+tx.nodes.bytes >= MaxCommitBytes || tx.keep(result) != nil {
		f.unsent = nil
	}
	return nil
}

func (tx *Tx) keep(result fetched) error {
	if got := result.response.GetFetchNodes(); got != nil {
		return tx.rememberNodes(result.key, got)
	}
	if tx.caches(result.key) {
		tx.runner.cache.score(result.job, result.key, tx.clock.routerMs, result.response.GetGet())
	}
	return tx.remember(result.key, read{GetResponse: result.response.GetGet()})
}

func (l lookup) request(unconfirmed bool) *kvpb.Request {
	if l.op != nil {
		return &kvpb.Request{Call: &kvpb.Request_FetchNodes{FetchNodes: &kvpb.FetchNodesRequest{Key: l.key, Number: l.node, Op: l.op}}}
	}
	return &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: l.key, WithHead: true, Unconfirmed: unconfirmed}}}
}

func getRequest(key []byte) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: key}}}
}
