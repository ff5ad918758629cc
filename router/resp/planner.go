package resp

import (
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/guard"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

const (
	maxKeyBytes   = shardcmd.MaxKey
	maxValueBytes = shardcmd.MaxValue
)

// planner collects the requests of one command.
type planner struct {
	name     string        // of the command, for its errors
	caller   *guard.Caller // nil if the plan only serves to check rights
	requests []keyRequest
	// refusal is set if a write is invalid.
	refusal string
	// needsJob is set if the requests are derived, or too large for a store.
	needsJob bool
}

// reset drops the planned requests, so an idle connection does not retain its last value.
func (p *planner) reset() {
	p.needsJob = false
	clear(p.requests)
	p.requests = p.requests[:0]
	if cap(p.requests) > window {
		p.requests = nil
	}
}

// keyRequest is one request for one key.
type keyRequest struct {
	request       *kvpb.Request
	key           []byte
	write         bool
	ops           bool           // it is an op on a collection, or holds one
	level         level.Level    // that the write or op needs
	bytes         int            // of a write or op
	hasPrevious   bool           // the response to the write may hold the previous record, or elements
	showsPrevious bool           // the reply includes that record
	wholeTag      bool           // a transaction or job, which is ordered by tags; see tagOrder
	anyKeys       bool           // a transaction or atomic batch that an ordinary request cannot hold
	derivesKeys   bool           // derive may use keys that its command does not name
	move          guard.Move     // see composer.moveTo
	group         *keyGroup      // if set, it takes effect together with the other requests of its command
	job           *job           // instead of a request
	known         *kvpb.Response // the response, if no store is needed to know it
	// derive runs in a job in place of request, which then serves only to check rights.
	derive func(*job) (*kvpb.Response, error)
}

// fails is the plan of a command without requests.
func fails(text string) reply {
	return func(w *writer, _ []*kvpb.Response) { w.fail(text) }
}

// okUnless is the reply of a command that has run, and has returned an error reply or "".
func okUnless(errText string) reply {
	if errText != "" {
		return fails(errText)
	}
	return replyOK
}

// get reads a key.
func (p *planner) get(key []byte) { p.read(&kvpb.GetRequest{Key: key}) }

// head reads all of a key but its value.
func (p *planner) head(key []byte) { p.read(&kvpb.GetRequest{Key: key, OmitValue: true}) }

func (p *planner) read(r *kvpb.GetRequest) {
	req := keyRequest{request: &kvpb.Request{Call: &kvpb.Request_Get{Get: r}}, key: r.Key}
	if invalidKey(r.Key) {
		req.known = &kvpb.Response{Answer: &kvpb.Response_Get{Get: &kvpb.GetResponse{}}}
	}
	p.requests = append(p.requests, req)
}

// invalidKey reports whether the key cannot be stored. Redis accepts such keys, so a read
// finds nothing instead of failing.
func invalidKey(key []byte) bool { return len(key) == 0 || len(key) > maxKeyBytes }

func (p *planner) write(w *write.Write) {
	req := keyRequest{
		request: w.Request(), key: w.Key, write: true, level: w.Op.Level(), bytes: len(w.Key) + len(w.Value),
		hasPrevious: w.ReturnPrevious || w.Condition != nil, showsPrevious: w.ReturnPrevious,
	}
	switch {
	case invalidKey(w.Key) && (w.Op == shardcmd.Delete || w.Op == shardcmd.Expire):
		req.known = (&write.Result{Op: w.Op}).Response()
	case p.refusal != "":
	case invalidKey(w.Key):
		p.refusal = errInvalidKey(w.Key)
	case len(w.Value) > maxValueBytes:
		p.refusal = errValueTooBig
	}
	p.requests = append(p.requests, req)
}

// nthResponse extracts one write's response from a batch response.
func nthResponse(r *kvpb.BatchWriteResponse, n int) *kvpb.Response {
	if n >= len(r.GetAnswers()) {
		return refused(kvpb.Reason_REASON_FAULT, "a shard left a write of a batch without an answer")
	}
	if d := r.Answers[n].GetError(); d != nil {
		return kvpb.ErrorResponse(d)
	}
	if response := write.FromBatch(r.Answers[n]); response.Answer != nil {
		return response
	}
	return refused(kvpb.Reason_REASON_FAULT, "a shard answered a write of a batch with something else")
}

func refused(r kvpb.Reason, text string) *kvpb.Response {
	return kvpb.ErrorResponse(kvpb.Detail(r, "%s", text))
}
