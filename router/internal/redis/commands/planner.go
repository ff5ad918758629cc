package commands

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/collection"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// Planner collects the requests of one command.
type Planner struct {
	Name string // the command's name, for error replies
	// Caller is the user who runs the command. It is nil if the command is planned only to check permissions.
	Caller   *guard.Caller
	Database *Database // the database of the command's keys
	Requests []KeyRequest
	// Refusal is the error reply if a request could not be planned, such as an invalid write.
	Refusal error
	// OverLimit is true if the command was refused for exceeding a limit that Redis does not have (X31).
	OverLimit bool
	// NeedsJob is true if the command must run as a job. One example is RENAME, whose writes depend on its reads.
	// Another is an MSETNX with more keys than a store accepts in one batch.
	NeedsJob bool
	// Alone is true if the command is part of no transaction or job, so its op may be [collection.Code.OutsideLog].
	Alone bool
	// Seed decides the random choices of a command such as SPOP. Zero leaves them to chance.
	Seed uint32
}

// Reset drops the planned requests, so that an idle connection does not keep the keys and values of its last command
// in memory.
func (p *Planner) Reset() {
	p.NeedsJob, p.OverLimit = false, false
	clear(p.Requests)
	p.Requests = p.Requests[:0]
	if cap(p.Requests) > maxKeptRequests {
		p.Requests = nil
	}
}

// KeyRequest is one of the requests that a command has planned for the stores. Its key includes the database's
// prefix.
type KeyRequest struct {
	Request *kvpb.Request
	Key     []byte
	Write   bool
	Ops     bool // the request is an op on a collection, or contains such an op
	Bytes   int  // the size of a write or op
	// HasPrevious is set for a write whose response may contain data: the key's previous record, or elements of a
	// collection.
	HasPrevious   bool
	ShowsPrevious bool // the command's reply includes the key's previous record
	// WholeTag is true if a pipeline must keep this request in order with all commands that have the same hash tag.
	// It is set for transactions and jobs. Other requests are ordered only by key.
	WholeTag bool
	// AnyKeys is true if this Txn or atomic batch must be sent as a transaction that may span shards. The usual
	// reason is that its keys have several partition hashes.
	AnyKeys bool
	// DerivesKeys is true if the command may use keys that its arguments do not list. For example, "SORT k BY
	// weight_*" builds key names from the elements of k.
	DerivesKeys bool
	// MayExceed is true if the request may exceed a limit that only the store can check. For example, APPEND fails if
	// the stored string would become too long. A request that only a bitmap refuses is too common to be marked (X31).
	MayExceed bool
	// Exec is true for the Txn of an EXEC, and Publishes if that EXEC also publishes a message.
	Exec, Publishes bool
	// Move says whether the write only moves existing data from another key, as RENAME does. Moved data does not
	// count against quotas again.
	Move guard.Move
	// Sparse and Earlier are those of [guard.Part].
	Sparse  bool
	Earlier uint64
	// Known holds the response if the router knows it without asking a store. The request is then not sent. For
	// example, a read of an invalid key always finds nothing.
	Known *kvpb.Response
	// Derive is set for a command that the router computes itself, such as SORT. A job calls Derive to get the
	// response. KeyRequest.Request is then never sent, and serves only to check permissions.
	Derive func(Job) (*kvpb.Response, error)
}

// Fails returns a Reply that writes an error.
func Fails(text string) Reply {
	return func(w *wire.Writer, _ []*kvpb.Response) { w.Fail(text) }
}

// Refuses is like [Fails], for an error that may name a limit.
func Refuses(err error) Reply {
	return func(w *wire.Writer, _ []*kvpb.Response) { w.Refuse(err) }
}

// exceed records that one of Miruvor's limits refuses the command, and returns the error reply.
func (p *Planner) exceed(err error) Reply {
	p.Refusal, p.OverLimit = err, true
	return Refuses(err)
}

// OKUnless returns a Reply that writes errText, or OK if that is empty.
func OKUnless(errText string) Reply {
	if errText != "" {
		return Fails(errText)
	}
	return ReplyOK
}

func (p *Planner) get(key []byte) { p.read(&kvpb.GetRequest{Key: key}) }

// Head plans a read of a key's metadata, without its value.
func (p *Planner) Head(key []byte) { p.read(&kvpb.GetRequest{Key: key, OmitValue: true}) }

func (p *Planner) read(r *kvpb.GetRequest) {
	invalid := p.Database.Invalid(r.Key)
	r.Key = p.Database.Key(r.Key)
	req := KeyRequest{Request: &kvpb.Request{Call: &kvpb.Request_Get{Get: r}}, Key: r.Key}
	if invalid {
		req.Known = &kvpb.Response{Answer: &kvpb.Response_Get{Get: &kvpb.GetResponse{}}}
	}
	p.Requests = append(p.Requests, req)
}

func (p *Planner) write(w *write.Write) {
	invalid, full := p.Database.Invalid(w.Key), *w
	full.Key = p.Database.Key(w.Key)
	req := KeyRequest{
		Request: full.Request(), Key: full.Key, Write: true, Bytes: len(full.Key) + len(w.Value),
		HasPrevious: w.ReturnPrevious || w.Condition != nil, ShowsPrevious: w.ReturnPrevious, MayExceed: w.Op == shardcmd.Append,
	}
	switch {
	case invalid && (w.Op == shardcmd.Delete || w.Op == shardcmd.Expire):
		req.Known = (&write.Result{Op: w.Op}).Response()
	case p.Refusal != nil:
	case invalid:
		p.exceed(p.Database.errInvalid(w.Key))
	default:
		p.admitValue(w.Value)
		p.admitValue(w.Condition.GetValue())
	}
	p.Requests = append(p.Requests, req)
}

// NthResponse extracts one write's response from a batch response.
func NthResponse(r *kvpb.BatchWriteResponse, n int) *kvpb.Response {
	if n >= len(r.GetAnswers()) {
		return Refused(kvpb.Reason_REASON_FAULT, "a shard left a write of a batch without an answer")
	}
	if d := r.Answers[n].GetError(); d != nil {
		return kvpb.ErrorResponse(d)
	}
	if response := write.FromBatch(r.Answers[n]); response.Answer != nil {
		return response
	}
	return Refused(kvpb.Reason_REASON_FAULT, "a shard answered a write of a batch with something else")
}

func Refused(r kvpb.Reason, text string) *kvpb.Response {
	return kvpb.ErrorResponse(kvpb.Detail(r, "%s", text))
}

// Reply writes the reply to a command, given one response for each of its requests.
type Reply func(w *wire.Writer, responses []*kvpb.Response)

func ReplyOK(w *wire.Writer, _ []*kvpb.Response) { w.OK() }

func TxnRequest(key []byte, txn *kvpb.TxnRequest) KeyRequest {
	return KeyRequest{Request: &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}, Key: key, WholeTag: true}
}

// OutsideLog reports whether the request cannot share a Txn or a commit with other commands.
func (req *KeyRequest) OutsideLog() bool {
	return collection.CodeOf(req.Request.GetGet().GetOp()).OutsideLog()
}

// AppendKeys appends the keys of a planned request to a slice. It skips a request whose response is known without
// asking a store.
func (req *KeyRequest) AppendKeys(keys [][]byte) [][]byte {
	// If the request is a batch, as for MSETNX, append the key of each write.
	if batch := req.Request.GetBatchWrite(); batch != nil {
		for _, w := range batch.Writes {
			keys = append(keys, write.Of(w).Key)
		}
		return keys
	}
	if req.Known != nil {
		return keys
	}
	return append(keys, req.Key)
}

// Authorize checks the permissions and quotas for all requests of a command. It returns an error reply, or "" if all
// requests are allowed.
//
// If "margin" is true, the user's quotas on keys and bytes are doubled, so that a running script can finish. A quota
// check may block while the router measures the user's data or evicts keys. "wait" limits that delay.
func Authorize(caller *guard.Caller, name string, requests []KeyRequest, margin bool, wait *guard.Wait) string {
	for i := range requests {
		req := &requests[i]
		part := guard.Part{Move: req.Move, Sparse: req.Sparse, Earlier: req.Earlier, Margin: margin, Wait: wait}
		if d := caller.AuthorizePart(name, req.Request, part); d != nil {
			return RefusalText(d)
		}
	}
	return ""
}
