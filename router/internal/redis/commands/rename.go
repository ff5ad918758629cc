package commands

import (
	"bytes"
	"errors"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/partition"
)

// renameCommands returns RENAME, RENAMENX, COPY and MOVE. These commands run as jobs, because they must read one key
// and write another atomically.
func renameCommands() []Row {
	const complexity = "O(N) where N is the size of the value"
	row := rowsOf("generic")
	return []Row{
		row("rename", 3, "write", "1.0.0", complexity, "Rename a key", planRename(true)).on(twoKeys),
		row("renamenx", 3, "write fast", "1.0.0", complexity, "Rename a key unless the new name exists", planRename(false)).on(twoKeys),
		row("copy", -3, "write denyoom", "6.2.0", complexity, "Copy a key", planCopy).on(twoKeys),
		row("move", 3, "write fast", "1.0.0", complexity, "Move a key to another database", planMove),
	}
}

func planRename(replace bool) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		from, to := args[1], args[2]
		return p.compose(keysReadByCopy(args, replace), args[1:3], func(k *composer) (collection.Value, error) {
			if err := k.moveTo(to); err != nil {
				return nullValue, err
			}
			found, copied, err := k.copyKey(from, k, to, replace)
			if copied && err == nil {
				err = k.del(from)
			}
			switch {
			case err != nil:
				return nullValue, err
			case !found:
				return nullValue, commandError("ERR no such key")
			case replace:
				return okValue, nil
			}
			return truthValue(copied), nil
		})
	}
}

const errSameObjects = "ERR source and destination objects are the same"

func planCopy(p *Planner, args [][]byte) Reply {
	replace, target := false, p.Database
	for i := 3; i < len(args); i++ {
		switch option := wire.Lower(args[i]); {
		case option == "replace":
			replace = true
		case option == "db" && i+1 < len(args):
			i++
			var err error
			if target, err = p.Database.Select(p.Caller, p.Name, args[i]); err != nil {
				return p.refuseDatabase(args[i], err)
			}
		default:
			return Fails(ErrSyntax)
		}
	}
	if target == p.Database && bytes.Equal(args[1], args[2]) {
		return Fails(errSameObjects)
	}
	run := func(k *composer) (collection.Value, error) {
		_, copied, err := k.copyKey(args[1], k.in(target), args[2], replace)
		return truthValue(copied), err
	}
	if target == p.Database {
		return p.compose(keysReadByCopy(args, replace), args[2:3], run)
	}
	return p.composeOver(run, namedKeys{db: p.Database, reads: args[1:2]}, namedKeys{target, keysReadByCopy(args, replace)[1:], args[2:3]})
}

func planMove(p *Planner, args [][]byte) Reply {
	target, err := p.Database.Select(p.Caller, p.Name, args[2])
	switch {
	case err != nil:
		return p.refuseDatabase(args[2], err)
	case target == p.Database:
		return Fails(errSameObjects)
	}
	key, keys := args[1], args[1:2]
	return p.composeOver(func(k *composer) (collection.Value, error) {
		into := k.in(target)
		if err := into.moveTo(key); err != nil {
			return nullValue, err
		}
		_, copied, err := k.copyKey(key, into, key, false)
		if copied && err == nil {
			err = k.del(key)
		}
		return truthValue(copied), err
	}, namedKeys{p.Database, keys, keys}, namedKeys{target, keys, keys})
}

// refuseDatabase returns the error reply for a COPY or MOVE whose destination database cannot be selected.
//
// If the database number is valid in Redis, the failure counts as exceeding one of Miruvor's own limits. An enclosing
// script or EXEC then discards all its writes, so that it is not left half done (X31).
func (p *Planner) refuseDatabase(number []byte, err error) Reply {
	if IsDatabase(number) {
		return p.exceed(err)
	}
	return Refuses(err)
}

func keysReadByCopy(args [][]byte, replace bool) [][]byte {
	if replace {
		return args[1:2]
	}
	return args[1:3]
}

func truthValue(yes bool) collection.Value {
	if yes {
		return intValue(1)
	}
	return intValue(0)
}

// copyKey copies the value and the expiry of one key to another. The source key is in the database k.db, and the
// destination key is in into.db.
//
// To move a key, as RENAME does, call into.moveTo before copyKey. A collection may then be renamed instead of copied.
// In that case the source key is gone when copyKey returns.
func (k *composer) copyKey(from []byte, into *composer, to []byte, replace bool) (found, copied bool, err error) {
	if into.db.Invalid(to) {
		return false, false, k.exceed(into.db.errInvalid(to))
	}
	t, found, err := k.typeOf(from)
	if err != nil {
		return false, false, err
	}
	fullFrom, fullTo := k.db.Key(from), into.db.Key(to)
	if !found || bytes.Equal(fullFrom, fullTo) {
		return found, false, nil
	}
	if !replace {
		if _, taken, err := into.typeOf(to); taken || err != nil {
			return true, false, err
		}
	}
	switch {
	case k.job.Tx().HasHead(fullFrom) && into.movesHead(fullFrom, fullTo):
		_, err = into.run(to, collection.Op{Code: collection.Rename, Args: [][]byte{fullFrom}})
		return true, err == nil, err
	case t == collection.String:
		err = k.copyString(from, into, to)
	case t == collection.Bitmap:
		err = k.copyBitmap(from, into, to)
	default:
		err = k.copyCollection(t, from, into, to)
	}
	if err != nil {
		return true, false, err
	}
	return true, true, k.job.Tx().CopyExpiry(fullFrom, fullTo)
}

func (k *composer) copyString(from []byte, into *composer, to []byte) error {
	value, _, err := k.get(from)
	if err != nil {
		return err
	}
	return into.put(to, value, false)
}

// movesHead reports whether a collection can be renamed without copying its elements (C28). Such a rename moves only
// the head, which is the record under the collection's key. The command must remove the source key, as RENAME does,
// and both keys must have the same partition hash.
func (k *composer) movesHead(from, to []byte) bool {
	return k.move != guard.NoMove && partition.Of(from) == partition.Of(to)
}

// copyCollection copies a collection piece by piece. It fails as soon as the copy exceeds what one commit can
// hold.
func (k *composer) copyCollection(t collection.Type, from []byte, into *composer, to []byte) error {
	if err := k.checkSortedMembers(t, k.job.Tx().Len(k.db.Key(from))); err != nil {
		return err
	}
	target, held := loader{into: into, key: to, typ: t}, k.job.Held()
	for read := (collection.Extent{}); !read.Last; k.job.ReleaseTo(held) {
		dumped, err := k.run(from, collection.DumpOp(read.End))
		if err != nil {
			return err
		}
		switch err := target.add(dumped.Bytes); {
		case errors.Is(err, errNoPieces):
			return into.errTooLargeToCopy(k.db.Key(from), into.db.Key(to))
		case err != nil:
			return err
		}
		read = collection.ExtentOf(dumped.Bytes)
	}
	return nil
}

// errTooLargeToCopy returns the error for a collection that does not fit into one commit. The error ends the whole
// job, and not only this command.
func (k *composer) errTooLargeToCopy(from, to []byte) error {
	remedy := "give both keys one {tag}, or use a namespace of one shard, where a collection of any size can move"
	switch {
	case k.move == guard.NoMove && partition.Of(from) != partition.Of(to):
		remedy = "copy its elements in several commands, give both keys one {tag}, or use a namespace of one shard"
	case k.move == guard.NoMove:
		remedy = "copy its elements in several commands"
	case k.name == "move":
		remedy = "give the key a {tag}, or use a namespace of one shard, where a collection of any size can move"
	}
	return kvpb.Error(redislimit.Commit.Detail("the collection is too large for '%s' to copy; nothing was written: %s", k.name, remedy))
}

// noWrite returns a read of a key's metadata. The key must include its database's prefix.
func noWrite(key []byte) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: key, OmitValue: true}}}
}
