package kvnode

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// stoppedTails finds and applies the log entries that a stopped store's replicas have not applied. They can hold
// acknowledged writes (R90). They can also hold writes that were never committed, which nothing here can tell apart.
//
// A tail is in the log's files, or else in the database, where a graceful stop or a seal has saved it.
type stoppedTails struct {
	engine engine.Engine
	local  *localspace.Records
	saved  map[ident.ShardID]*localpb.Tail

	logDir string
	// files is nil if logDir cannot be read, and filesErr says why.
	files    *segment.Recovery
	filesErr error
	// erased says that the log was in memory, and that the machine has rebooted. No command can find it again.
	erased bool

	// missed lists the copies whose tails are missing, by the cause.
	missed map[string][]string
}

func readStoppedTails(dir dataDir, logDir string, e engine.Engine, local *localspace.Records) (*stoppedTails, error) {
	manifest, err := local.Manifest()
	if err != nil {
		return nil, err
	}
	t := &stoppedTails{engine: e, local: local, missed: map[string][]string{}}
	if t.saved, err = local.Tails(); err != nil {
		return nil, err
	}
	id, disk := local.Identity, local.LogWasOnDisk()
	owner := segment.Owner{Cluster: ident.ClusterID(id.Cluster), Store: ident.StoreID(id.Store), OSBoot: local.Former.OsBootId}
	raw, _ := hex.DecodeString(id.DirectoryId) // A malformed ID matches no file.
	copy(owner.Directory[:], raw)
	t.logDir = cmp.Or(logDir, dir.defaultLogDir(owner, disk))
	t.files, t.filesErr = segment.Inspect(t.logDir, owner, disk, manifest)
	osBoot, err := segment.OSBoot()
	t.erased = !disk && osBoot != owner.OSBoot
	return t, err
}

// defaultLogDir assumes that the store ran as the owner of its database, who need not be the user of this process.
func (d dataDir) defaultLogDir(owner segment.Owner, disk bool) string {
	if disk {
		return d.path("raft")
	}
	uid := os.Getuid()
	if info, err := os.Stat(d.path("db")); err == nil {
		uid = int(info.Sys().(*syscall.Stat_t).Uid)
	}
	return segment.DefaultPathOf(uid, owner.Cluster, owner.Store) + d.place().LogSuffix
}

// of returns the entries that follow a replica's applied state.
func (t *stoppedTails) of(c localspace.Copy) []*raftpb.Entry {
	if c.Ended {
		return nil
	}
	log, err := t.logOf(c)
	if err != nil {
		t.miss(c, err)
		return nil
	}
	applied := raftlog.Position{Index: c.State.Index, Term: c.State.Term}
	n := 1 + slices.IndexFunc(log.Entries, func(e *raftpb.Entry) bool { return e.GetIndex() == applied.Index && e.GetTerm() == applied.Term })
	if n == 0 && log.Base != applied {
		if log.Base.Index > applied.Index {
			t.miss(c, errors.New("the log begins after the end of the applied state"))
		}
		return nil // Otherwise the state has overtaken this log.
	}
	return log.Entries[n:]
}

func (t *stoppedTails) logOf(c localspace.Copy) (raftlog.Persisted, error) {
	if c.State.Unreadable {
		return raftlog.Persisted{}, engine.ErrDamaged
	}
	shard := ident.ShardID(c.State.Shard)
	row, err := t.local.Replica(shard)
	if err != nil {
		return raftlog.Persisted{}, err
	}
	if row.State == localpb.ReplicaState_REPLICA_STATE_SEALED {
		tail, err := t.local.SealedTail(shard)
		return localspace.LogOf(tail), err
	}
	cause := t.filesErr
	if t.files != nil {
		if log, found := t.files.Persisted[ident.PeerID(row.Peer)]; found {
			return log, nil
		}
		cause = t.files.WhyLost(ident.PeerID(row.Peer))
	}
	if tail := t.saved[shard]; tail != nil || t.erased {
		return localspace.LogOf(tail), nil
	}
	return raftlog.Persisted{}, fmt.Errorf("the Raft log in %s is unreadable (%w): if it is elsewhere, give --raft-log-dir", t.logDir, cause)
}

// apply applies a replica's tail as far as it can. Each entry gets a batch of its own, as a boundary entry needs (L5).
func (t *stoppedTails) apply(c localspace.Copy, entries []*raftpb.Entry) {
	if len(entries) == 0 {
		return
	}
	if err := t.applyAll(c, entries); err != nil {
		t.miss(c, err)
	}
}

func (t *stoppedTails) applyAll(c localspace.Copy, entries []*raftpb.Entry) error {
	view, err := t.engine.View(c.Space)
	if err != nil {
		return err
	}
	state, conf, err := fsm.Load(view)
	if err != nil {
		view.Release()
		return err
	}
	// The machine gets replica ID zero, so that no membership change among the entries can remove it.
	m := fsm.NewMachine(ident.ShardID(c.State.Shard), 0, view, state, conf)
	defer m.Close()
	for i := range entries {
		if err := t.applyOne(m, entries[i:i+1]); err != nil {
			return err
		}
	}
	return nil
}

func (t *stoppedTails) applyOne(m *fsm.Machine, entry []*raftpb.Entry) error {
	if err := m.Apply(&fsm.Run{Entries: entry}); err != nil {
		return err
	}
	b := t.engine.NewBatch()
	defer b.Release()
	if err := m.Flush(b); err != nil {
		return err
	}
	if err := t.engine.Commit(b, false); err != nil {
		return err
	}
	m.Committed()
	return nil
}

func (t *stoppedTails) miss(c localspace.Copy, cause error) {
	text := strings.ToValidUTF8(cause.Error(), "?")
	t.missed[text] = append(t.missed[text], c.Name())
}

// lacks returns a sentence for each reason why a tail is missing.
func (t *stoppedTails) lacks() (lacks []string) {
	for _, cause := range slices.Sorted(maps.Keys(t.missed)) {
		lacks = append(lacks, fmt.Sprintf("the last writes of %s may be missing: %s", strings.Join(t.missed[cause], ", "), cause))
	}
	return lacks
}
