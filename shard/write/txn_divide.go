package write

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/partition"
)

// Division is one attempt to run a transaction over several shards. It divides the transaction into one part for each
// shard (X2), and builds the requests that prepare and commit the parts. It then merges the responses into the
// response that a single shard would have given. A Division sends nothing, and is not safe for concurrent use.
//
// Operations on different keys do not depend on each other. The shards therefore need to agree on only two things:
// whether the "then" or the "else" branch runs, and whether that branch is rolled back.
type Division struct {
	// Parts has one part of the transaction for each shard. Parts[0] belongs to the home shard, which decides whether
	// the transaction commits.
	Parts []*Part

	request *kvpb.Request
	whole   *kvpb.TxnPart
	writes  bool
	attempt command.TxnID // the attempt's ID, which Division.Decide sets
}

// Part is what a transaction does in one shard.
type Part struct {
	Shard ident.ShardID
	// Hash routes requests for this Part to the right shard, even after a split. It is the hash of one of the
	// transaction's keys in the shard, or any hash of the shard if a range spans all.
	//
	// One shard, the home, decides whether the transaction commits. The other shards receive the home's Hash in
	// command.Attempt.Home, so that the decision can be found later.
	Hash    partition.Hash
	Message *kvpb.TxnPart

	// Prepared and Finished are this shard's responses to TxnPrepare and TxnFinish. The caller must set Prepared
	// before it calls Division.Decide. If it also sets Finished, Division.Response includes the versions of the
	// writes. Both stay nil in the first Part, whose shard gets a TxnDecide instead.
	Prepared *kvpb.TxnPrepareResponse
	Finished *kvpb.TxnFinishResponse

	// These slices map this shard's operations to their indexes in the original transaction. The first is for the
	// "then" branch, and the second for the "else" branch.
	then, otherwise []uint32
}

// Divide divides a request into one part for each shard that holds some of its keys. The request must be a valid Txn,
// LargeTxn or atomic BatchWrite. If one of its ranges spans all shards, everyShard must have one hash of each.
func Divide(r *kvpb.Request, shardOf func(partition.Hash) ident.ShardID, everyShard ...partition.Hash) *Division {
	d := &Division{request: r, whole: wholeOf(r)}
	byShard := map[ident.ShardID]*Part{}
	var home *Part
	var homeHash partition.Hash
	partOf := func(hash partition.Hash, written bool) *Part {
		shard := shardOf(hash)
		p := byShard[shard]
		if p == nil {
			txn := &kvpb.TxnRequest{NonAtomic: d.whole.Txn.NonAtomic, StopAtLimit: d.whole.Txn.StopAtLimit}
			p = &Part{Shard: shard, Hash: hash, Message: &kvpb.TxnPart{Txn: txn, Quiet: d.whole.Quiet, Batch: d.whole.Batch}}
			byShard[shard] = p
			d.Parts = append(d.Parts, p)
		}
		// Choose the home: the shard that decides whether the transaction commits, and stores its result. The choice
		// depends only on the request, so a retry picks the same shard and finds that result.
		if home == nil || (written && !d.writes) || (written == d.writes && hash < homeHash) {
			home, homeHash, d.writes = p, hash, written
		}
		return p
	}
	for _, compare := range d.whole.Txn.Compare {
		switch r := compare.Range; {
		case r == nil:
			partOf(partition.Of(compare.Key), false).compare(compare)
		case HashesOf(r) != partition.Whole:
			partOf(HashesOf(r).First, false).compare(compare)
		default:
			invariant.True(len(everyShard) > 0, "a range of all shards is divided among none")
			empty := withoutRecords(r) // The shards that have none of the records share it.
			for _, hash := range everyShard {
				partOf(hash, false).compare(empty)
			}
			for _, record := range r.Records {
				partOf(partition.Of(record.Key), false).addToLastRange(record)
			}
		}
	}
	for _, succeeded := range [...]bool{true, false} {
		for i, op := range branchOf(d.whole.Txn, succeeded) {
			w := ofTxnOp(op)
			partOf(partition.Of(w.Key), !w.Op.IsRead()).add(op, uint32(i), succeeded)
		}
	}
	home.Hash = homeHash
	at := slices.Index(d.Parts, home)
	d.Parts[0], d.Parts[at] = home, d.Parts[0]
	return d
}

func wholeOf(r *kvpb.Request) *kvpb.TxnPart {
	if large := r.GetLargeTxn(); large != nil {
		return &kvpb.TxnPart{Txn: large.Txn, Quiet: large.Quiet}
	}
	if txn := r.GetTxn(); txn != nil {
		return &kvpb.TxnPart{Txn: txn}
	}
	txn := &kvpb.TxnRequest{}
	for _, w := range r.GetBatchWrite().GetWrites() {
		txn.ThenOps = append(txn.ThenOps, &kvpb.TxnOp{Is: &kvpb.TxnOp_Write{Write: w}})
	}
	return &kvpb.TxnPart{Txn: txn, Batch: true}
}

func (p *Part) compare(c *kvpb.Compare) { p.Message.Txn.Compare = append(p.Message.Txn.Compare, c) }

func withoutRecords(r *kvpb.RangeCondition) *kvpb.Compare {
	return &kvpb.Compare{Range: &kvpb.RangeCondition{Start: r.Start, End: r.End, Prefix: r.Prefix}}
}

func (p *Part) addToLastRange(record *kvpb.KeyVersion) {
	compares := p.Message.Txn.Compare
	last := len(compares) - 1
	if len(compares[last].Range.Records) == 0 {
		compares[last] = withoutRecords(compares[last].Range)
	}
	r := compares[last].Range
	r.Records = append(r.Records, record)
}

func (p *Part) add(op *kvpb.TxnOp, position uint32, succeeded bool) {
	txn := p.Message.Txn
	if succeeded {
		txn.ThenOps, p.then = append(txn.ThenOps, op), append(p.then, position)
	} else {
		txn.ElseOps, p.otherwise = append(txn.ElseOps, op), append(p.otherwise, position)
	}
}

// positions returns the indexes that this shard's operations have in the original transaction. The argument selects
// the "then" branch if it is true, and otherwise the "else" branch.
func (p *Part) positions(succeeded bool) []uint32 {
	if succeeded {
		return p.then
	}
	return p.otherwise
}

// Writes reports whether the transaction has a write in its "then" or its "else" branch.
func (d *Division) Writes() bool { return d.writes }

// Prepare returns the TxnPrepare request for this shard's part of the transaction. It leaves the request's fields
// Target and Session unset.
func (p *Part) Prepare(a *kvpb.TxnAttempt) *kvpb.Request {
	m := &kvpb.TxnPrepareRequest{Attempt: a, Part: p.Message}
	if HasRanges(p.Message.Txn) {
		m.Hash = uint32(p.Hash)
	}
	return &kvpb.Request{Call: &kvpb.Request_TxnPrepare{TxnPrepare: m}}
}

// Decide builds the TxnDecide request that commits the transaction. The request is for the shard of d.Parts[0].
// Before the call, every other Part must have its TxnPrepare response in Part.Prepared. Decide leaves the request's
// Target and Session unset.
func (d *Division) Decide(a *kvpb.TxnAttempt) *kvpb.Request {
	d.attempt = AttemptOf(a).ID
	m := &kvpb.TxnDecideRequest{Attempt: a, Part: d.Parts[0].Message}
	for _, p := range d.Parts[1:] {
		m.Participants = append(m.Participants, uint32(p.Hash))
		if !p.Prepared.Held && !m.OthersFailed {
			m.OthersFailed, m.FailedHash = true, p.Prepared.FailedHash
		}
	}
	if !m.OthersFailed {
		m.ThenOthers = d.othersMessage(true)
	}
	m.ElseOthers = d.othersMessage(false)
	return &kvpb.Request{Call: &kvpb.Request_TxnDecide{TxnDecide: m}}
}

// othersFormat is the first byte of kvpb.TxnOthers.Results. In a cross-shard transaction, that field carries the
// other shards' results to the shard that decides the commit.
//
// The byte also keeps the field from ever being empty. With an empty field, the deciding shard would not store the
// outcome for retries.
const othersFormat = 1

func (d *Division) othersMessage(succeeded bool) *kvpb.TxnOthers {
	b := d.others(succeeded)
	if d.whole.Quiet {
		b.HomeHashes = hashesOfOps(branchOf(d.Parts[0].Message.Txn, succeeded))
	}
	returned := 0
	for _, r := range b.Results {
		returned += len(r.Previous.GetValue())
	}
	hasOps := false
	for _, p := range d.Parts[1:] {
		hasOps = hasOps || slices.ContainsFunc(branchOf(p.Message.Txn, succeeded), isOp)
	}
	if b.TooLarge || returned > command.MaxTxnReturned {
		returned = command.MaxTxnReturned + 1
	}
	m := &kvpb.TxnOthers{Refused: !b.Applied, HasOps: hasOps, ReturnedBytes: uint32(returned)}
	if b.SizeVT() >= command.MaxOthersBytes {
		omitUnchanged(b.Results)
	}
	if size := b.SizeVT(); d.writes && size < command.MaxOthersBytes {
		m.Results = make([]byte, 1+size)
		m.Results[0] = othersFormat
		_, err := b.MarshalToSizedBufferVT(m.Results[1:])
		invariant.NoError(err, "encode the results of parts")
	}
	return m
}

// omitUnchanged drops the values that reads would return after a rollback. A read that follows a write would otherwise
// count twice towards the size of the stored outcome. Only the retry of a transaction that was rolled back misses them.
func omitUnchanged(results []*kvpb.TxnResult) {
	for i, r := range results {
		if len(r.GetUnchanged().GetPrevious().GetValue()) == 0 {
			continue
		}
		results[i] = proto.CloneOf(r) // the response to this attempt still needs the original
		results[i].Unchanged.Previous.OmitValue()
	}
}

// hashesOfOps returns the smallest range that has the keys of all operations, or nil if there are none.
func hashesOfOps(ops []*kvpb.TxnOp) (hashes *metapb.HashRange) {
	for _, op := range ops {
		hash := hashOfOp(op)
		if hashes == nil {
			hashes = &metapb.HashRange{First: hash, Last: hash}
		}
		hashes.First, hashes.Last = min(hashes.First, hash), max(hashes.Last, hash)
	}
	return hashes
}

func hashOfOp(op *kvpb.TxnOp) uint32 { return uint32(partition.Of(ofTxnOp(op).Key)) }

func isOp(op *kvpb.TxnOp) bool { return Of(op.GetWrite()).Op == command.Collection }

// The method "others" merges the results of all shards but the first, which is the shard that decides the commit. It
// uses the "then" branch if "succeeded" is true, and otherwise the "else" branch. It sets each result's Position to
// the operation's index in the whole transaction.
func (d *Division) others(succeeded bool) *kvpb.TxnBranch {
	all := &kvpb.TxnBranch{Applied: true, FailedOp: effect.FailedElsewhere}
	for _, p := range d.Parts[1:] {
		b, positions := p.Prepared.GetElseBranch(), p.positions(succeeded)
		if succeeded {
			b = p.Prepared.GetThenBranch()
		}
		all.Applied = all.Applied && b.GetApplied()
		all.TooLarge = all.TooLarge || b.GetTooLarge()
		if at := int(b.GetFailedOp()); !b.GetApplied() && at < len(positions) && positions[at] < all.FailedOp {
			all.FailedOp, all.Refusal = positions[at], b.GetRefusal()
		}
		reported := d.reported(positions, succeeded)
		for i, r := range b.GetResults()[:min(len(reported), len(b.GetResults()))] {
			r.Position = reported[i]
			if i < len(p.Finished.GetVersions()) {
				r.Version = p.Finished.Versions[i]
			}
			if r.Previous != nil && i < len(p.Finished.GetPreviousVersions()) {
				r.Previous.Version = p.Finished.PreviousVersions[i]
			}
			all.Results = append(all.Results, r)
		}
	}
	return all
}

// The method "reported" takes indexes of a transaction's operations, and keeps those that produce a result. Normally
// all operations do. With the option Quiet, only gets do.
func (d *Division) reported(positions []uint32, succeeded bool) []uint32 {
	if !d.whole.Quiet {
		return positions
	}
	ops := branchOf(d.whole.Txn, succeeded)
	return slices.DeleteFunc(slices.Clone(positions), func(at uint32) bool { return ops[at].GetGet() == nil })
}

// Finish returns a TxnFinish request for the shard that owns the hash. The request tells that shard to commit or drop
// its prepared part of the transaction, according to the given decision. A nil decision drops the part. That is safe
// only if no TxnDecide was sent, because the transaction may otherwise have committed (X10).
func Finish(a *kvpb.TxnAttempt, hash partition.Hash, got *kvpb.TxnDecision) *kvpb.Request {
	m := &kvpb.TxnFinishRequest{Attempt: a, Hash: uint32(hash), Commit: got.GetCommitted(), ElseBranch: got.GetElseBranch()}
	return &kvpb.Request{Call: &kvpb.Request_TxnFinish{TxnFinish: m}}
}

// Abort builds a request that aborts one attempt to commit a transaction. The request has no effect if the attempt is
// already decided. s is optional, and is the session that was sent with the attempt's TxnDecide. It lets the shard
// look up the stored outcome.
func Abort(a *kvpb.TxnAttempt, s *kvpb.Session) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_TxnAbort{TxnAbort: &kvpb.TxnAbortRequest{Attempt: a, Session: s}}}
}
