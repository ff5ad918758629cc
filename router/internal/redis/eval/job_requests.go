package eval

import (
	"context"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// This file runs the requests of commands inside a job's transaction. Its exported methods are valid only
// during a run. Composed commands use them through commands.Job, and listing commands use them directly.

// Tx returns the transaction of the current run. Its methods check no permissions.
func (j *Job) Tx() *optimistic.Tx { return j.tx }

// Context returns the context of the current run.
func (j *Job) Context() context.Context { return j.ctx }

// Caller returns the user on whose behalf the job runs.
func (j *Job) Caller() *guard.Caller { return j.session.caller }

// ChargeRequests counts n more requests towards the user's quota.
func (j *Job) ChargeRequests(n int) { j.extraRequests += n }

// runStep runs one command of the job, and keeps what its reply will need.
func (j *Job) runStep(s *Step) error {
	if s.script != nil {
		return s.script.run(j)
	}
	if s.listing != nil {
		return s.listing.run(j)
	}
	size, err := j.execute(s)
	if err != nil {
		return err
	}
	return j.Hold(size)
}

// execute runs the requests of a step, and stores the responses in s.Responses. It returns the total size of the
// responses.
func (j *Job) execute(s *Step) (size int, err error) {
	j.NoteLimit(s.OverLimit)
	if err := j.prefetch(s.Requests); err != nil {
		return 0, err
	}
	s.Responses = s.Responses[:0]
	for _, req := range s.Requests {
		response := req.Known
		switch {
		case response != nil:
		case req.Derive != nil:
			response, err = req.Derive(j)
		default:
			response, err = j.do(&req)
		}
		if err != nil {
			return 0, err
		}
		size += response.SizeVT()
		if size > maxJobReplyBytes {
			return 0, j.errRepliesTooLarge()
		}
		s.Responses = append(s.Responses, response)
	}
	j.trafficBytes += size
	return size, nil
}

func (j *Job) errRepliesTooLarge() error {
	return script.Error(fmt.Sprintf("ERR '%s' reads or returns more than %d bytes; nothing was written: ask for less at once",
		j.submission.Name, maxJobReplyBytes))
}

// prefetch reads the keys of a multi-key command in one round trip. It leaves out the keys that the command only
// overwrites, as MSET does.
func (j *Job) prefetch(requests []commands.KeyRequest) error {
	if len(requests) == 0 || len(requests) == 1 && requests[0].Request.GetBatchWrite() == nil {
		return nil
	}
	var keys [][]byte
	for i := range requests {
		if req := &requests[i]; req.Request.GetPut() == nil || req.HasPrevious {
			keys = req.AppendKeys(keys)
		}
	}
	return j.tx.Prefetch(keys)
}

// Do runs one request in the job's transaction. The caller has checked the permissions for it.
func (j *Job) Do(req commands.KeyRequest) (*kvpb.Response, error) { return j.do(&req) }

func (j *Job) do(req *commands.KeyRequest) (*kvpb.Response, error) {
	response, err := j.evaluate(req)
	if err != nil {
		return nil, err
	}
	j.noteResponse(req, response)
	j.activity.Lookups.Count(response)
	j.activity.Lookups.CountWrites(req, response)
	j.config().Sample(j.Caller(), req.Key, req.Request, response)
	if req.Write {
		j.trafficBytes += req.Request.SizeVT()
		j.storage.add(j.Caller(), req, response)
	}
	return response, nil
}

// evaluate runs a request. If the command needs only a part of a string, the response holds the command's reply in
// place of the string. The job then neither keeps nor copies the whole string.
func (j *Job) evaluate(req *commands.KeyRequest) (*kvpb.Response, error) {
	if req.Extract == nil {
		return j.tx.Do(req.Request)
	}
	response, err := j.tx.Peek(req.Request.GetGet())
	if err != nil {
		return nil, err
	}
	req.Extract.ReplaceValue(response)
	// Let other jobs run. A command such as BITCOUNT may read megabytes for a tiny reply, so the limit on the size of
	// replies does not bound this work.
	if err := j.Pace(0); err != nil {
		return nil, err
	}
	return response, context.Cause(j.ctx)
}

// Permit checks the permissions and quotas for one request of the named command. It returns the error reply or "".
func (j *Job) Permit(name string, req commands.KeyRequest) string {
	return j.permit(name, []commands.KeyRequest{req})
}

// permit checks the permissions and quotas for all requests of the named command. It returns the error reply or "".
func (j *Job) permit(name string, requests []commands.KeyRequest) string {
	errText := commands.Authorize(j.Caller(), name, requests, j.limits.mayExceedQuota, &j.quotaWait)
	j.noteDenial(errText)
	return errText
}

// list runs a Listing command, and counts its reply towards the user's quota of bytes.
func (j *Job) list(db *commands.Database, w *wire.Writer, in Invocation) (refusal string, err error) {
	refusal, err = j.session.conn.List(j, db, w, in)
	j.trafficBytes += len(w.Buf)
	return refusal, err
}

// Pace counts the size of a response that a composed command, such as SORT, has read. After every paceBytes of work
// it lets other jobs use the CPU.
func (j *Job) Pace(bytes int) error {
	j.trafficBytes += bytes
	j.unpacedBytes += opBytes + bytes
	if j.unpacedBytes < paceBytes {
		return nil
	}
	j.unpacedBytes = 0
	return j.tx.Pace(nil)
}

// CheckTime returns an error if the run was canceled, or if the named command has exceeded the time limit for
// scripts. Without this check, a command that names one large key many times could hold up other jobs without bound.
func (j *Job) CheckTime(name string, began time.Time) error {
	if limit := j.config().RunTime; time.Since(began) > limit {
		return script.Error(fmt.Sprintf("ERR '%s' exceeded the time limit of %v; nothing was written: use fewer or smaller keys", name, limit))
	}
	return context.Cause(j.ctx)
}
