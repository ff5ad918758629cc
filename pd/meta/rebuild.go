package meta

import (
	"context"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// A rebuild replaces all records. They are too many for one transaction, so it takes three steps (R51):
//
//  1. Stage writes the new records under stagedPrefix, and then writes stagedKey, which is the commit point.
//  2. The term ends.
//  3. The next leader finds stagedKey, installs the new records before it reads any, and deletes the staged keys.
//
// After a crash the drivers therefore have either all former records or all new records. They never serve a part,
// such as routes without users.

// Stage writes a full set of records, which the next term installs in place of the current ones. The caller must end
// this term, even after an error.
func (t *Term) Stage(ctx context.Context, image Image) error {
	if err := t.deletePrefix(ctx, stagedPrefix); err != nil {
		return err
	}
	var writes []clientv3.Op
	for key, value := range image {
		writes = append(writes, clientv3.OpPut(stagedPrefix+key, string(value)))
	}
	return t.commitInChunks(ctx, append(writes, clientv3.OpPut(stagedKey, "1")))
}

// Prepare installs the records that Stage has left, if any, and reads the offset that is added to term numbers. It
// must be called before any other use of the term.
func (t *Term) Prepare(ctx context.Context) error {
	staged, err := t.readNumber(ctx, stagedKey)
	if err != nil {
		return err
	}
	if staged.value != 0 {
		if err := t.install(ctx); err != nil {
			return err
		}
	}
	base, err := t.readNumber(ctx, termBaseKey)
	t.base = base.value
	return err
}

func (t *Term) install(ctx context.Context) error {
	all, err := t.readPrefix(ctx, root, 0)
	if err != nil {
		return err
	}
	var deletes, puts []clientv3.Op
	for _, kv := range all.Kvs {
		if key, staged := strings.CutPrefix(string(kv.Key), stagedPrefix); staged {
			puts = append(puts, clientv3.OpPut(key, string(kv.Value)))
		} else if isRecord(key) || strings.HasPrefix(key, verifyPrefix) || key == historyKey || key == syncedKey {
			deletes = append(deletes, clientv3.OpDelete(key))
		}
	}
	if err := t.commitInChunks(ctx, deletes); err != nil {
		return err
	}
	if err := t.commitInChunks(ctx, puts); err != nil {
		return err
	}
	return t.deletePrefix(ctx, rebuildPrefix)
}

func (t *Term) deletePrefix(ctx context.Context, prefix string) error {
	_, err := t.commit(ctx, nil, []clientv3.Op{clientv3.OpDelete(prefix, clientv3.WithPrefix())})
	return err
}

// commitInChunks commits the writes in order, in several transactions. It need not count bytes: only the access
// policy is large, and even that fits into one transaction together with other records.
func (t *Term) commitInChunks(ctx context.Context, writes []clientv3.Op) error {
	for part := range slices.Chunk(writes, chunk) {
		if _, err := t.commit(ctx, nil, part); err != nil {
			return err
		}
	}
	return nil
}

// Rebuilt reports whether the records have ever been rebuilt from the stores.
func (t *Term) Rebuilt() bool { return t.base != 0 }

// MarkOutdated records that a store has newer records than etcd. Only a rebuild removes the mark.
func (t *Term) MarkOutdated(ctx context.Context) error { return t.writeJSON(ctx, outdatedKey, true) }

// Outdated reports whether MarkOutdated was called, in this term or an earlier term.
func (t *Term) Outdated(ctx context.Context) (outdated bool, err error) {
	err = t.readJSON(ctx, outdatedKey, &outdated)
	return outdated, err
}
