package eval

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// LibraryEdit is a namespace's libraries as one job sees them (X58). Each of its steps reads their key through the job's
// transaction, so it sees the changes of the earlier steps, and the commit fails if another client has made one. It
// belongs to the goroutine that owns the job.
type LibraryEdit struct {
	database *commands.Database
	key      []byte
	// job, action and catalog are those of the current step.
	job     *Job
	action  string
	catalog *Catalog
	// damaged is set for a FUNCTION FLUSH that has found a [damagedRecord].
	damaged bool
}

// EditLibraries returns the LibraryEdit of a database's namespace, for the steps of one job.
func EditLibraries(db *commands.Database) *LibraryEdit {
	return &LibraryEdit{database: db, key: functionkey.Of(db.Namespace), catalog: &Catalog{}}
}

// Keys returns the keys that the job must declare.
func (e *LibraryEdit) Keys() [][]byte {
	if !e.database.HasOthers() {
		return nil
	}
	return [][]byte{e.key}
}

// QueryStep returns the step of a command such as FUNCTION LIST. Its reply is encoded in the given version of RESP.
func (e *LibraryEdit) QueryStep(query LibraryQuery, args [][]byte, proto int) Step {
	return e.ChangeStep("", func(e *LibraryEdit, w *wire.Writer, args [][]byte) error {
		query(e.job.session, e.catalog, w, args)
		return nil
	}, args, proto)
}

// ChangeStep returns the step of a command such as FUNCTION LOAD. The audit log records its change as the given action.
func (e *LibraryEdit) ChangeStep(action string, change LibraryChange, args [][]byte, proto int) Step {
	var output []byte
	run := func(j *Job) error {
		err := e.read(j)
		e.action, e.damaged = action, errors.As(err, new(damagedRecord)) && wire.Lower(args[1]) == "flush"
		if e.damaged {
			e.catalog = &Catalog{}
		} else if err != nil {
			return err
		}
		w := wire.Writer{Proto: proto}
		err = change(e, &w, args)
		if r, ok := errors.AsType[refusal](err); ok {
			if redislimit.Of(r.error) != "" {
				j.NoteLimit(r.error)
			}
			w.Refuse(r.error)
		} else if err != nil {
			return err
		}
		output = w.Buf
		return j.Hold(len(output))
	}
	return Step{onLibraries: run, Reply: func(w *wire.Writer, _ []*kvpb.Response) { w.Raw(output) }}
}

// CallStep returns the step of an FCALL that follows a FUNCTION command in its transaction. The call must not be bound.
func (e *LibraryEdit) CallStep(call *Call) Step {
	var unbound error
	run := func(j *Job) error {
		if err := e.read(j); err != nil {
			return err
		}
		unbound = call.Bind(e.catalog)
		if unbound == nil {
			return call.run(j)
		}
		return nil
	}
	return Step{onLibraries: run, Reply: func(w *wire.Writer, _ []*kvpb.Response) {
		if unbound != nil {
			w.Refuse(unbound)
			return
		}
		call.reply(w, nil)
	}}
}

func (e *LibraryEdit) loader() loader {
	j := e.job
	return loader{j.session.evaluator.engine, j.ctx, script.Request{Pacer: j.tx, Owner: j.Caller().Owner()}}
}

func (e *LibraryEdit) read(j *Job) error {
	e.job = j
	if !e.database.HasOthers() {
		return nil
	}
	record, err := j.tx.Do(&kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: e.key}}})
	if err != nil {
		return err
	}
	catalog, err := e.loader().open(e.key, record, e.catalog)
	if err != nil {
		return err
	}
	e.catalog = catalog
	return j.Pace(len(record.GetGet().GetValue()))
}

// load compiles new libraries, if the user may add any.
func (e *LibraryEdit) load(sources [][]byte) (loaded []*library, _ error) {
	caller, name := e.job.Caller(), e.job.submission.Name
	if err := e.permit(); err != nil {
		return nil, err
	}
	if !e.database.HasOthers() {
		justEnabled := kvpb.Detail(kvpb.Reason_REASON_NOT_READY, "the cluster has just enabled functions: try again")
		return nil, e.deny(cmp.Or(caller.AuthorizeDatabases(name), justEnabled))
	}
	if d := caller.AuthorizeGrowth(name, &e.job.quotaWait); d != nil {
		return nil, e.deny(d)
	}
	bytes := 0
	for _, source := range sources {
		l, err := e.loader().load(source)
		if err != nil {
			return nil, err
		}
		bytes += len(source) + l.Size
		switch {
		case l.Problem != nil:
			return nil, refusal{l.Problem}
		case bytes > maxCatalogBytes:
			return nil, refusal{errTooManyLibraries}
		}
		loaded = append(loaded, l)
	}
	return loaded, e.job.Hold(bytes)
}

// permit requires the right to write all keys of the namespace, because a function runs with the rights of its caller.
func (e *LibraryEdit) permit() error {
	prefix := e.database.Namespace.Prefix()
	if d := e.job.Caller().AuthorizeSpan(e.job.submission.Name, access.Write, guard.Span{Start: prefix, End: kvpb.PrefixEnd(prefix)}); d != nil {
		return e.deny(d)
	}
	return nil
}

// deny refuses the command. It discards a whole EXEC, as Redis would have done when it queued the command.
func (e *LibraryEdit) deny(d *kvpb.ErrorDetail) error {
	if e.job.isExec {
		return e.job.errDiscarded(commands.ErrorOf(d))
	}
	return kvpb.Error(d)
}

// add stores the kept libraries together with the loaded ones, or changes nothing.
func (e *LibraryEdit) add(kept *Catalog, loaded []*library, replace bool) error {
	var replaced []string
	for _, l := range loaded {
		if replace {
			replaced = append(replaced, l.Name)
		}
	}
	next := kept.without(replaced...)
	for _, l := range loaded {
		if err := next.admits(l); err != nil {
			return refusal{err}
		}
		next.add(l)
	}
	return e.store(next, func(r *kvpb.Request) (*kvpb.Response, error) {
		return e.job.Do(commands.KeyRequest{Request: r, Key: e.key, Write: true})
	})
}

// shrinkTo stores a catalog that has lost libraries. No quota applies.
func (e *LibraryEdit) shrinkTo(next *Catalog) error {
	if err := e.permit(); err != nil {
		return err
	}
	return e.store(next, e.job.tx.Do)
}

func (e *LibraryEdit) store(next *Catalog, do func(*kvpb.Request) (*kvpb.Response, error)) error {
	w := write.Write{Op: command.Delete, Key: e.key}
	if len(next.libraries) > 0 {
		w.Op, w.Value = command.Put, next.encode()
	}
	if len(w.Value) > command.MaxValue {
		return refusal{errTooManyLibraries}
	}
	response, err := do(w.Request())
	switch {
	case err != nil:
		return err
	case response.GetError() != nil:
		return fmt.Errorf("store the libraries: %w", kvpb.Error(response.GetError()))
	}
	target := guard.DescribeLibraries(e.database.Namespace) + e.catalog.describeChange(next)
	e.catalog = next
	return e.job.NoteEffect(e.action, target)
}

// ParseFunctionCall parses an FCALL or FCALL_RO. It returns the call, which needs Call.Bind, or the error reply.
func (s *Session) ParseFunctionCall(r Request) (*Call, error) {
	keys, errText := commands.ParseCountedKeys(r.Args)
	if _, isNumber := wire.ParseInt(r.Args[2]); !isNumber {
		errText = "ERR Bad number of keys provided"
	}
	if errText != "" {
		return nil, script.Error(errText)
	}
	return &Call{
		session: s, function: r.Args[1], keys: keys, args: r.Args[3+len(keys):], fullKeys: r.Database.Keys(keys),
		database: r.Database, proto: r.Proto, mustNotWrite: r.ReadOnly,
	}, nil
}

// Bind finds the function of an FCALL in a catalog, or returns the error reply.
func (c *Call) Bind(catalog *Catalog) error {
	found, err := catalog.find(c.function)
	switch {
	case err != nil:
		return err
	case c.mustNotWrite && !found.NoWrites:
		return errWritesInReadOnly
	}
	c.script, c.readOnly = found, found.NoWrites
	return nil
}
