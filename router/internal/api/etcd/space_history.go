package etcd

import (
	"context"
	"hash/maphash"
	"sync"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
	core "github.com/miruvor/miruvor/shard/etcd"
)

// history names one line of changes, in which the record at a position never changes (E13). It belongs in the key of
// every cache, and must be that of a head which was read before the cached records.
//
// The era is not enough. If all stores return to snapshots, they may give the lost positions to other changes. With their
// memory reverted too, they repeat every number that they could offer as proof. But no connection that has carried a lost
// change survives the return.
type history struct {
	era        uint64
	connection callstream.Connection
}

// witness is the latest change that a router has read of an etcd. It is zero if there is none.
//
// Caches can begin anew on each connection, but watches and clients go on. So before a router accepts a head from another
// connection, it reads that change again. A change holds its time, key and value, so an etcd that has it also has all
// earlier ones. If it differs, the router makes the etcd jump, which sends the clients of all routers back to their lists.
type witness struct {
	// history is the last one that was found to have the change.
	history history
	at      core.Position
	// digest is the hash of the record. That of an absent record is a witness too, as at the revision of a jump.
	digest uint64
}

var witnessSeed = maphash.MakeSeed()

func digestOf(record []byte) uint64 { return maphash.Bytes(witnessSeed, record) }

// allows reports whether a head from this connection can be accepted without a check.
func (w witness) allows(c callstream.Connection) bool {
	return w == witness{} || w.history.connection == c
}

// covers reports whether a check of the witness would also find the loss of this position.
func (w witness) covers(h *head, at core.Position) bool {
	return w.history.era == h.Era && w.at.Revision >= at.Revision
}

type latestWitness struct {
	mu     sync.Mutex
	latest witness
}

func (l *latestWitness) get() witness {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.latest
}

// note takes the record at a position up to h's revision. It must have come over h's connection.
func (l *latestWitness) note(h *head, at core.Position, record []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.latest.covers(h, at) {
		l.latest = witness{h.history, at, digestOf(record)}
	}
}

// replace keeps a witness that has been noted meanwhile.
func (l *latestWitness) replace(old, next witness) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.latest == old {
		l.latest = next
	}
}

// witnessHead reads the last change up to a head, unless the witness covers it. A watch that starts there relies on it.
func (s *space) witnessHead(ctx context.Context, h head) error {
	last := core.Position{Revision: h.skips.LastChange(h.Revision)}
	if last.Revision == 1 || s.witness.get().covers(&h, last) {
		return nil
	}
	_, err := s.changes(ctx, h, []core.Position{last})
	return err
}

// checkWitness compares a witness with the shard's record, and makes the etcd jump if that change is lost.
func (s *space) checkWitness(ctx context.Context, w witness) error {
	records, connection, err := s.fetchRecords(ctx, &kvpb.FetchRequest{Keys: [][]byte{s.keys.Change(w.at), s.headKey}})
	if err != nil {
		return err
	}
	var next witness
	change := records[0]
	switch later, inEra := headInEra(records[1], w.history.era); {
	case !inEra: // The etcd has jumped, or will at the next command.
	case digestOf(change.Value) == w.digest:
		next = w
		next.history.connection = connection
	case !change.Found && !later.HoldsEvents(w.at.Revision): // It may have been trimmed.
	default:
		if _, err := s.send(ctx, &core.Command{Kind: core.Jump}); err != nil {
			return err
		}
	}
	s.witness.replace(w, next)
	return nil
}

// headInEra decodes the head's record, and reports whether no restore or jump has ended the era.
func headInEra(r *kvpb.GetResponse, era uint64) (core.Head, bool) {
	h, err := core.DecodeHead(r.Value)
	return h, err == nil && h.Era == era && h.Stamp.Version == r.Version
}
