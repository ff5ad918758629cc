package commands

import (
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// Planner collects the requests of one command.
type Planner struct {
	Name     string        // the command's name, for error replies
	Caller   *guard.Caller // nil if the plan only serves to check rights
	Database *Database     // the database of the command's keys
	Requests []KeyRequest
	// Refusal is the error reply if a request could not be planned, such as an invalid write.
	Refusal string
	// OverLimit says that the field Refusal is due to a limit which Redis does not have (X31).
	OverLimit bool
	// NeedsJob is set if the command must run as an optimistic transaction. Either the command is composed of several
	// dependent requests, or its requests are too large for a store.
	NeedsJob bool
}

// Reset drops the planned requests, so an idle connection does not retain its last value.
func (p *Planner) Reset() {
	p.NeedsJob, p.OverLimit = false, false
	clear(p.Requests)
	p.Requests = p.Requests[:0]
	if cap(p.Requests) > maxKeptRequests {
		p.Requests = nil
	}
}

// KeyRequest is one request for one full key.
type KeyRequest struct {
	Request *kvpb.Request
	Key     []byte
	Write   bool
	Ops     bool        // the request is an op on a collection, or contains such an op
	Level   level.Level // the feature level that the write or op needs
	Bytes   int         // the size of a write or op
	// HasPrevious is set if the response to the write may hold the key's previous record, or elements of a
	// collection.
	HasPrevious   bool
	ShowsPrevious bool // the command's reply includes the key's previous record
	// WholeTag is set for a transaction or job. A pipeline orders such a request by hash tag instead of by key.
	WholeTag bool
	// AnyKeys is set for a transaction or atomic batch that cannot be sent as an ordinary request, for example
	// because its keys have several partition hashes.
	AnyKeys     bool
	DerivesKeys bool // the function Derive may use keys that the command does not name
	// MayExceed is set if a store may refuse the request for exceeding a limit, depending on what the key holds.
	MayExceed bool
	// Move tells the quota checks whether the write only moves data from another key (composer.moveTo).
	Move  guard.Move
	Known *kvpb.Response // the response, if no store is needed to know it
	// Extract is set for a get whose command needs only a part of the string.
	Extract Extract
	// Derive, if set, runs in a job and computes the response. The field Request is then not sent, and serves only to
	// check permissions.
	Derive func(Job) (*kvpb.Response, error)
}

// Fails returns a Reply that writes an error.
func Fails(text string) Reply {
	return func(w *wire.Writer, _ []*kvpb.Response) { w.Fail(text) }
}

// exceed records that one of Miruvor's limits refuses the command, and returns the error reply.
func (p *Planner) exceed(text string) Reply {
	p.Refusal, p.OverLimit = text, true
	return Fails(text)
}

// OKUnless returns a Reply that writes errText, or OK if that is empty.
func OKUnless(errText string) Reply {
	if errText != "" {
		return Fails(errText)
	}
	return ReplyOK
}

// get plans a read of a key.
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
		Request: full.Request(), Key: full.Key, Write: true, Level: w.Op.Level(), Bytes: len(full.Key) + len(w.Value),
		HasPrevious: w.ReturnPrevious || w.Condition != nil, ShowsPrevious: w.ReturnPrevious, MayExceed: w.Op == shardcmd.Append,
	}
	switch {
	case invalid && (w.Op == shardcmd.Delete || w.Op == shardcmd.Expire):
		req.Known = (&write.Result{Op: w.Op}).Response()
	case p.Refusal != "":
	case invalid:
		p.exceed(p.Database.errInvalid(w.Key))
	case len(w.Value) > MaxValueBytes:
		p.exceed(errValueTooBig)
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

// AppendKeys appends the keys of a planned request to a slice. It skips a request whose response is known without
// asking a store.
func (req *KeyRequest) AppendKeys(keys [][]byte) [][]byte {
	if batch := req.Request.GetBatchWrite(); batch != nil { // an atomic batch, as MSETNX plans it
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

// Authorize checks the permissions and quotas for all requests of the named command, and returns the error reply or
// "". The argument margin lets the writes exceed the quotas of keys and storage. The last argument says how to wait
// if a quota's usage must be counted first.
func Authorize(caller *guard.Caller, name string, requests []KeyRequest, margin bool, wait *guard.Wait) string {
	for i := range requests {
		if d := caller.AuthorizePart(name, requests[i].Request, guard.Part{Move: requests[i].Move, Margin: margin, Wait: wait}); d != nil {
			return RefusalText(d)
		}
	}
	return ""
}
