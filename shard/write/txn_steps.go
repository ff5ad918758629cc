package write

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/partition"
)

// This file has the store's side of transactions over several shards. It converts requests such as TxnPrepare to log
// commands, and their outcomes to responses. The router's side is in txn_divide.go and txn_merge.go.

// AttemptOf converts a transaction attempt from its protobuf form. If the ID in the message has the wrong length, the
// result has the zero ID, which is invalid.
func AttemptOf(m *kvpb.TxnAttempt) command.Attempt {
	a := command.Attempt{Home: partition.Hash(m.GetHome()), Limit: m.GetLimitMs()}
	if len(m.GetId()) == len(a.ID) {
		a.ID = command.TxnID(m.Id)
	}
	return a
}

// AttemptMessage converts the description of a transaction attempt to its protobuf message. AttemptOf converts it
// back.
func AttemptMessage(a command.Attempt) *kvpb.TxnAttempt {
	return &kvpb.TxnAttempt{Id: a.ID[:], Home: uint32(a.Home), LimitMs: a.Limit}
}

// stepCommand converts a request to its log command. It handles LargeTxn, and the steps of a transaction over several
// shards.
func stepCommand(r *kvpb.Request) (c command.Command, ok bool) {
	switch call := r.Call.(type) {
	case *kvpb.Request_LargeTxn:
		if piece := call.LargeTxn.GetPiece(); piece != nil {
			return pieceCommand(piece), true
		}
		c, ok = txnCommand(call.LargeTxn.GetTxn(), call.LargeTxn.GetRanges()...)
		c.Kind, c.Quiet = command.LargeTxn, call.LargeTxn.GetQuiet()
		return c, ok
	case *kvpb.Request_TxnPrepare:
		m := call.TxnPrepare
		step := &command.Step{Attempt: AttemptOf(m.GetAttempt()), Hash: partition.Hash(m.GetHash()), Flush: m.GetFlush()}
		return partCommand(command.TxnPrepare, m.GetPart(), step)
	case *kvpb.Request_TxnDecide:
		return partCommand(command.TxnDecide, call.TxnDecide.GetPart(), decideStep(call.TxnDecide))
	case *kvpb.Request_TxnFinish:
		m := call.TxnFinish
		step := &command.Step{Attempt: AttemptOf(m.GetAttempt()), Hash: partition.Hash(m.GetHash()), Commit: m.GetCommit(), Else: m.GetElseBranch()}
		return command.Command{Kind: command.TxnFinish, Step: step}, true
	case *kvpb.Request_TxnAbort:
		c = command.Command{Kind: command.TxnAbort, Step: &command.Step{Attempt: AttemptOf(call.TxnAbort.GetAttempt())}}
		if s := call.TxnAbort.GetSession(); s.GetClient() != 0 {
			c.Session = command.Session{Client: s.Client, Sequence: s.Sequence, FirstSent: s.FirstSentMs}
		}
		return c, true
	case *kvpb.Request_TxnForget:
		c = command.Command{Kind: command.TxnForget, Step: &command.Step{}}
		for _, a := range call.TxnForget.GetAttempts() {
			c.Step.Forget = append(c.Step.Forget, AttemptOf(a))
		}
		return c, true
	}
	return c, false
}

func partCommand(kind command.Kind, part *kvpb.TxnPart, step *command.Step) (c command.Command, ok bool) {
	c, ok = txnCommand(part.GetTxn())
	c.Kind, c.Step = kind, step
	c.Quiet, c.AsBatch = part.GetQuiet(), part.GetBatch()
	return c, ok
}

func decideStep(m *kvpb.TxnDecideRequest) *command.Step {
	others := func(o *kvpb.TxnOthers) command.Others {
		return command.Others{Refused: o.GetRefused(), HasOps: o.GetHasOps(), ReturnedBytes: o.GetReturnedBytes(), Results: o.GetResults()}
	}
	step := &command.Step{
		Attempt: AttemptOf(m.GetAttempt()), Else: m.GetOthersFailed(), Hash: partition.Hash(m.GetFailedHash()),
		ThenOthers: others(m.GetThenOthers()), ElseOthers: others(m.GetElseOthers()),
	}
	for _, hash := range m.GetParticipants() {
		step.Participants = append(step.Participants, partition.Hash(hash))
	}
	return step
}

// stepResponse builds the response to one step of a transaction over several shards, such as TxnPrepare. The step
// must not have been refused.
func stepResponse(c *command.Command, out *effect.Outcome) *kvpb.Response {
	r := &kvpb.Response{}
	switch c.Kind {
	case command.TxnPrepare:
		r.Answer = &kvpb.Response_TxnPrepare{TxnPrepare: prepareMessage(out)}
	case command.TxnDecide:
		r.Answer = &kvpb.Response_TxnDecide{TxnDecide: decisionMessage(out)}
	case command.TxnAbort:
		r.Answer = &kvpb.Response_TxnAbort{TxnAbort: decisionMessage(out)}
	case command.TxnFinish:
		r.Answer = &kvpb.Response_TxnFinish{TxnFinish: finishMessage(out)}
	default:
		r.Answer = &kvpb.Response_TxnForget{TxnForget: &kvpb.TxnForgetResponse{}}
	}
	return r
}

// MaxPreparedBytes limits the size of the results in the response to a TxnPrepare, so that the response fits into one
// message. The limit covers the transaction's "then" and "else" branches together.
const MaxPreparedBytes = 15 << 20

// prepareMessage builds the response to a TxnPrepare. It includes the results of the "then" branch if this shard's
// comparisons held. It always includes the results of the "else" branch, because a comparison may fail on another
// shard.
//
// The two branches together must fit into MaxPreparedBytes, and "then" has priority. A branch that does not fit is
// marked as too large. If that branch is later chosen, the transaction is refused.
func prepareMessage(out *effect.Outcome) *kvpb.TxnPrepareResponse {
	then := limitBranch(branchMessage(out.Step.Then), MaxPreparedBytes)
	otherwise := limitBranch(branchMessage(out.Step.Otherwise), MaxPreparedBytes-then.SizeVT())
	return &kvpb.TxnPrepareResponse{Held: !out.Else, FailedHash: uint32(out.FailedHash), ThenBranch: then, ElseBranch: otherwise}
}

func limitBranch(b *kvpb.TxnBranch, maxBytes int) *kvpb.TxnBranch {
	if b.SizeVT() > maxBytes {
		return &kvpb.TxnBranch{TooLarge: true}
	}
	return b
}

func branchMessage(b *effect.Branch) *kvpb.TxnBranch {
	if b == nil {
		return nil
	}
	m := &kvpb.TxnBranch{Applied: b.Applied, FailedOp: b.FailedOp, TooLarge: b.Refusal != 0, Results: make([]*kvpb.TxnResult, len(b.Writes))}
	m.ResultNotKept, m.Refusal = b.Refusal == effect.ResultNotKept, uint32(b.FailedBecause)
	for i := range b.Writes {
		m.Results[i] = resultMessage(&b.Writes[i], b.Time)
		if unchanged, differs := b.Unchanged[i]; differs {
			m.Results[i].Unchanged = resultMessage(&unchanged, b.Time)
		}
	}
	limitPrevious(m.Results)
	return m
}

func resultMessage(out *effect.Outcome, nowMs uint64) *kvpb.TxnResult {
	number, text := out.Result(effect.AnyKind)
	m := &kvpb.TxnResult{
		Applied: out.Applied, Existed: out.Existed, Refusal: uint32(out.Refusal),
		Version: out.Version, ExpiryMs: out.Expiry, Number: number, Text: []byte(text),
	}
	if out.Expiry != 0 {
		m.TimeMs = nowMs
	}
	if was := out.Previous; was != nil {
		m.Previous = &kvpb.Record{Value: was.Value, Version: was.Version, ExpiryMs: was.Expiry, Type: kvpb.ValueType(was.Type)}
		m.Previous.ValueOmitted = out.Omitted > 0
	}
	return m
}

// Writes can return the previous values of their keys. limitPrevious keeps those values up to a total of
// effect.MaxPreviousBytes, and omits the rest. This affects only batch writes, because other requests cannot return
// that much.
func limitPrevious(results []*kvpb.TxnResult) {
	room := effect.MaxPreviousBytes
	for _, r := range results {
		room -= len(r.GetPrevious().GetValue())
		if room < 0 {
			r.GetPrevious().OmitValue()
		}
	}
}

func decisionMessage(out *effect.Outcome) *kvpb.TxnDecision {
	s := out.Step
	m := &kvpb.TxnDecision{Committed: s.Committed, ElseBranch: s.Else, SessionExpired: s.SessionExpired, NowMs: out.Time}
	for _, hash := range s.Participants {
		m.Participants = append(m.Participants, uint32(hash))
	}
	if s.Lock != nil {
		m.Lock = lockMessage(s.Lock, out.Time)
	}
	if s.Result == nil {
		return m
	}
	m.Outcome = &kvpb.TxnOutcome{
		Succeeded: !s.Result.Else, FailedHash: uint32(s.Result.FailedHash),
		Home: branchMessage(&effect.Branch{Outcome: *s.Result}), Others: s.Others,
	}
	if s.ResultOf != (command.TxnID{}) {
		m.Outcome.Id = s.ResultOf[:]
	}
	return m
}

func finishMessage(out *effect.Outcome) *kvpb.TxnFinishResponse {
	m := &kvpb.TxnFinishResponse{Versions: make([]uint64, len(out.Writes)), PreviousVersions: make([]uint64, len(out.Writes))}
	for i := range out.Writes {
		m.Versions[i] = out.Writes[i].Version
		if was := out.Writes[i].Previous; was != nil {
			m.PreviousVersions[i] = was.Version
		}
	}
	return m
}

func lockMessage(l *effect.Lock, nowMs uint64) *kvpb.TxnLock {
	return &kvpb.TxnLock{Attempt: AttemptMessage(l.Attempt), AgeMs: command.AgeMs(l.PreparedMs, nowMs), Hash: uint32(l.Hash), Key: l.Key}
}

// LockedError returns the error for a request that is blocked by a transaction's lock. The error's field Lock lets a
// router complete or abort that transaction (X7). The error's text leaves out the transaction's ID and key, which
// clients must not see (X21).
func LockedError(l *effect.Lock, nowMs uint64, shard ident.ShardID) *kvpb.ErrorDetail {
	d := refused(effect.Locked, shard)
	d.Lock = lockMessage(l, nowMs)
	return d
}

// CheckLargeTxn refuses a transaction that is incomplete or exceeds a limit of a LargeTxn, such as
// command.MaxTxnOps (X16).
func CheckLargeTxn(r *kvpb.LargeTxnRequest) *kvpb.ErrorDetail {
	txn := r.GetTxn()
	if err := command.CheckTxn(countParts(txn), command.MaxTxnOps, txn.SizeVT()); err != nil {
		return Refusal(err)
	}
	if d := checkParts(txn); d != nil || countParts(txn) <= command.MaxTxnKeys {
		return d
	}
	different := map[string]bool{}
	for key := range TxnKeys(txn) {
		different[string(key)] = true
	}
	if len(different) > command.MaxTxnKeys {
		return Refusal(redislimit.Request.Errorf("the transaction has %d keys, at most %d are allowed", len(different), command.MaxTxnKeys))
	}
	return nil
}
