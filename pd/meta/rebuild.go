package meta

import (
	"context"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// A rebuild replaces all of etcd's records with those recovered from the stores. The records are too many for one
// transaction, so a rebuild takes three steps (R51):
//
//   1. Stage writes the new records under stagedPrefix. It then writes stagedKey, which commits the rebuild.
//   2. The leading driver steps down.
//   3. The next leader finds stagedKey. Before doing anything else, it installs the new records and deletes the
//     staged keys.
//
// After a crash the drivers therefore have either all the old records or all the new ones. They never serve an
// incomplete set, such as one that has the shards but lacks the user accounts.

// Stage writes a full set of rebuilt records to a staging area in etcd. The next leader installs them in place of the
// current records. The caller must step down as leader, even after an error.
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

// Prepare must be called once a driver has become the leader, before any other method of Term. If the previous leader
// has staged a rebuild of etcd's records, Prepare installs the new records. It then loads the offset that Term.Number
// needs.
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

// commitInChunks commits the writes in order, in as many etcd transactions as needed. It divides them by count, and
// need not check their size. The only large record is the access policy, which stays well below etcd's size limit for
// a transaction.
func (t *Term) commitInChunks(ctx context.Context, writes []clientv3.Op) error {
	for part := range slices.Chunk(writes, chunk) {
		if _, err := t.commit(ctx, nil, part); err != nil {
			return err
		}
	}
	return nil
}

// Rebuilt reports whether etcd's records have ever been rebuilt from the stores' copies, or imported from an old etcd
// after the drivers changed their addresses.
func (t *Term) Rebuilt() bool { return t.base != 0 }

// MarkOutdated marks etcd's records as outdated, because a store has a newer copy of them. The mark stays until the
// records are rebuilt from the stores' copies.
func (t *Term) MarkOutdated(ctx context.Context) error { return t.writeJSON(ctx, outdatedKey, true) }

// Outdated reports whether etcd's records are marked as outdated.
func (t *Term) Outdated(ctx context.Context) (outdated bool, err error) {
	err = t.readJSON(ctx, outdatedKey, &outdated)
	return outdated, err
}

// lastUncopiedLevel is the newest level of the releases up to 0.4, whose stores have no copies of the records.
const lastUncopiedLevel = 8

// Uncopied reports whether the cluster was raised from a level at which its stores may have had no copies of the
// records, and MarkCopied has not been called since.
func (t *Term) Uncopied(ctx context.Context) (uncopied bool, err error) {
	err = t.readJSON(ctx, uncopiedKey, &uncopied)
	return uncopied, err
}

// MarkCopied records that the stores have got copies of the records.
func (t *Term) MarkCopied(ctx context.Context) error { return t.deletePrefix(ctx, uncopiedKey) }
