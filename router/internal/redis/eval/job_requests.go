package eval

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/collection"
)

// This file runs the requests of commands inside a job's transaction. Its exported methods may be called only while
// the job is running. Commands such as SORT call them through the interface commands.Job. Commands on a whole
// database, such as SCAN, call them directly.

// Tx returns the transaction of the current run. Its methods check no permissions.
func (j *Job) Tx() *optimistic.Tx { return j.tx }

// Context returns the context of the current run.
func (j *Job) Context() context.Context { return j.ctx }

// Caller returns the user on whose behalf the job runs.
func (j *Job) Caller() *guard.Caller { return j.session.caller }

// RangeAround implements optimistic.Rights.
func (j *Job) RangeAround(key []byte) keyspace.Range {
	return keyspace.Range(j.Caller().SpanAround(key))
}

// ChargeRequests counts n more requests towards the user's quota.
func (j *Job) ChargeRequests(n int) { j.extraRequests += n }

// runStep runs one command of the job, and keeps what its reply will need.
func (j *Job) runStep(s *Step) error {
	if s.script != nil {
		return s.script.run(j)
	}
	if j.tx.Dry() {
		return j.dryStep(s)
	}
	if s.onLibraries != nil {
		return s.onLibraries(j)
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

// execute runs the requests of one command of the job, and stores the responses in s.Responses. It returns their
// total size.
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
		if err := j.checkReplies(size, collection.MaxLargeReply); err != nil {
			return 0, err
		}
		s.Responses = append(s.Responses, response)
	}
	j.trafficBytes += size
	return size, nil
}

// checkReplies refuses a size above maxJobReplyBytes, or in a large job above the given limit.
func (j *Job) checkReplies(bytes, limit int) error {
	if !j.tx.Large() {
		limit = maxJobReplyBytes
	}
	if bytes <= limit {
		return nil
	}
	return script.Exceeded(redislimit.Reply, "ERR '%s' reads or returns more than %d bytes; nothing was written: ask for less at once",
		j.submission.Name, limit)
}

// prefetch reads the keys of a multi-key command in one round trip. It leaves out the keys that the command only
// overwrites, as MSET does.
func (j *Job) prefetch(requests []commands.KeyRequest) error {
	if len(requests) == 0 || (len(requests) == 1 && requests[0].Request.GetBatchWrite() == nil) {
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
	before := j.tx.Worked()
	response, err := j.evaluate(req)
	if err != nil || j.tx.Dry() {
		return response, err
	}
	j.noteResponse(req, response)
	j.activity.Lookups.Count(response)
	j.activity.Lookups.CountWrites(req, response)
	j.config().Sample(j.Caller(), req.Request, response, j.tx.Worked()-before)
	if req.Write {
		j.trafficBytes += req.Request.SizeVT()
		j.storage.add(j.Caller(), req, response)
	}
	return response, nil
}

func (j *Job) evaluate(req *commands.KeyRequest) (*kvpb.Response, error) {
	response, err := j.tx.Do(req.Request)
	if err != nil || !req.ReadsPart() {
		return response, err
	}
	// Give other jobs a chance to run, because a command such as BITCOUNT may have just processed megabytes. The
	// job's limit on reply size would not stop a long series of these commands, because their replies are tiny.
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
	if j.tx.Dry() {
		return ""
	}
	errText := commands.Authorize(j.Caller(), name, requests, j.limits.mayExceedQuota, &j.quotaWait)
	j.noteDenial(commands.Plain(errText))
	return errText
}

// list runs a command on a whole database, such as SCAN. The size of the reply counts towards the user's rate quota.
func (j *Job) list(db *commands.Database, w *wire.Writer, in Invocation) (refusal string, err error) {
	j.tx.ForgoDryRuns()
	refusal, err = j.session.conn.List(j, db, w, in)
	j.trafficBytes += len(w.Buf)
	return refusal, err
}

// Pace keeps a long command, such as SORT, from monopolizing the CPU. The command calls it with the size of each
// response that it reads. Pace adds up these sizes and a fixed cost per call, and lets other jobs run whenever the
// sum reaches paceBytes.
func (j *Job) Pace(bytes int) error {
	j.trafficBytes += bytes
	j.unpacedBytes += opBytes + bytes
	if j.unpacedBytes < paceBytes {
		return nil
	}
	j.unpacedBytes = 0
	return j.tx.Pace(nil)
}

// CheckTime returns an error if the job was canceled, or if its current command has computed for Config.RunTime.
// Without this limit, one command could delay other jobs indefinitely. An example is a ZUNION that lists the same large set
// many times.
func (j *Job) CheckTime(name string, began time.Duration) error {
	limit := j.config().RunTime
	if j.tx.Large() {
		limit *= optimistic.WideTimes
	}
	if j.tx.Computed()-began > limit {
		return script.Exceeded(redislimit.Time, "ERR '%s' exceeded the time limit of %v; nothing was written: use fewer or smaller keys", name, limit)
	}
	return context.Cause(j.ctx)
}
