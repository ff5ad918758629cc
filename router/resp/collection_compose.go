package resp

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/guard"
	"github.com/miruvor/miruvor/router/script"
	"github.com/miruvor/miruvor/shard/collection"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// composer runs a command such as LMOVE or RENAME, which is a function over ops of one key (C16).
//
// The function is a step of a job, whether the command came alone, in MULTI or from a script. So it
// is atomic, may run several times, and must have no effect but through the composer. It may use
// any key, because each call checks the rights that it needs, and the time that it has taken.
//
// The function returns every error unchanged. A commandError undoes the writes of this command and
// becomes its reply. Any other error ends the run of the job.
type composer struct {
	job   *job
	name  string    // of the command
	began time.Time // of the run
	// used has the keys of the run that count towards quotas, and whether they were written.
	used map[string]bool
	move guard.Move // see moveTo
}

// commandError is an error reply.
type commandError string

func (e commandError) Error() string { return string(e) }

// decodedValueBytes is about what a collection.Value takes.
const decodedValueBytes = 96

// compose plans a function. reads and writes are the keys that the command's arguments name, of which
// there must be one. Each becomes a request that no store gets. It stands for its key in the checks
// of rights, in the order of a pipeline and in tracking.
//
// The first response has the reply. One for each of reads follows, with the version that the job saw.
func (p *planner) compose(reads, writes [][]byte, f func(*composer) (collection.Value, error)) reply {
	k := &composer{name: p.name}
	first := len(p.requests)
	p.requests = append(p.requests, keyRequest{})
	for _, key := range reads {
		p.head(key)
		p.requests[len(p.requests)-1].derive = func(j *job) (*kvpb.Response, error) {
			return &kvpb.Response{Answer: &kvpb.Response_Get{Get: j.tx.Seen(key)}}, nil
		}
	}
	for _, key := range writes {
		p.write(&write.Write{Op: shardcmd.Delete, Key: key})
		p.requests[len(p.requests)-1].derive = func(*job) (*kvpb.Response, error) {
			return (&write.Result{Op: shardcmd.Put, Applied: k.used[string(key)]}).Response(), nil
		}
	}
	standIn := p.requests[first+1]
	p.requests[first] = keyRequest{request: standIn.request, key: standIn.key, derive: func(j *job) (*kvpb.Response, error) {
		k.job, k.began = j, time.Now()
		k.used, k.move = map[string]bool{}, guard.NoMove
		response, err := k.execute(f)
		j.unpaid += max(0, len(k.used)-len(reads)-len(writes))
		return response, err
	}}
	p.needsJob = true
	return replyOp
}

func (k *composer) execute(f func(*composer) (collection.Value, error)) (*kvpb.Response, error) {
	defer k.job.releaseTo(k.job.held)
	var v collection.Value
	err := k.job.tx.Atomically(func() (err error) {
		v, err = f(k)
		return err
	})
	if text, ok := errors.AsType[commandError](err); ok {
		clear(k.used)
		v = collection.Value{Kind: collection.KindError, Bytes: []byte(text)}
	} else if err != nil {
		return nil, err
	}
	return replyResponse(encodeValue(v)), nil
}

// run runs an op. Its error reply becomes a commandError.
func (k *composer) run(key []byte, op collection.Op) (collection.Value, error) {
	req, errText := opRequest(key, &op)
	if errText != "" {
		return nullValue, commandError(errText)
	}
	if checksConsumer(k.job.conn.caller, &op) {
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
		return nullValue, commandError(textOf(d))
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

// typeOf returns what a key holds.
func (k *composer) typeOf(key []byte) (t collection.Type, exists bool, err error) {
	response, err := k.plan(func(p *planner) { p.head(key) })
	return collection.Type(response.GetGet().GetType()), response.GetGet().GetFound(), err
}

// get reads a string, which the caller must not modify.
func (k *composer) get(key []byte) (value []byte, exists bool, err error) {
	response, err := k.plan(func(p *planner) { p.get(key) })
	return response.GetGet().GetValue(), response.GetGet().GetFound(), err
}

// put replaces whatever a key holds with a string.
func (k *composer) put(key, value []byte, keepTTL bool) error {
	w := write.Write{Op: shardcmd.Put, Key: key, Value: value}
	if keepTTL {
		w.Expiry = &kvpb.Expiry{Is: &kvpb.Expiry_Keep{Keep: true}}
	}
	_, err := k.plan(func(p *planner) { p.write(&w) })
	return err
}

func (k *composer) del(key []byte) error {
	_, err := k.plan(func(p *planner) { p.write(&write.Write{Op: shardcmd.Delete, Key: key}) })
	return err
}

// prefetch reads in one step keys that the function has derived.
func (k *composer) prefetch(keys [][]byte) error {
	if k.job.scouting {
		return nil
	}
	if d := k.job.conn.caller.AuthorizeReads(k.name, keys); d != nil {
		return commandError(refusalText(d))
	}
	return k.job.tx.Prefetch(keys)
}

// hold charges working memory until the function returns.
func (k *composer) hold(bytes int) error { return k.job.hold(bytes) }

// plan runs the one request that add plans.
func (k *composer) plan(add func(*planner)) (*kvpb.Response, error) {
	p := planner{name: k.name}
	add(&p)
	if p.refusal != "" {
		return nil, commandError(p.refusal)
	}
	return k.do(&p.requests[0])
}

func (k *composer) do(req *keyRequest) (*kvpb.Response, error) {
	j := k.job
	req.move = k.move
	if err := k.checkTime(); err != nil {
		return nil, err
	}
	if errText := j.permit(k.name, *req); errText != "" {
		return nil, commandError(errText)
	}
	if req.known != nil {
		return req.known, nil
	}
	response, err := j.do(req)
	if err != nil {
		return nil, err
	}
	if d := response.GetError(); d != nil {
		return nil, commandError(textOf(d))
	}
	k.used[string(req.key)] = k.used[string(req.key)] || req.write
	size := response.SizeVT()
	j.moved += size
	if err := j.pace(size); err != nil {
		return nil, err
	}
	return response, k.hold(size)
}

// checkTime ends a run that has been canceled or takes too long. Nothing else bounds the work of a
// command that repeats a large key, and its round waits for it.
func (k *composer) checkTime() error {
	if limit := k.job.conn.server.config.RunTime; time.Since(k.began) > limit {
		return script.Error(fmt.Sprintf("ERR '%s' exceeded the time limit of %v; nothing was written: use fewer or smaller keys", k.name, limit))
	}
	return context.Cause(k.job.ctx)
}
