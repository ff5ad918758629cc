package resp

import (
	"bytes"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/optimistic"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// renameCommands write what they have read, so they run as jobs.
func renameCommands() []command {
	rows := []command{
		{name: "rename", arity: 3, flags: "write", since: "1.0.0", summary: "Rename a key", plan: planRename(nil)},
		{name: "renamenx", arity: 3, flags: "write fast", since: "1.0.0", summary: "Rename a key unless the new name exists", plan: planRename(absent())},
		{name: "copy", arity: -3, flags: "write denyoom", since: "6.2.0", summary: "Copy a key", plan: planCopy},
	}
	for i := range rows {
		row := &rows[i]
		row.keys = keySpec{1, 2, 1}
		row.group = "generic"
		row.categories = "keyspace"
		row.complexity = "O(N) where N is the size of the value"
		row.needsJob = true
	}
	return rows
}

func planRename(condition *kvpb.Condition) func(*planner, [][]byte) reply {
	return func(p *planner, args [][]byte) reply {
		from, to := args[1], args[2]
		p.copyKey(from, to, condition)
		remove := write.Write{Op: shardcmd.Delete, Key: from}
		p.write(&remove)
		p.requests[2].derive = func(tx *optimistic.Tx, earlier []*kvpb.Response) (*kvpb.Response, error) {
			if !copied(earlier) {
				return tx.Do(noWrite(from))
			}
			return tx.Do(remove.Request())
		}
		return func(w *writer, responses []*kvpb.Response) {
			switch {
			case !responses[0].GetGet().GetFound():
				w.fail("ERR no such key")
			case condition == nil:
				w.ok()
			default:
				w.truth(copied(responses))
			}
		}
	}
}

func planCopy(p *planner, args [][]byte) reply {
	condition := absent()
	for i := 3; i < len(args); i++ {
		switch option := lower(args[i]); {
		case option == "replace":
			condition = nil
		case option == "db" && i+1 < len(args):
			i++
			if db, ok := parseInt(args[i]); !ok {
				return fails(errNotInteger)
			} else if db != 0 {
				return fails(errDBIndex)
			}
		default:
			return fails(errSyntax)
		}
	}
	if bytes.Equal(args[1], args[2]) {
		return fails("ERR source and destination objects are the same")
	}
	p.copyKey(args[1], args[2], condition)
	return func(w *writer, responses []*kvpb.Response) { w.truth(copied(responses)) }
}

// copyKey plans a read of one key, and a put of its value and expiry to another.
func (p *planner) copyKey(from, to []byte, condition *kvpb.Condition) {
	p.get(from)
	p.write(&write.Write{Op: shardcmd.Put, Key: to, Condition: condition})
	p.requests[1].derive = func(tx *optimistic.Tx, earlier []*kvpb.Response) (*kvpb.Response, error) {
		source := earlier[0].GetGet()
		if !source.GetFound() || bytes.Equal(from, to) {
			return tx.Do(noWrite(to))
		}
		put := write.Write{Op: shardcmd.Put, Key: to, Condition: condition, Value: source.Value}
		response, err := tx.Do(put.Request())
		if err == nil && response.GetPut().GetApplied() {
			err = tx.CopyExpiry(from, to)
		}
		return response, err
	}
}

func copied(responses []*kvpb.Response) bool { return responses[1].GetPut().GetApplied() }

// noWrite still uses the key, so that below level.Transactions keys with different tags are refused
// whatever they hold.
func noWrite(key []byte) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: key, OmitValue: true}}}
}
