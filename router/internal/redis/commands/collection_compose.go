package commands

import (
	"errors"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/collection"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// composer runs a composed command, such as LMOVE or RENAME. Stores know only operations on a single key, so the
// router implements such a command as a Go function that calls several of them (C16).
//
// The function is a step of a job, whether the command came alone, in MULTI or from a script. So it
// is atomic, may run several times, and must have no effect but through the composer. It may use
// any key, because each call checks the rights that it needs, and the time that it has taken.
//
// The function returns every error unchanged. A commandError undoes the writes of this command and
// becomes its reply. Any other error ends the run of the job.
type composer struct {
	job   Job
	db    *Database // the database of the keys that the methods take
	name  string    // the command's name
	began time.Time // when this run began
	// used holds the keys of this run that count towards quotas, with their database prefix. The value says whether
	// the key was written.
	used map[string]bool
	// move tells the quota checks whether the command only moves data between keys. The method moveTo sets it.
	move guard.Move
}

// Job is the current run of the optimistic transaction in which a composed command runs.
type Job interface {
	// Tx is the transaction. Its methods check no rights.
	Tx() *optimistic.Tx
	Caller() *guard.Caller
	// Permit checks the rights for a request of the named command, and returns the error reply or "".
	Permit(name string, req KeyRequest) string
	// NoteLimit records that a limit has refused the command, so that the job does not commit only a part of its
	// writes (X31). Permit and Do record their own refusals.
	NoteLimit(errText string)
	// Do runs a request whose rights have been checked.
	Do(req KeyRequest) (*kvpb.Response, error)
	// Pace counts a response of the given size towards quotas, and may let other jobs run.
	Pace(bytes int) error
	// CheckTime returns an error if the run is canceled, or the named command has taken too long.
	CheckTime(name string, began time.Time) error
	// ChargeRequests counts further requests towards quotas.
	ChargeRequests(n int)
	// Hold charges memory to the job. Held returns the total charged so far. ReleaseTo lowers the total to an earlier
	// result of Held.
	Hold(bytes int) error
	Held() int
	ReleaseTo(held int)
}

// commandError is an error reply.
type commandError string

func (e commandError) Error() string { return string(e) }

// compose plans a composed command, which the function f implements. The arguments reads and writes list the keys
// that the command names, and there must be at least one key. Each key becomes a placeholder request that is never
// sent. The placeholders serve the permission checks, the ordering of a pipeline, and CLIENT TRACKING.
//
// The first response holds the command's reply. One response follows for each key that is listed as read, with the
// version that the job saw.
func (p *Planner) compose(reads, writes [][]byte, f func(*composer) (collection.Value, error)) Reply {
	return p.composeOver(f, namedKeys{p.Database, reads, writes})
}

// namedKeys are the keys of one database that a composed command names.
type namedKeys struct {
	db            *Database
	reads, writes [][]byte
}

// composeOver is like compose, but the command may name keys of several databases.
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
		k.job, k.began = j, time.Now()
		k.used, k.move = map[string]bool{}, guard.NoMove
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

// in returns a copy of the composer that works on another database, within the same run of the job.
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
	if text, ok := errors.AsType[commandError](err); ok {
		clear(k.used)
		v = errorValue(string(text))
	} else if err != nil {
		return nil, err
	}
	return replyResponse(encodeValue(v)), nil
}

// run runs an op on a key. If the op replies with an error, the error is returned as a commandError.
func (k *composer) run(key []byte, op collection.Op) (collection.Value, error) {
	req, err := opRequest(k.db, key, &op)
	if isLimit(err) {
		return nullValue, k.exceed(err.Error())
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
		return nullValue, commandError(TextOf(d))
	}
	if err := k.hold(countValues(r) * decodedValueBytes); err != nil {
		return nullValue, err
	}
	v := r.Decode()
	if v.Kind == collection.KindError {
		return nullValue, commandError(v.Bytes)
	}
	return v, nil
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

// put replaces whatever a key holds with a string.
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

// prefetch reads several keys in one step. It is for keys that the command has computed, and that are not among its
// arguments.
func (k *composer) prefetch(keys [][]byte) error {
	keys = k.db.Keys(keys)
	if d := k.job.Caller().AuthorizeReads(k.name, keys); d != nil {
		return commandError(RefusalText(d))
	}
	return k.job.Tx().Prefetch(keys)
}

// exceed returns the error of a command that a limit refuses.
func (k *composer) exceed(text string) error {
	k.job.NoteLimit(text)
	return commandError(text)
}

// hold charges working memory to the job until the composed command ends.
func (k *composer) hold(bytes int) error { return k.job.Hold(bytes) }

// plan calls the given function, which must plan exactly one request, and runs that request in the job.
func (k *composer) plan(add func(*Planner)) (*kvpb.Response, error) {
	p := Planner{Name: k.name, Database: k.db}
	add(&p)
	if p.OverLimit {
		return nil, k.exceed(p.Refusal)
	}
	if p.Refusal != "" {
		return nil, commandError(p.Refusal)
	}
	return k.do(&p.Requests[0])
}

func (k *composer) do(req *KeyRequest) (*kvpb.Response, error) {
	j := k.job
	req.Move = k.move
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
		return nil, commandError(TextOf(d))
	}
	k.used[string(req.Key)] = k.used[string(req.Key)] || req.Write
	size := response.SizeVT()
	if err := j.Pace(size); err != nil {
		return nil, err
	}
	return response, k.hold(size)
}
