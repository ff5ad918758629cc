package kvnode

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
)

// The summary file holds a CRC-32 of the remaining bytes, one byte with the format version, and a
// metapb.DirectorySummary.
const (
	summaryName   = "SUMMARY"
	summaryFormat = 1
)

// summaryWriter keeps the file from which the placement driver decides whether a directory may be deleted after
// its store was replaced (R66). The database cannot serve for that, because it is often unreadable by then.
//
// A boot is added to the file before any replica takes part in its group. If none ever does, the boot is called
// passive, and is removed again at its end. An old copy must start once to be refused, and that boot must not
// make it look like a directory with writes of its own.
//
// Begin, the updates and end run one after the other.
type summaryWriter struct {
	dir dataDir
	// written is the content of the file, nil before begin.
	written *metapb.DirectorySummary
	// passive is what end writes to the file if no replica has taken part in its group during this boot.
	passive *metapb.DirectorySummary
	acted   atomic.Bool
}

// observe wraps store.Config.Permit, to note when a replica is first allowed to take part in its group.
func (w *summaryWriter) observe(permit func([]ident.StoreID) bool) func([]ident.StoreID) bool {
	return func(others []ident.StoreID) bool {
		permitted := permit(others)
		if permitted {
			w.acted.Store(true)
		}
		return permitted
	}
}

// begin records a boot, with the state and the contents in which it has found the database.
func (w *summaryWriter) begin(boot *localpb.Boot, found *metapb.BootMark, contents *metapb.DirectorySummary) error {
	this := &metapb.BootMark{Boot: boot.Boot, Nonce: boot.Nonce, Sequence: lineage.UnknownSequence}
	w.passive = w.dir.summary()
	if !knowsBetter(w.passive, boot.Ancestors, found) {
		w.passive = proto.CloneOf(contents)
		w.passive.Boots = lineage.Recent(boot.Ancestors)
	}
	w.passive.PassiveBoot = this
	contents.Boots = lineage.Recent(lineage.Extend(boot.Ancestors, this))
	return w.write(contents)
}

// knowsBetter reports whether the summary file describes the directory's past boots better than the database does.
// That can happen for two reasons: the database does not record that no replica was active in its last boot, and
// damage can erase whole boots from it (R39).
func knowsBetter(file *metapb.DirectorySummary, ancestors []*metapb.BootMark, found *metapb.BootMark) bool {
	if len(file.GetBoots()) == 0 || len(ancestors) == 0 {
		return false
	}
	parent := ancestors[len(ancestors)-1]
	if lineage.SameBoot(file.PassiveBoot, parent) {
		return true
	}
	return file.Boots[len(file.Boots)-1].Boot > parent.Boot && slices.ContainsFunc(file.Boots, func(b *metapb.BootMark) bool {
		return lineage.SameBoot(b, found) && b.Sequence >= found.Sequence // else the database is from another directory
	})
}

func (w *summaryWriter) update(contents *metapb.DirectorySummary) error {
	contents.Boots = w.written.Boots
	if proto.Equal(contents, w.written) {
		return nil
	}
	return w.write(contents)
}

// end removes this boot from the summary file if no replica has taken part in its Raft group. Call it when all
// replicas have stopped.
func (w *summaryWriter) end() error {
	if w.written == nil || w.acted.Load() {
		return nil
	}
	w.passive.HasKeptCopies = w.passive.HasKeptCopies || w.written.HasKeptCopies
	return w.write(w.passive)
}

func (w *summaryWriter) write(s *metapb.DirectorySummary) error {
	data, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend([]byte{crc32.Size: summaryFormat}, s)
	if err != nil {
		return err
	}
	binary.LittleEndian.PutUint32(data, crc32.ChecksumIEEE(data[crc32.Size:]))
	if err := durable.WriteFile(w.dir.path(summaryName), data, 0o600); err != nil {
		return fmt.Errorf("write the summary of the data directory: %w; check the disk", err)
	}
	w.written = s
	return nil
}

// summary returns nil if the file is missing, damaged or of a later format.
func (d dataDir) summary() *metapb.DirectorySummary {
	data, err := os.ReadFile(d.path(summaryName))
	if err != nil || len(data) <= crc32.Size {
		return nil
	}
	s, rest := &metapb.DirectorySummary{}, data[crc32.Size:]
	if binary.LittleEndian.Uint32(data) != crc32.ChecksumIEEE(rest) || rest[0] != summaryFormat || proto.Unmarshal(rest[1:], s) != nil {
		return nil
	}
	return s
}

// beginSummary records this boot in the directory's summary file. It must return before the store starts.
func (n *Node) beginSummary() error {
	return n.summary.begin(n.local.Boot, n.local.Found, n.contents())
}

// updateSummary keeps the summary current until ctx ends. If it cannot update the file, it removes it. That is
// safe, because a directory without a summary is never deleted automatically.
func (n *Node) updateSummary(ctx context.Context) {
	tick := time.NewTicker(summaryInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		contents := n.contents()
		if contents == nil {
			continue
		}
		if err := n.summary.update(contents); err != nil && os.Remove(n.dir.path(summaryName)) == nil {
			n.config.Log.Warn("removed the outdated summary of the data directory", "cause", err)
		}
	}
}

// contents returns a summary without boots, or nil if the store is stopping.
func (n *Node) contents() *metapb.DirectorySummary {
	replicas := n.store.Report()
	if replicas == nil {
		return nil
	}
	s := &metapb.DirectorySummary{
		Witnessed: map[uint64]*metapb.BootMark{}, Generations: map[uint64]uint32{},
		// Read this after the report of the replicas. An old copy is recorded as kept before the replica that
		// replaces it runs, so this order cannot miss it.
		HasKeptCopies: len(n.store.Kept.List()) > 0,
		ReliesOnLog:   (n.log.disk || n.local.LogWasOnDisk()) && n.durabilityReport().GetRunning().GetWalSync() != metapb.WalSync_WAL_SYNC_ALWAYS,
	}
	for id, seen := range n.transport.Witnessed() {
		s.Witnessed[uint64(id)] = seen
	}
	for _, r := range replicas {
		if generation := r.GetEpoch().GetGeneration(); generation != 0 {
			s.Generations[r.Shard] = generation
		}
	}
	return s
}
