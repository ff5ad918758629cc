package commands

import (
	"errors"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/shard/collection"
	shardcmd "github.com/miruvor/miruvor/shard/command"
)

// expect refuses at once a command that is bound to hold more memory than it may, given the size of its input.
func (k *composer) expect(elements int64, bytesEach int) error {
	bytes := int(elements) * bytesEach
	if bytes <= collection.MaxReply {
		return nil
	}
	if err := k.job.Tx().Enlarge(); err != nil {
		return err
	}
	defer k.job.ReleaseTo(k.job.Held())
	return k.hold(bytes)
}

// checkResult refuses a result of this many bytes if the job cannot be large enough for it.
func (k *composer) checkResult(bytes int) error {
	if bytes <= collection.MaxReply {
		return nil
	}
	const limit = collection.MaxLargeReply
	if err := k.job.Tx().Enlarge(); err != nil || bytes <= limit {
		return err
	}
	return k.exceed(redislimit.Reply.Errorf("ERR the command needs more than %d bytes of elements; nothing was written: read them in steps", limit))
}

var additions = map[collection.Type]collection.Code{
	collection.Set: collection.SAdd, collection.SortedSet: collection.ZAdd, collection.List: collection.RPush,
}

// replaceInSteps is like replace for elements that one op cannot hold. Its first op replaces the key, and the others
// add to it.
func (k *composer) replaceInSteps(key []byte, store collection.Op) (collection.Value, error) {
	for from, code := 0, store.Code; from < len(store.Args); code = additions[code.Type()] {
		to := from
		for bytes := 0; to < min(len(store.Args), from+stepElements) && bytes < stepBytes; to++ {
			bytes += len(store.Args[to])
		}
		step := collection.Op{Code: code, Args: store.Args[from:to]}
		if len(store.Ints) > 0 {
			step.Ints = store.Ints[from:to]
		}
		if _, err := k.run(key, step); err != nil {
			return nullValue, err
		}
		from = to
	}
	return intValue(int64(len(store.Args))), nil
}

// checkSortedMembers refuses a sorted set whose copy would take more work than a commit may do.
func (k *composer) checkSortedMembers(t collection.Type, members uint64) error {
	if t != collection.SortedSet || members <= maxCopiedMembers {
		return nil
	}
	return k.exceed(redislimit.Commit.Errorf("ERR the collection is too large for '%s', which takes a sorted set of up to %d members; nothing was written: "+
		"use ZSCAN and ZADD, or miructl", k.name, maxCopiedMembers))
}

// loader writes a collection from the pieces of a dump.
type loader struct {
	into *composer
	key  []byte
	typ  collection.Type
	// waiting holds the pieces of the next op. Each op on a sorted set rewrites nodes all over its index by name, so a
	// large job loads several pieces at once.
	waiting     [][]byte
	bytes, work int
}

// errNoPieces says that a collection needs a commit in pieces, and that the job cannot have one.
var errNoPieces = errors.New("the collection does not fit into one commit")

func (l *loader) add(piece []byte) error {
	tx := l.into.job.Tx()
	l.waiting = append(l.waiting, piece)
	l.bytes += len(piece)
	if err := l.makeRoom(); err != nil {
		return err
	}
	end := collection.ExtentOf(piece)
	full := end.End-collection.ExtentOf(l.waiting[0]).Offset >= stepElements || ArgBytes(l.waiting) >= stepBytes
	if l.typ == collection.SortedSet && tx.InPieces() && !full && !end.Last {
		return nil
	}
	workBefore := tx.OpWork()
	if _, err := l.into.run(l.key, collection.Op{Code: collection.Load, Args: l.waiting}); err != nil {
		return err
	}
	l.waiting = nil
	l.work += tx.OpWork() - workBefore
	return l.makeRoom()
}

func (l *loader) makeRoom() error {
	if l.bytes <= optimistic.MaxCommitBytes && l.work <= shardcmd.MaxOutput {
		return nil
	}
	if ok, err := l.into.usePieces(l.key); ok || err != nil {
		return err
	}
	return errNoPieces
}

func (k *composer) usePieces(key []byte) (bool, error) {
	if k.db.Invalid(key) {
		return false, k.exceed(k.db.errInvalid(key))
	}
	return k.job.Tx().UsePieces(k.db.Key(key))
}
