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

// summaryWriter maintains the summary file, from which the placement driver decides whether a directory may be
// deleted after its store was replaced (R66). The database cannot serve for that decision, because it is often
// unreadable by then.
//
// A boot is added to the file before any replica takes part in its Raft group. If no replica ever does, the boot is
// called passive, and is removed from the file when it ends. This matters for an old copy of a directory, which must
// start once to be refused. That boot must not make the copy look like a directory with writes of its own.
//
// The methods begin, update and end never run concurrently.
type summaryWriter struct {
	dir dataDir
	// written is the content of the summary file. It is nil until the begin method has run.
	written *metapb.DirectorySummary
	// passive is the summary to write when this boot ends, if no replica has taken part in its Raft group by then.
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

// begin records a new boot in the summary file. The last two arguments describe the database as this boot has found
// it.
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
// That can happen for two reasons. The database does not record that no replica was active in the last boot. And
// damage can erase whole boots from the database (R39).
func knowsBetter(file *metapb.DirectorySummary, ancestors []*metapb.BootMark, found *metapb.BootMark) bool {
	if len(file.GetBoots()) == 0 || len(ancestors) == 0 {
		return false
	}
	parent := ancestors[len(ancestors)-1]
	if lineage.SameBoot(file.PassiveBoot, parent) {
		return true
	}
	return file.Boots[len(file.Boots)-1].Boot > parent.Boot && slices.ContainsFunc(file.Boots, func(b *metapb.BootMark) bool {
		// If no boot in the file matches, the database comes from another directory.
		return lineage.SameBoot(b, found) && b.Sequence >= found.Sequence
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

// summary reads the directory's summary file. It returns nil if the file is missing, damaged or of a later format.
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

// updateSummary keeps the directory's summary file current until ctx ends. If an update fails, the file is removed.
// That is safe, because a directory without a summary is never deleted automatically.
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

// contents describes what the data directory holds now, as a summary without the list of boots. It returns nil if the
// store is stopping.
func (n *Node) contents() *metapb.DirectorySummary {
	replicas := n.store.Report()
	if replicas == nil {
		return nil
	}
	s := &metapb.DirectorySummary{
		Witnessed: map[uint64]*metapb.BootMark{}, Generations: map[uint64]uint32{},
		// List the kept copies only after the replicas have been reported. A copy is recorded as kept before its
		// replacement starts to run, so a summary that shows the replacement also shows the kept copy.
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
