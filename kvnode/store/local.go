package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/engine"
)

// localFormat is the format of every record in the local space. Newer ones are refused.
const localFormat = 1

// The local space holds the store's own records.
var (
	identityKey   = []byte("identity")
	bootKey       = []byte("boot")
	formerKey     = []byte("former")
	addressesKey  = []byte("addresses")
	segmentsKey   = []byte("segments")
	durabilityKey = []byte("durability")
)

const (
	replicaPrefix = "replica/"
	votePrefix    = "vote/"
	lifePrefix    = "life/"
	tailPrefix    = "tail/"
	damagePrefix  = "damage/"
)

func numberedKey(prefix string, number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(prefix), number)
}

// formatted is a record of package localpb.
type formatted interface {
	proto.Message
	GetFormat() uint32
}

// ErrNewerFormat says that a later version of Miruvor wrote a record.
var ErrNewerFormat = errors.New("written by a later version; start that version on this directory, or an empty directory here")

// Local is the store's own space: identity, boots, catalogue.
type Local struct {
	engine engine.Engine
	view   engine.View

	Identity *localpb.Identity
	Boot     *localpb.Boot
	// Former is the last boot that resumed the logs, nil if none did. A boot that ended earlier
	// has not recorded the damage of a power loss.
	Former *localpb.Boot
	// Found is the boot record and the sequence number with which this start found the database.
	Found *metapb.BootMark
	// plan is the durability record at this start, nil if there is none.
	plan *metapb.DurabilityPlan
	// bootRecord orders the changes that a running store makes to its boot record.
	bootRecord sync.Mutex
}

// OpenLocal reads the local space, creates an identity if there is none, and syncs a new boot
// record before any message is sent (R1).
func OpenLocal(e engine.Engine, start Start) (*Local, error) {
	view, err := e.View(engine.Local)
	if err != nil {
		return nil, fmt.Errorf("open the local space: %w", err)
	}
	l := &Local{engine: e, view: view, Identity: &localpb.Identity{}}
	if err := l.begin(start); err != nil {
		view.Release()
		return nil, err
	}
	return l, nil
}

// Close releases the local space.
func (l *Local) Close() { l.view.Release() }

// Admit persists the IDs that the placement driver assigned, and the cluster's settings.
func (l *Local) Admit(cluster ident.ClusterID, store ident.StoreID) error {
	l.Identity.Cluster, l.Identity.Store = uint64(cluster), uint64(store)
	b := l.engine.NewBatch()
	defer b.Release()
	put(b, identityKey, l.Identity)
	if l.plan != nil {
		put(b, durabilityKey, &localpb.Durability{Format: localFormat, Plan: l.plan})
	}
	if err := l.engine.Commit(b, true); err != nil {
		return fmt.Errorf("record the store's admission: %w", err)
	}
	return nil
}

// SetDurability sets the durability of a new store; Admit persists it. The plan is nil if the cluster has
// never changed it. A store that has been admitted learns of changes through Durability.Follow.
func (l *Local) SetDurability(created *metapb.Durability, plan *metapb.DurabilityPlan) {
	if l.Identity.Store != 0 {
		return // no write: other goroutines already read the setting
	}
	l.Identity.Durability = cmp.Or(plan.GetAssigned(), created).Settled()
	l.plan = plan
}

// SetReads sets the read mode that the cluster was created with; Admit persists it. Only a plan can
// override it after admission, because leases depend on all stores.
func (l *Local) SetReads(r *metapb.Reads) error {
	switch {
	case l.Identity.Store == 0:
		l.Identity.Reads = r
	case r.GetLease() != l.Leases():
		return fmt.Errorf("the placement driver says that the cluster was created with reads.lease %v, and this store was admitted with %v: "+
			"the placement driver's data was replaced; restore it, or start the store on an empty directory", r.GetLease(), l.Leases())
	}
	return nil
}

// Leases reports whether the cluster was created with leases.
func (l *Local) Leases() bool { return l.Identity.Reads.GetLease() }

// DurabilityPlan returns the plan that the store followed when its previous boot ended.
func (l *Local) DurabilityPlan() *metapb.DurabilityPlan {
	return cmp.Or(l.plan, metapb.FirstPlan(l.Identity.Durability))
}

// LogWasOnDisk reports whether the log files that the manifest lists are those of raft.log=disk.
func (l *Local) LogWasOnDisk() bool {
	return cmp.Or(l.Former.GetRaftLog(), l.Identity.Durability.GetRaftLog()) == metapb.RaftLog_RAFT_LOG_DISK
}

// SaveAddresses persists the addresses of the cluster's stores.
func (l *Local) SaveAddresses(a *localpb.Addresses) error {
	a.Format = localFormat
	return l.save(addressesKey, a, false)
}

// Addresses returns the last saved addresses.
func (l *Local) Addresses() (*localpb.Addresses, error) {
	a := &localpb.Addresses{}
	_, err := l.read(addressesKey, a)
	return a, err
}

// SaveLife persists the newest known boot of another store.
func (l *Local) SaveLife(store ident.StoreID, seen *metapb.BootMark) error {
	life := &localpb.Life{Format: localFormat, Boot: seen.Boot, Nonce: seen.Nonce, Sequence: seen.Sequence}
	return l.save(numberedKey(lifePrefix, uint64(store)), life, true)
}

// Lives returns the newest known boots of other stores.
func (l *Local) Lives() (map[ident.StoreID]*metapb.BootMark, error) {
	lives := map[ident.StoreID]*metapb.BootMark{}
	err := l.each(lifePrefix, func(number uint64, value []byte) error {
		life := &localpb.Life{}
		if err := parse(value, life); err != nil {
			return err
		}
		lives[ident.StoreID(number)] = &metapb.BootMark{Boot: life.Boot, Nonce: life.Nonce, Sequence: life.Sequence}
		return nil
	})
	return lives, err
}

// replicas reads the catalogue, in the order of shard ids.
func (l *Local) replicas() ([]*localpb.Replica, error) {
	var rows []*localpb.Replica
	err := l.each(replicaPrefix, func(number uint64, value []byte) error {
		row := &localpb.Replica{}
		rows = append(rows, row)
		if err := parse(value, row); err != nil {
			return err
		}
		if row.GetShard().GetId() != number || number == 0 {
			return fmt.Errorf("its key is for shard %d, but its value is for shard %d", number, row.GetShard().GetId())
		}
		return nil
	})
	return rows, err
}

func putReplica(b engine.Batch, row *localpb.Replica) {
	row.Format = localFormat
	put(b, numberedKey(replicaPrefix, row.Shard.Id), row)
}

// dropReplica deletes a replica's catalogue row and the records that belong to it.
func dropReplica(b engine.Batch, shard ident.ShardID) {
	for _, prefix := range []string{replicaPrefix, votePrefix, tailPrefix, acknowledgedPrefix} {
		b.Delete(engine.Local, numberedKey(prefix, uint64(shard)))
	}
}

func putVote(b engine.Batch, shard ident.ShardID, v *localpb.Vote) {
	v.Format = localFormat
	put(b, numberedKey(votePrefix, uint64(shard)), v)
}

// votes reads the newest votes of the store.
func (l *Local) votes() (map[ident.ShardID]*localpb.Vote, error) {
	votes := map[ident.ShardID]*localpb.Vote{}
	err := l.each(votePrefix, func(number uint64, value []byte) error {
		v := &localpb.Vote{}
		votes[ident.ShardID(number)] = v
		return parse(value, v)
	})
	return votes, err
}

func putDamage(b engine.Batch, shard ident.ShardID, d *localpb.Damage) {
	d.Format = localFormat
	put(b, numberedKey(damagePrefix, uint64(shard)), d)
}

func dropDamage(b engine.Batch, shard ident.ShardID) {
	b.Delete(engine.Local, numberedKey(damagePrefix, uint64(shard)))
}

// damages reads the damage records.
func (l *Local) damages() (map[ident.ShardID]*localpb.Damage, error) {
	damages := map[ident.ShardID]*localpb.Damage{}
	err := l.each(damagePrefix, func(number uint64, value []byte) error {
		d := &localpb.Damage{}
		damages[ident.ShardID(number)] = d
		return parse(value, d)
	})
	return damages, err
}

func putTail(b engine.Batch, shard ident.ShardID, t *localpb.Tail) {
	t.Format = localFormat
	put(b, numberedKey(tailPrefix, uint64(shard)), t)
}

// tails reads the log tails that a clean stop saved.
func (l *Local) tails() (map[ident.ShardID]*localpb.Tail, error) {
	tails := map[ident.ShardID]*localpb.Tail{}
	err := l.each(tailPrefix, func(number uint64, value []byte) error {
		t := &localpb.Tail{}
		tails[ident.ShardID(number)] = t
		return parse(value, t)
	})
	return tails, err
}

// dropTails deletes the saved tails, which must be used only once.
func (l *Local) dropTails(b engine.Batch) error {
	return l.each(tailPrefix, func(number uint64, _ []byte) error {
		b.Delete(engine.Local, numberedKey(tailPrefix, number))
		return nil
	})
}

// manifest reads the list of valid segment files, empty if there is none.
func (l *Local) manifest() (segment.Manifest, error) {
	value, ok, err := l.view.Get(segmentsKey)
	if err != nil || !ok {
		return segment.Manifest{}, err
	}
	v, err := segment.DecodeManifest(value)
	if err != nil {
		return v, fmt.Errorf("the manifest of the log files: %w", err)
	}
	return v, nil
}

func (l *Local) save(key []byte, m proto.Message, sync bool) error {
	b := l.engine.NewBatch()
	defer b.Release()
	put(b, key, m)
	if err := l.engine.Commit(b, sync); err != nil {
		return fmt.Errorf("write record %q: %w", key, err)
	}
	return nil
}

func (l *Local) read(key []byte, m formatted) (bool, error) {
	value, ok, err := l.view.Get(key)
	if err != nil || !ok {
		return false, err
	}
	if err := parse(value, m); err != nil {
		return false, fmt.Errorf("record %q: %w", key, err)
	}
	return true, nil
}

func (l *Local) each(prefix string, row func(number uint64, value []byte) error) error {
	end := []byte(prefix)
	end[len(end)-1]++
	it, err := l.view.Iterate([]byte(prefix), end)
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		number := it.Key()[len(prefix):]
		if len(number) != 8 {
			return fmt.Errorf("record %q: the key is malformed", it.Key())
		}
		if err := row(binary.BigEndian.Uint64(number), it.Value()); err != nil {
			return fmt.Errorf("record %q: %w", it.Key(), err)
		}
	}
	return it.Err()
}

func put(b engine.Batch, key []byte, m proto.Message) {
	value, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		panic("a local record that cannot be marshalled: " + err.Error())
	}
	b.Put(engine.Local, key, value)
}

func parse(value []byte, m formatted) error {
	if err := proto.Unmarshal(value, m); err != nil {
		return err
	}
	switch f := m.GetFormat(); {
	case f > localFormat:
		return fmt.Errorf("format %d: %w", f, ErrNewerFormat)
	case f == 0:
		return errors.New("it has no format")
	}
	return nil
}
