package commands

import (
	"bytes"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/resp/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

// renameCommands write what they have read, so they are composed.
func renameCommands() []Row {
	const complexity = "O(N) where N is the size of the value"
	row := rowsOf("generic")
	return []Row{
		row("rename", 3, "write", "1.0.0", complexity, "Rename a key", planRename(true)).on(twoKeys),
		row("renamenx", 3, "write fast", "1.0.0", complexity, "Rename a key unless the new name exists", planRename(false)).on(twoKeys),
		row("copy", -3, "write denyoom", "6.2.0", complexity, "Copy a key", planCopy).on(twoKeys),
	}
}

func planRename(replace bool) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		from, to := args[1], args[2]
		return p.compose(keysReadByCopy(args, replace), args[1:3], func(k *composer) (collection.Value, error) {
			if err := k.moveTo(to); err != nil {
				return nullValue, err
			}
			found, copied, err := k.copyKey(from, to, replace)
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

func planCopy(p *Planner, args [][]byte) Reply {
	replace := false
	for i := 3; i < len(args); i++ {
		switch option := wire.Lower(args[i]); {
		case option == "replace":
			replace = true
		case option == "db" && i+1 < len(args):
			i++
			if db, ok := wire.ParseInt(args[i]); !ok {
				return Fails(ErrNotInteger)
			} else if db != 0 {
				return Fails(ErrDBIndex)
			}
		default:
			return Fails(ErrSyntax)
		}
	}
	if bytes.Equal(args[1], args[2]) {
		return Fails("ERR source and destination objects are the same")
	}
	return p.compose(keysReadByCopy(args, replace), args[2:3], func(k *composer) (collection.Value, error) {
		_, copied, err := k.copyKey(args[1], args[2], replace)
		return truthValue(copied), err
	})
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

// copyKey gives a key the value and the expiry of another.
func (k *composer) copyKey(from, to []byte, replace bool) (found, copied bool, err error) {
	if InvalidKey(to) {
		return false, false, commandError(errInvalidKey(to))
	}
	t, found, err := k.typeOf(from)
	if err != nil {
		return false, false, err
	}
	if !found || bytes.Equal(from, to) {
		_, err = k.job.Tx().Do(noWrite(to))
		return found, false, err
	}
	if !replace {
		if _, taken, err := k.typeOf(to); taken || err != nil {
			return true, false, err
		}
	}
	if t == collection.String {
		err = k.copyString(from, to)
	} else {
		err = k.copyCollection(from, to)
	}
	if err != nil {
		return true, false, err
	}
	return true, true, k.job.Tx().CopyExpiry(from, to)
}

func (k *composer) copyString(from, to []byte) error {
	value, _, err := k.get(from)
	if err != nil {
		return err
	}
	return k.put(to, value, false)
}

// copyCollection ends at the latest when the job may write no more.
func (k *composer) copyCollection(from, to []byte) error {
	for offset := uint64(0); ; {
		dumped, err := k.run(from, collection.DumpOp(offset))
		if err != nil {
			return err
		}
		piece, err := collection.ParsePiece(dumped.Bytes)
		if err != nil {
			return err
		}
		if _, err := k.run(to, collection.LoadOp(dumped.Bytes)); err != nil || piece.Last {
			return err
		}
		offset += uint64(len(piece.Elements))
	}
}

// noWrite still uses the key, so that below level.Transactions keys with different tags are refused
// whatever they hold.
func noWrite(key []byte) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: key, OmitValue: true}}}
}
