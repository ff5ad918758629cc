package optimistic

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/readahead"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/partition"
)

// DryRunner is implemented by a job that can go on without the data that it has asked for.
type DryRunner interface {
	// DryRun is like Job.Run, but guesses the result of a request that fails with ErrNotRead. The run must leave no
	// trace outside the Tx: no result, log line, charge or audited check of permissions.
	DryRun(context.Context, *Tx) error
	// MayRead reports whether the job's user may read a key. It must not log or audit the check.
	MayRead(key []byte) bool
}

// ErrNotRead fails a request of a dry run whose data the Tx lacks. The Tx stays usable.
var ErrNotRead = errors.New("the dry run lacks the data")

var (
	errManyMisses  = errors.New("the job has waited for many reads")
	errManyGuesses = errors.New("the dry run has made enough guesses")
	errSpins       = errors.New("the dry run finds no more keys")
)

// dryRuns finds the keys of a job that reads one after the other, so that they can be read together (X45). The job's
// round trips then follow the depth of its reads, and not their number.
//
//  1. A real run is aborted after a number of misses. A miss is a wait for another key than the last time.
//  2. A dry run repeats the job. It waits for nothing: the Tx lists what it lacks, and the job guesses the results.
//  3. The Tx rolls the dry run back, and reads all that it has listed. If the dry run ended at its limit of guesses,
//     another follows with a higher limit. These dry runs are a series.
//  4. The real run starts again. It returns to step 1 if it needs keys that only the new data could reveal.
//
// Pages serve keys that lie close together, so dry runs pay for those that do not. A sum of every 200th of 200,000 keys
// takes 19 round trips and 56 KB, and with pages alone 847 and 2.4 MB.
//
// Invariants (X46):
//
//   - A dry run leaves only what shards have returned. It counts against none of the job's limits.
//   - Data that was read for a dry run is unused until a real run needs it. Only then is it charged and compared.
//   - Up to its first guess, a dry run does what the real run will do. That part sets the limit of its guesses.
type dryRuns struct {
	// on is true during a dry run.
	on bool

	// unused holds the size of each unused node, and of each unused record under the node number zero. It lasts for
	// the attempt.
	unused      map[nodeID]int
	unusedBytes int

	// patience is the number of misses after which the job's real run is aborted. Zero means never.
	patience int
	// readsMany is true if the job may hold unused data, which [dryRuns.readMany] needs even without dry runs.
	readsMany bool
	misses    int
	lastMiss  []byte
	// hits counts the unused data that real runs have needed since the last series. It is -1 before the first.
	hits int
	// smallReads is true if shards return only the head of a large string, so that many reads may be in flight.
	smallReads bool

	// room is how many more reads the series may list.
	room    int
	guessed bool
	// certain counts the dry run's accesses to keys before its first guess.
	certain int
	// idlePaces counts the calls of Tx.Pace since the dry run last listed a read.
	idlePaces int
	missing   []lookup
	guesses   readahead.Guesses
	listed    map[nodeID]bool
}

func (d *dryRuns) beginJob(tx *Tx, j *Job) {
	d.patience, d.misses, d.hits = 0, 0, -1
	d.lastMiss = nil
	d.readsMany = j.DryRunner != nil
	if d.readsMany {
		d.patience = min(dryRunAfterMisses, 1+tx.runner.config.WideAfterKeys/2)
	}
}

// Dry reports whether the current run is a dry run.
func (tx *Tx) Dry() bool { return tx.dry.on }

// Guesses returns the replies that the current dry run has remembered.
func (tx *Tx) Guesses() *readahead.Guesses { return &tx.dry.guesses }

// ForgoDryRuns is for a job whose run a dry run could not repeat.
func (tx *Tx) ForgoDryRuns() { tx.dry.patience = 0 }

// countMiss is called after a real run has waited for a key or its nodes. It returns errManyMisses if dry runs should
// take over. A loop over one collection is left to the sweep.
func (d *dryRuns) countMiss(tx *Tx, key []byte) error {
	if d.patience == 0 || bytes.Equal(key, d.lastMiss) {
		return nil
	}
	d.lastMiss = key
	d.misses++
	if d.misses < d.patience || tx.pacer.Computed() > time.Until(tx.lastStart)/repeatShare {
		return nil
	}
	d.prepareReads(tx, key)
	return errManyMisses
}

// prepareReads decides how the shards will serve many reads, beginning at a key.
func (d *dryRuns) prepareReads(tx *Tx, key []byte) {
	d.smallReads = tx.chunkConflicts < maxChunkConflicts
	tx.pages.open(tx, key)
}

// readMany reads the many keys of one command as if a dry run had listed them. It leaves in f what it has not got.
// An MGET of 5,000 distant keys takes 8 round trips, and otherwise 81 for the same bytes.
func (d *dryRuns) readMany(tx *Tx, f *fetch) error {
	if !d.readsMany || len(f.unsent) <= manyCommandKeys {
		return nil
	}
	first, rest := f.unsent[0], f.unsent[1:]
	if err := tx.fetchOne(first, partition.Of(first.key)); err != nil {
		return err
	}
	d.prepareReads(tx, first.key)
	tx.Blocked(func() { d.read(tx, slices.Clone(rest)) })
	f.unsent = slices.DeleteFunc(rest, func(l lookup) bool { return !tx.lacks(l.key) })
	return nil
}

// runSeries makes dry runs of a job that has been rolled back, and reads what they list. No failure is reported,
// because the real run will meet it again if it matters.
func (d *dryRuns) runSeries(tx *Tx, j *Job) {
	defer tx.releaseSpareMemory()
	if 0 <= d.hits && d.hits < d.patience {
		d.patience *= patienceFactor
	}
	d.misses, d.hits = 0, 0
	d.room = maxSeriesReads
	if tx.limit != largeTx {
		d.room = tx.limit.keys
	}
	for {
		missing, err := d.runOnce(tx, j)
		d.room -= len(missing)
		if !d.read(tx, missing) || !errors.Is(err, errManyGuesses) || len(missing) < dryRunAfterMisses || d.room == 0 {
			return
		}
	}
}

// runOnce makes one dry run. It takes at most a third of the remaining time, so a real run of that length still fits.
func (d *dryRuns) runOnce(tx *Tx, j *Job) (missing []lookup, err error) {
	deadline := time.Now().Add(time.Until(tx.lastStart) / dryRunShare)
	ctx, cancel := context.WithDeadline(j.Context, deadline)
	defer cancel()
	pacer, ok := tx.runner.scheduler.Start(j.user, nil, ctx.Done(), deadline)
	if !ok {
		d.patience = 0
		return nil, errLate
	}
	tx.begin(j)
	tx.pacer = pacer
	d.on, d.guessed = true, false
	d.certain, d.idlePaces = 0, 0
	d.listed = map[nodeID]bool{}
	err = j.DryRunner.DryRun(ctx, tx)
	tx.pacer.End(err)
	tx.rollBack()
	if ctx.Err() != nil {
		d.patience = 0
	}
	missing = d.missing
	d.on, d.missing, d.listed = false, nil, nil
	d.guesses = readahead.Guesses{}
	return missing, err
}

// access is called for each access of a dry run to a key. The Tx may hold keys of other users.
func (d *dryRuns) access(tx *Tx, key []byte) error {
	if !d.guessed {
		d.certain++
	}
	if !tx.job.DryRunner.MayRead(key) {
		return d.guess()
	}
	return nil
}

// countPace ends a dry run that goes on computing after a guess, and lists nothing more. A wrong guess may have made
// its loop endless.
func (d *dryRuns) countPace() error {
	if !d.on || !d.guessed {
		return nil
	}
	d.idlePaces++
	if d.idlePaces > maxIdlePaces {
		return errSpins
	}
	return nil
}

// guess returns ErrNotRead, or the error that ends a dry run at its limit.
func (d *dryRuns) guess() error {
	d.guessed = true
	if len(d.missing) >= d.limit() {
		return errManyGuesses
	}
	return ErrNotRead
}

func (d *dryRuns) limit() int { return min(d.room, readsPerCertainAccess*d.certain) }

// list notes a read that a real run would have waited for.
func (d *dryRuns) list(l lookup) {
	id := nodeID{treeID{storedAt: string(l.key)}, l.node}
	if d.listed[id] || len(d.missing) >= d.limit() {
		return
	}
	d.listed[id], d.idlePaces = true, 0
	l.maxBytes = maxListedNodeBytes
	if l.op != nil && tree.IsValue(l.node) {
		l.node = 0 // maxBytes does not apply to a node that is asked for by its number
	}
	d.missing = append(d.missing, l)
}

// listKeys notes the keys of a command that Tx.Prefetch would have read.
func (d *dryRuns) listKeys(tx *Tx, keys [][]byte) {
	if !d.guessed {
		d.certain += len(keys)
	}
	for _, key := range keys {
		if _, used := tx.entries[string(key)]; !used && tx.lacks(key) && tx.job.DryRunner.MayRead(key) {
			d.list(lookup{key: key})
		}
	}
}

// read fetches what a dry run has listed: by pages as far as that works, and the rest singly. It reports whether it
// has got everything.
func (d *dryRuns) read(tx *Tx, missing []lookup) (complete bool) {
	defer tx.countWait(time.Now())
	d.readPages(tx, missing)
	missing = slices.DeleteFunc(missing, func(l lookup) bool { return l.isRecord() && !tx.lacks(l.key) })
	window := fetchWindow
	if d.smallReads {
		window = max(window, sharedWindow/int(tx.runner.readingAhead.Add(1)))
		defer tx.runner.readingAhead.Add(-1)
	}
	request := func(i int) *kvpb.Request { return missing[i].request(tx) }
	return tx.readTogether(len(missing), window, request, func(i int, response *kvpb.Response) bool {
		return d.add(tx, missing[i].key, response)
	})
}

func (d *dryRuns) readPages(tx *Tx, missing []lookup) {
	p := &tx.pages
	if !p.usable {
		return
	}
	var keys [][]byte
	for _, l := range missing {
		if l.isRecord() && readahead.TagPrefix(l.key) != nil && partition.Of(l.key) == p.hash {
			keys = append(keys, l.key)
		}
	}
	scans := p.loaded.RequestsFor(keys)
	scans = scans[:max(0, min(len(scans), maxTagPages/2-p.loaded.Len()))] // the rest is for a wide job's own scans
	request := func(i int) *kvpb.Request { return scanRequest(scans[i]) }
	tx.readTogether(len(scans), fetchWindow, request, func(i int, response *kvpb.Response) bool {
		return p.hasMemory(tx) && tx.keepPage(&p.loaded, &p.bytes, scans[i], response) == nil
	})
}

// readTogether sends n requests, at most "window" at a time, and passes each response to add(). It gives up at an
// error, when add() returns false, or when the shards have been silent for a tenth of the remaining time.
func (tx *Tx) readTogether(n, window int, request func(int) *kvpb.Request, add func(int, *kvpb.Response) bool) (complete bool) {
	type result struct {
		index    int
		response *kvpb.Response
	}
	results := make(chan result, min(n, window))
	silence := time.Until(tx.lastStart) / silenceShare
	timer := time.NewTimer(silence)
	defer timer.Stop()
	for sent, done := 0, 0; done < n; done++ {
		for ; sent < min(n, done+window); sent++ {
			index := sent
			tx.runner.config.Start(request(index), tx.options(), func(r *kvpb.Response) { results <- result{index, r} })
		}
		timer.Reset(silence)
		select {
		case got := <-results:
			if got.response.GetError() != nil || !add(got.index, got.response) {
				return false
			}
		case <-timer.C:
			return false
		}
	}
	return true
}

// add stores a record or nodes as unused, and reports whether more may follow.
func (d *dryRuns) add(tx *Tx, key []byte, response *kvpb.Response) bool {
	if int64(d.unusedBytes+len(d.unused)*readOverhead) >= tx.runner.config.Budget.Max/unusedShare {
		return false
	}
	of := treeID{storedAt: string(key)}
	isKnown := func(n *kvpb.CollectionNode) bool { return tx.nodes.fetched[nodeID{of, n.Number}] != nil }
	nodes := slices.DeleteFunc(slices.Clone(response.GetFetchNodes().GetNodes()), isKnown)
	if tx.addFetched(fetched{key: key, job: tx.job, response: response}) != nil {
		return false
	}
	if got := response.GetGet(); got != nil {
		d.keep(nodeID{treeID: of}, len(got.Value))
	}
	for _, n := range nodes {
		d.keep(nodeID{of, n.Number}, nodeOverhead+len(n.Data))
	}
	return true
}

func (d *dryRuns) keep(id nodeID, size int) {
	if d.unused == nil {
		d.unused = map[nodeID]int{}
	}
	d.unusedBytes += size - d.unused[id]
	d.unused[id] = size
}

// use treats unused data as if the real run had just read it.
func (d *dryRuns) use(tx *Tx, id nodeID) {
	size, unused := d.unused[id]
	if !unused || d.on {
		return
	}
	delete(d.unused, id)
	d.unusedBytes -= size
	tx.large.bytesBefore -= size
	if d.hits >= 0 {
		d.hits++
	}
	if tx.job.Payer != nil {
		tx.job.chargeWork(readWork + int(work.Bytes(size)))
	}
}

// giveUp frees the unused data for a real run that has lacked memory, and ends the job's dry runs. Records from pages
// stay, because the pages hold them too.
func (d *dryRuns) giveUp(tx *Tx) {
	d.patience, d.readsMany = 0, false
	for id, size := range d.unused {
		switch {
		case id.number != 0:
			delete(tx.nodes.fetched, id)
			tx.nodes.bytes -= size
		case !tx.reads[id.storedAt].paged:
			delete(tx.reads, id.storedAt)
			tx.readBytes -= size
		}
	}
	d.unused, d.unusedBytes = nil, 0
	tx.releaseSpareMemory()
}

// releaseSpareMemory shrinks the reservation of the Tx to what it holds now.
func (tx *Tx) releaseSpareMemory() {
	if need := tx.bytes(); need < tx.held {
		tx.runner.config.Budget.Release(budget.Cost(tx.held) - budget.Cost(need))
		tx.held = need
	}
}
