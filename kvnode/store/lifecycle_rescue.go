package store

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// ErrCopiedLog says that the store refuses to start because its Raft log files were copied, for example to another
// disk. The store cannot trust the copies, which may be outdated. It cannot ignore them either, because they hold
// entries that the database lacks.
var ErrCopiedLog = errors.New("the Raft log is a copy")

// checkCopiedLogs runs at startup, and handles Raft log files that were copied (R31a). Copied files may be outdated, so
// the store normally ignores them and gives the replicas new IDs.
//
// If the files hold entries that the database lacks, checkCopiedLogs returns ErrCopiedLog instead. An administrator
// must then choose whether to use or to discard the files.
func (s *Store) checkCopiedLogs(recovery *segment.Recovery, rows []*localpb.Replica) error {
	// In two cases the store may ignore copied log files, whatever entries they hold:
	//
	//   - If the disk may have lost synced data, no log can be used anyway (R39).
	//   - Under SyncAlways, every acknowledged write is already in some store's database.
	if s.config.Suspect != nil || s.config.Sync == SyncAlways {
		return nil
	}
	for _, row := range rows {
		log, copied := recovery.Copied[ident.PeerID(row.Peer)]
		_, hasTail := recovery.Persisted[ident.PeerID(row.Peer)]
		if !copied || hasTail || row.State != localpb.ReplicaState_REPLICA_STATE_RUNNING {
			continue
		}
		state, err := s.loadState(engine.Space(row.Space))
		if err != nil {
			return fmt.Errorf("read the state of shard %d: %w", row.Shard.Id, err)
		}
		if log.Last().Index > state.Applied.Index {
			return fmt.Errorf("%w (the inode numbers in %s changed) with entries of shard %d that the database lacks: "+
				"start once with --copied-raft-log=use if the files were copied after this store last ran, "+
				"or else with --copied-raft-log=discard (docs/operations/disasters.md)", ErrCopiedLog, s.config.LogDir, row.Shard.Id)
		}
	}
	return nil
}

// quarantineLogs saves a copy of the previous boot's segment files if any Raft log in them is unusable. The originals
// are removed later in the startup (R39c).
func (s *Store) quarantineLogs(former segment.Manifest, recovery *segment.Recovery, renamed []*localpb.Replica) error {
	later, err := s.config.Segments.HasLaterFiles()
	if err != nil {
		return err
	}
	var cause string
	switch {
	case s.config.Suspect != nil:
		cause = s.config.Suspect.Error()
	case former.None():
		cause = "the data directory has no record of these files"
	case later:
		cause = "these files are newer than the data directory"
	case len(recovery.Void) > 0:
		first := slices.Min(slices.Collect(maps.Keys(recovery.Void)))
		cause = recovery.Void[first].Error()
	case len(renamed) > 0:
		cause = fmt.Sprintf("the log of shard %d is incomplete or does not fit its state", renamed[0].Shard.Id)
	default:
		return nil
	}
	return s.config.Segments.Quarantine(cause)
}
