package commands

import (
	"errors"
	"math"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/rdb"
	"github.com/miruvor/miruvor/shard/write"
)

// dumpCommands returns DUMP and RESTORE. A large collection takes several ops to read or write, so both commands run
// as jobs. DUMP then sees one version of the collection, and RESTORE writes it in one commit.
func dumpCommands() []Row {
	const complexity = "O(N) where N is the size of the value"
	row := rowsOf("generic")
	dump := row("dump", 2, "readonly", "2.6.0", complexity, "Serialize the value of a key", planDump)
	dump.Tips = "nondeterministic_output"
	restore := row("restore", -4, "write denyoom", "2.6.0", complexity, "Create a key from the reply of DUMP", planRestore)
	restore.Categories += " dangerous"
	asking := rowsOf("server")("restore-asking", -4, "write denyoom asking", "3.0.0", complexity, "RESTORE, as MIGRATE sends it from a Redis Cluster", planRestore)
	asking.Categories = restore.Categories
	return []Row{dump, restore, asking}
}

const (
	errTooLargeToDump = "ERR the value is too large for DUMP, which reads up to %d bytes here: " +
		"read its elements in several commands, or use miructl export redis"
	errTooLargeToRestore = "ERR the value is too large for RESTORE, which writes up to %d bytes, and less of small elements; nothing was written: " +
		"add its elements in several commands, or use miructl import redis"
)

func planDump(p *Planner, args [][]byte) Reply {
	key := args[1]
	return p.compose(args[1:2], nil, func(k *composer) (collection.Value, error) {
		t, found, err := k.typeOf(key)
		if err != nil || !found {
			return nullValue, err
		}
		v := rdb.Value{Type: t}
		if t == collection.String {
			v.String, _, err = k.get(key)
		} else {
			v.Pieces, err = k.readPieces(t, key)
		}
		if err != nil {
			return nullValue, err
		}
		payload, err := rdb.Encode(v, k.holdAndPace)
		return bulkValue(payload), err
	})
}

// readPieces reads a whole collection, piece by piece, and returns the encoded pieces. The key must exist.
func (k *composer) readPieces(t collection.Type, key []byte) (pieces [][]byte, err error) {
	size, elements := 0, k.job.Tx().Len(k.db.Key(key))
	if err := k.checkSortedMembers(t, elements); err != nil {
		return nil, err
	}
	for read := (collection.Extent{}); !read.Last; {
		piece, err := k.run(key, collection.DumpOp(read.End))
		if err != nil {
			return nil, err
		}
		size += len(piece.Bytes)
		if err := k.checkDump(size, int(elements)); err != nil {
			return nil, err
		}
		pieces = append(pieces, piece.Bytes)
		read = collection.ExtentOf(piece.Bytes)
	}
	return pieces, nil
}

// checkDump refuses a value that RESTORE could not write with this router's memory.
func (k *composer) checkDump(bytes, elements int) error {
	if bytes <= optimistic.MaxCommitBytes {
		return nil
	}
	if err := k.job.Tx().Enlarge(); err != nil {
		return err
	}
	limit := max(optimistic.MaxCommitBytes, k.job.Tx().MaxCopyBytes()-elements*dumpedElementBytes)
	if bytes <= limit {
		return nil
	}
	return k.exceed(redislimit.Reply.Errorf(errTooLargeToDump, limit))
}

// holdAndPace charges memory to the job, checks the time limit, and may let other jobs run. It is for long
// computations that make no requests.
func (k *composer) holdAndPace(bytes int) error {
	if err := k.job.CheckTime(k.name, k.began); err != nil {
		return err
	}
	if err := k.job.Pace(0); err != nil {
		return err
	}
	return k.hold(bytes)
}

// planRestore plans RESTORE. It checks for errors in the same order as Redis: invalid options, an existing key, an
// invalid TTL, an invalid payload.
func planRestore(p *Planner, args [][]byte) Reply {
	key, ttl, payload := args[1], args[2], args[3]
	options, errText := parseRestoreOptions(args[4:])
	if errText != "" {
		return Fails(errText)
	}
	reads := args[1:2]
	if options.replace {
		reads = nil
	}
	return p.compose(reads, args[1:2], func(k *composer) (collection.Value, error) {
		if !options.replace {
			if _, taken, err := k.typeOf(key); err != nil {
				return nullValue, err
			} else if taken {
				return nullValue, commandError("BUSYKEY Target key name already exists.")
			}
		}
		expiry, errText := parseRestoreTTL(k.name, ttl, options.absolute)
		if errText != "" {
			return nullValue, commandError(errText)
		}
		return okValue, k.restore(key, payload, expiry)
	})
}

type restoreOptions struct{ replace, absolute bool }

// parseRestoreOptions parses the options of RESTORE. It validates IDLETIME and FREQ but discards their values,
// because a key stores neither.
func parseRestoreOptions(args [][]byte) (o restoreOptions, errText string) {
	hint := "" // hint records whether IDLETIME or FREQ was given, because a command may not have both.
	for i := 0; i < len(args); i++ {
		switch option := wire.Lower(args[i]); {
		case option == "replace":
			o.replace = true
		case option == "absttl":
			o.absolute = true
		case (option == "idletime" || option == "freq") && i+1 < len(args) && (hint == "" || hint == option):
			hint = option
			i++
			switch n, ok := wire.ParseInt(args[i]); {
			case !ok:
				return o, ErrNotInteger
			case option == "idletime" && n < 0:
				return o, "ERR Invalid IDLETIME value, must be >= 0"
			case option == "freq" && (n < 0 || n > math.MaxUint8):
				return o, "ERR Invalid FREQ value, must be >= 0 and <= 255"
			}
		default:
			return o, ErrSyntax
		}
	}
	return o, ""
}

// parseRestoreTTL parses the TTL argument of RESTORE. It returns a nil expiry for 0, which means that the key does
// not expire.
func parseRestoreTTL(name string, arg []byte, absolute bool) (*kvpb.Expiry, string) {
	switch n, ok := wire.ParseInt(arg); {
	case ok && n < 0:
		return nil, "ERR Invalid TTL value, must be >= 0"
	case ok && n == 0:
		return nil, ""
	}
	return parseDeadline(name, arg, 1, absolute)
}

// restore replaces whatever a key holds with the value of a payload.
func (k *composer) restore(key, payload []byte, expiry *kvpb.Expiry) error {
	v, err := k.decode(key, payload, optimistic.MaxCommitBytes)
	switch {
	case errors.As(err, new(rdb.Refusal)):
		return commandError(err.Error())
	case err != nil:
		return err
	case v.Type == collection.String:
		err = k.put(key, v.String, false)
	case v.Type == collection.Bitmap:
		err = k.restoreBitmap(key, v)
	default:
		err = k.loadCollection(key, v)
	}
	if err != nil || expiry == nil {
		return err
	}
	_, err = k.plan(func(p *Planner) { p.write(&write.Write{Op: shardcmd.Expire, Key: key, Expiry: expiry}) })
	return err
}

// decode starts again with a higher limit if the value needs a commit in pieces. The size of a compressed payload does
// not tell that in advance.
func (k *composer) decode(key, payload []byte, limit uint64) (rdb.Value, error) {
	held := k.job.Held()
	v, err := rdb.Decode(payload, limit, k.holdAndPace)
	if !errors.Is(err, rdb.ErrTooLarge) {
		return v, err
	}
	k.job.ReleaseTo(held)
	switch ok, err := k.usePieces(key); {
	case err != nil:
		return v, err
	case ok && limit < optimistic.MaxLargeBytes:
		return k.decode(key, payload, optimistic.MaxLargeBytes)
	}
	return v, k.exceed(redislimit.Commit.Errorf(errTooLargeToRestore, limit))
}

func (k *composer) loadCollection(key []byte, v rdb.Value) error {
	if err := k.checkSortedMembers(v.Type, collection.ExtentOf(v.Pieces[len(v.Pieces)-1]).End); err != nil {
		return err
	}
	target := loader{into: k, key: key, typ: v.Type}
	for _, piece := range v.Pieces {
		switch err := target.add(piece); {
		case errors.Is(err, errNoPieces):
			return k.exceed(redislimit.Commit.Errorf(errTooLargeToRestore, optimistic.MaxCommitBytes))
		case err != nil:
			return err
		}
	}
	if v.FirstFieldExpiry() != 0 {
		return k.removeExpiredFields(key)
	}
	return nil
}

// removeExpiredFields deletes the fields of a restored hash that have already expired by the shard's clock. Otherwise
// the job's later commands would see those fields, because the shard itself removes them only after the commit (C29).
func (k *composer) removeExpiredFields(key []byte) error {
	for {
		remain, err := k.run(key, collection.Op{Code: collection.HReap})
		if err != nil || remain.Int == 0 {
			return err
		}
	}
}
