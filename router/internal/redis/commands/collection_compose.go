package commands

import (
	"errors"
	"time"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/collection"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// composer runs a command such as LMOVE or RENAME, which the router must build from single-key operations (C16). Each
// such command is a Go function that calls the composer's methods.
//
// The function always runs within a job, which makes the command atomic. A job may be retried, so the function must
// have no side effects outside the composer. The function may use keys that are not among the command's arguments.
// The composer checks the user's permissions and the time limit at each access.
//
// The function must return the composer's errors unchanged. A commandError undoes this command's writes, and becomes
// its reply. Any other error ends the job's current attempt.
type composer struct {
	job   Job
	db    *Database     // the Redis database in which the composer's methods look up keys
	name  string        // the command's name
	began time.Duration // Tx.Computed when the current attempt at the command began
	// The map "used" holds the keys that the command has accessed, so that they can be charged to the user's quotas.
	// The keys include their database prefix, and map to true if they were written. A retry starts with an empty map.
	used map[string]bool
	// Quotas are more lenient with a command that only moves data between keys, such as LMOVE. This field says
	// whether the command does that. The method moveTo sets it.
	move guard.Move
	// sparse is true once the command has found that the string which it edits is a bitmap.
	sparse bool
	// written is the size of the command's writes so far.
	written uint64
	// enough is set by a command with a LIMIT: so many elements may already decide its result.
	enough int64
}

// Job gives a multi-step command, such as LMOVE or RENAME, access to its job's transaction, permissions and limits. A
// Job value is valid for one attempt at that transaction.
type Job interface {
	// Tx returns the job's optimistic transaction. Using it directly bypasses the user's permission checks.
	Tx() *optimistic.Tx
	Caller() *guard.Caller
	// Permit checks that the user may make a request as part of the named Redis command. It returns the error reply,
	// or "" if the request is allowed.
	Permit(name string, req KeyRequest) string
	// NoteLimit records that the command has exceeded one of Miruvor's limits. The job then commits nothing, so that
	// a MULTI or script does not take effect in part (X31). Errors from Job.Permit and Job.Do need not be noted.
	NoteLimit(refusal error)
	// Do runs a request. The caller must already have checked the user's permissions for it.
	Do(req KeyRequest) (*kvpb.Response, error)
	// Pace lets other jobs run if this job has used the CPU for too long. It also charges the given bytes to the
	// user's quotas. A command passes the size of each result that it reads, or zero during a long computation.
	Pace(bytes int) error
	// CheckTime returns an error if the job is canceled, or if a command has exceeded its time limit. The arguments
	// are the command's name, and Tx.Computed at its start.
	CheckTime(name string, began time.Duration) error
	// ChargeRequests charges n extra requests to the user's quotas. A command pays one extra request for each key
	// that it uses but does not name, such as a key from a SORT pattern.
	ChargeRequests(n int)
	// Hold adds the given bytes to the count of memory that the job uses. Held returns that count. ReleaseTo lowers
	// the count to an earlier result of Held.
	Hold(bytes int) error
	Held() int
	ReleaseTo(held int)
}

// commandError is an error whose text is sent to the Redis client as the command's reply.
type commandError string

func (e commandError) Error() string { return string(e) }

// failCommand makes a commandError of an error reply, and keeps its limit.
func failCommand(err error) error { return redislimit.Of(err).Wrap(commandError(err.Error())) }

// compose plans a command such as RENAME as a job, in which f runs several single-key operations. "reads" and
// "writes" list the keys that the command names. There must be at least one key.
//
// For each key, compose adds a placeholder request that is never sent. The placeholders make the keys known to
// permission checks, pipeline ordering and CLIENT TRACKING.
//
// When the plan has run, its first response holds the command's reply. The next responses give the version that was
// read for each key in "reads".
func (p *Planner) compose(reads, writes [][]byte, f func(*composer) (collection.Value, error)) Reply {
	return p.composeOver(f, namedKeys{p.Database, reads, writes})
}

// namedKeys lists the keys of one database that appear in a command's arguments. It separates the keys that are read
// from those that are written.
type namedKeys struct {
	db            *Database
	reads, writes [][]byte
}

// composeOver plans a multi-step command whose keys may be in several databases. The function f implements the
// command with single-key operations. For keys in one database, use Planner.compose.
func (p *Planner) composeOver(f func(*composer) (collection.Value, error), named ...namedKeys) Reply {
	k := &composer{db: p.Database, name: p.Name}
	first := len(p.Requests)
	p.Requests = append(p.Requests, KeyRequest{})
	for _, keys := range named {
		p.Database = keys.db
		k.addStandIns(p, keys.reads, keys.writes)
	}
	p.Database = k.db
	standIn, standIns := p.Requests[first+1], len(p.Requests)-first-1
	p.Requests[first] = KeyRequest{Request: standIn.Request, Key: standIn.Key, DerivesKeys: len(named) > 1}
	p.Requests[first].Derive = func(j Job) (*kvpb.Response, error) {
		k.job, k.began = j, j.Tx().Computed()
		k.used, k.move, k.sparse, k.written = map[string]bool{}, guard.NoMove, false, 0
		response, err := k.execute(f)
		j.ChargeRequests(max(0, len(k.used)-standIns))
		return response, err
	}
	p.NeedsJob = true
	return replyOp
}

func (k *composer) addStandIns(p *Planner, reads, writes [][]byte) {
	for _, key := range reads {
		p.Head(key)
		req := &p.Requests[len(p.Requests)-1]
		full := req.Key
		req.Derive = func(j Job) (*kvpb.Response, error) {
			return &kvpb.Response{Answer: &kvpb.Response_Get{Get: j.Tx().Seen(full)}}, nil
		}
	}
	for _, key := range writes {
		p.write(&write.Write{Op: shardcmd.Delete, Key: key})
		req := &p.Requests[len(p.Requests)-1]
		full := req.Key
		req.Derive = func(Job) (*kvpb.Response, error) {
			return (&write.Result{Op: shardcmd.Put, Applied: k.used[string(full)]}).Response(), nil
		}
	}
}

// in returns a copy of k that accesses the keys of another database, within the same transaction.
func (k *composer) in(db *Database) *composer {
	other := *k
	other.db = db
	return &other
}

func (k *composer) execute(f func(*composer) (collection.Value, error)) (*kvpb.Response, error) {
	defer k.job.ReleaseTo(k.job.Held())
	var v collection.Value
	err := k.job.Tx().Atomically(func() (err error) {
		v, err = f(k)
		return err
	})
	if errors.As(err, new(commandError)) {
		clear(k.used)
		return replyResponse(collection.ErrorReply(err)), nil
	}
	if err != nil {
		return nil, err
	}
	return replyResponse(encodeValue(v)), nil
}

// run runs an op on a key. If the op replies with an error, the error is returned as a commandError.
func (k *composer) run(key []byte, op collection.Op) (collection.Value, error) {
	req, err := opRequest(k.db, key, &op)
	if isLimit(err) {
		return nullValue, k.exceed(err)
	}
	if err != nil {
		return nullValue, commandError(err.Error())
	}
	if checksConsumer(k.job.Caller(), &op) {
		if err := k.permitConsumer(key, &op); err != nil {
			return nullValue, err
		}
	}
	response, err := k.do(&req)
	if err != nil {
		return nullValue, err
	}
	r, d := write.ReplyOf(response)
	if d != nil {
		return nullValue, failCommand(ErrorOf(d))
	}
	if err := r.Err(); err != nil {
		return nullValue, failCommand(err)
	}
	if err := k.hold(countValues(r) * decodedValueBytes); err != nil {
		return nullValue, err
	}
	return r.Decode(), nil
}

func countValues(r collection.Reply) (n int) {
	for ; len(r) > 0; n++ {
		_, r = r.Next()
	}
	return n
}

// typeOf returns the type of a key's value, and whether the key exists.
func (k *composer) typeOf(key []byte) (t collection.Type, exists bool, err error) {
	response, err := k.plan(func(p *Planner) { p.Head(key) })
	return collection.Type(response.GetGet().GetType()), response.GetGet().GetFound(), err
}

// get reads a string, which the caller must not modify.
func (k *composer) get(key []byte) (value []byte, exists bool, err error) {
	response, err := k.plan(func(p *Planner) { p.get(key) })
	return response.GetGet().GetValue(), response.GetGet().GetFound(), err
}

// put sets a key to a string value, whatever type the key had before.
func (k *composer) put(key, value []byte, keepTTL bool) error {
	w := write.Write{Op: shardcmd.Put, Key: key, Value: value}
	if keepTTL {
		w.Expiry = &kvpb.Expiry{Is: &kvpb.Expiry_Keep{Keep: true}}
	}
	_, err := k.plan(func(p *Planner) { p.write(&w) })
	return err
}

func (k *composer) del(key []byte) error {
	_, err := k.plan(func(p *Planner) { p.write(&write.Write{Op: shardcmd.Delete, Key: key}) })
	return err
}

// prefetch loads several keys in one batch, so that the job's later reads need not fetch them one by one. It is for
// keys that the command does not name, such as those that SORT derives from its patterns.
func (k *composer) prefetch(keys [][]byte) error {
	keys = k.db.Keys(keys)
	if k.job.Tx().Dry() {
		return k.job.Tx().Prefetch(keys) // it checks permissions without an audit
	}
	if d := k.job.Caller().AuthorizeReads(k.name, keys); d != nil {
		return commandError(RefusalText(d))
	}
	return k.job.Tx().Prefetch(keys)
}

// exceed fails the command for exceeding one of Miruvor's limits, and keeps the whole job from committing. It returns
// the given error as the command's error reply.
func (k *composer) exceed(err error) error {
	k.job.NoteLimit(err)
	return failCommand(err)
}

// hold counts the given bytes against the job's memory limit until the current command ends.
func (k *composer) hold(bytes int) error { return k.job.Hold(bytes) }

// plan builds one request, runs it in the job, and returns the response. The callback must add exactly one request to
// the Planner that it is given.
func (k *composer) plan(add func(*Planner)) (*kvpb.Response, error) {
	p := Planner{Name: k.name, Database: k.db}
	add(&p)
	if p.OverLimit {
		return nil, k.exceed(p.Refusal)
	}
	if p.Refusal != nil {
		return nil, failCommand(p.Refusal)
	}
	return k.do(&p.Requests[0])
}

func (k *composer) do(req *KeyRequest) (*kvpb.Response, error) {
	j := k.job
	req.Move, req.Sparse, req.Earlier = k.move, k.sparse, k.written
	if err := j.CheckTime(k.name, k.began); err != nil {
		return nil, err
	}
	if errText := j.Permit(k.name, *req); errText != "" {
		return nil, commandError(errText)
	}
	if req.Known != nil {
		return req.Known, nil
	}
	response, err := j.Do(*req)
	if err != nil {
		return nil, err
	}
	if d := response.GetError(); d != nil {
		return nil, failCommand(ErrorOf(d))
	}
	k.used[string(req.Key)] = k.used[string(req.Key)] || req.Write
	if req.Write {
		k.written += uint64(req.Bytes)
	}
	size := response.SizeVT()
	if err := j.Pace(size); err != nil {
		return nil, err
	}
	return response, k.hold(size)
}
