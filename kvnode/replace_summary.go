package kvnode

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// The summary file describes a data directory's boots and shards. It consists of a CRC-32 of the rest of the file,
// one byte with the format version, and a metapb.DirectorySummary.
const (
	summaryName   = "SUMMARY"
	summaryFormat = 1
)

// summaryWriter maintains the SUMMARY file. When a store is replaced, its database is often unreadable. The placement
// driver therefore uses this file to decide whether the old directory may be deleted (R66).
//
// The driver assumes that every listed boot may have added writes. A boot is passive if no replica took part in Raft,
// for example because the cluster refused the store. A passive boot adds no writes, so it is taken off the list at
// shutdown.
//
// The method "begin" runs before all others, and "end" runs after all others.
type summaryWriter struct {
	dir dataDir
	log *slog.Logger

	// lock serializes update and addShard. It is held while the disk hangs, where a mutex would stop a simulator's time.
	lock chan struct{}
	// current is what the SUMMARY file should say. It is nil until the begin method has run.
	current *metapb.DirectorySummary
	// failure is set while the last attempt to write the file has failed.
	failure atomic.Pointer[error]
	// passive is a version of the SUMMARY file whose list of boots omits the current boot. It is written at shutdown
	// if no replica has taken part in Raft, because such a boot has added no writes.
	passive *metapb.DirectorySummary
	acted   atomic.Bool
}

// observe lets w find out whether this boot may have added writes to the data directory. It wraps the callback that
// permits a replica to take part in its Raft group (store.Config.Permit). The wrapper sets w.acted as soon as any
// replica is permitted.
func (w *summaryWriter) observe(permit func([]ident.StoreID) bool) func([]ident.StoreID) bool {
	return func(others []ident.StoreID) bool {
		permitted := permit(others)
		if permitted {
			w.acted.Store(true)
		}
		return permitted
	}
}

// begin adds the current boot to the SUMMARY file. "found" is the last boot and sequence number that the database had
// at startup. "contents" describes the database's shards.
func (w *summaryWriter) begin(boot *localpb.Boot, found *metapb.BootMark, contents *metapb.DirectorySummary) error {
	w.lock = make(chan struct{}, 1)
	this := &metapb.BootMark{Boot: boot.Boot, Nonce: boot.Nonce, Sequence: lineage.UnknownSequence}
	fillGenerations(contents, nil)
	w.passive = w.dir.summary()
	if !knowsBetter(w.passive, boot.Ancestors, found) {
		w.passive = proto.CloneOf(contents)
		w.passive.Boots = lineage.Recent(boot.Ancestors)
	}
	w.passive.PassiveBoot = this
	contents.Boots = lineage.Recent(lineage.Extend(boot.Ancestors, this))
	return w.write(contents)
}

// knowsBetter reports whether the SUMMARY file has a more accurate list of past boots than the database. There are
// two such cases:
//   - In the last boot, no replica took part in Raft. The list is meant for boots that may have added writes, so the
//     file rightly omits that boot.
//   - Corruption has erased whole boots from the database (R39).
func knowsBetter(file *metapb.DirectorySummary, ancestors []*metapb.BootMark, found *metapb.BootMark) bool {
	if len(file.GetBoots()) == 0 || len(ancestors) == 0 {
		return false
	}
	parent := ancestors[len(ancestors)-1]
	if lineage.SameBoot(file.PassiveBoot, parent) {
		return true
	}
	return file.Boots[len(file.Boots)-1].Boot > parent.Boot && slices.ContainsFunc(file.Boots, func(b *metapb.BootMark) bool {
		// Check that the SUMMARY file lists the database's last boot. If it does not, the database comes from another
		// directory, and the file does not describe it.
		return lineage.SameBoot(b, found) && b.Sequence >= found.Sequence
	})
}

// addShard lists a shard in the SUMMARY file before the store creates a replica of it. The periodic update would come
// too late. A new replica can acknowledge writes at once, and the placement driver assumes that the directory has no
// writes of an unlisted shard.
func (w *summaryWriter) addShard(shard ident.ShardID, generation uint32) error {
	w.lock <- struct{}{}
	defer func() { <-w.lock }()
	next := proto.CloneOf(w.current)
	next.Generations = map[uint64]uint32{uint64(shard): generation}
	// If the shard is listed already, keep its older generation, because the directory still has that data.
	maps.Copy(next.Generations, w.current.Generations)
	return w.replace(next)
}

// update brings the SUMMARY file up to date with the result of "describe". A nil result changes nothing.
func (w *summaryWriter) update(describe func() *metapb.DirectorySummary) error {
	w.lock <- struct{}{}
	defer func() { <-w.lock }()
	contents := describe()
	if contents == nil {
		return nil
	}
	contents.Boots = w.current.Boots
	fillGenerations(contents, w.current.Generations)
	return w.replace(contents)
}

// fillGenerations completes a summary in which some shards have generation 0, meaning unknown. Each such shard keeps
// the generation that the SUMMARY file lists for it. If the file lists none, the shard has no data here yet, and is
// left out.
func fillGenerations(s *metapb.DirectorySummary, listed map[uint64]uint32) {
	for shard, generation := range s.Generations {
		s.Generations[shard] = cmp.Or(generation, listed[shard])
	}
	maps.DeleteFunc(s.Generations, func(_ uint64, generation uint32) bool { return generation == 0 })
}

// replace writes the given summary, unless the file has it already. The caller holds w.lock.
//
// If the write fails, it removes the file, because an outdated summary could get the directory deleted. A directory
// without a summary is always kept. An error means that the outdated file may still be there.
func (w *summaryWriter) replace(s *metapb.DirectorySummary) error {
	failedBefore := w.failure.Load() != nil
	if !failedBefore && proto.Equal(s, w.current) {
		return nil
	}
	cause := w.write(s)
	w.current = s
	if cause == nil {
		w.failure.Store(nil)
		return nil
	}
	w.failure.Store(&cause)
	if !failedBefore {
		w.log.Warn("removing the outdated summary of the data directory", "cause", cause)
	}
	if err := errors.Join(os.RemoveAll(w.dir.path(summaryName)), durable.SyncDir(string(w.dir))); err != nil {
		return errors.Join(cause, err)
	}
	return nil
}

// problems does not take w.lock, which a hung disk can hold.
func (w *summaryWriter) problems() []*pdpb.StoreProblem {
	cause := w.failure.Load()
	if cause == nil {
		return nil
	}
	return []*pdpb.StoreProblem{{
		Kind: pdpb.ProblemSummaryError,
		What: strings.ToValidUTF8(fmt.Sprintf("it cannot %v", *cause), "?"),
		Todo: "make its file SUMMARY writable before you restart the store, which cannot start without writing it",
	}}
}

// end is called at shutdown, after all replicas have stopped. If no replica has taken part in Raft, it removes this
// boot from the SUMMARY file. Listing such a boot would wrongly suggest that the data directory holds new writes.
func (w *summaryWriter) end() error {
	if w.current == nil || w.acted.Load() {
		return nil
	}
	w.passive.HasKeptCopies = w.passive.HasKeptCopies || w.current.HasKeptCopies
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
	w.current = s
	return nil
}

// summary reads the SUMMARY file. It returns nil if the file is missing, corrupt or of a newer format.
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

// beginSummary adds this boot to the list of boots in the data directory's SUMMARY file. It must return before the
// store starts.
func (n *Node) beginSummary() error {
	return n.summary.begin(n.local.Boot, n.local.Found, n.contents())
}

// updateSummary periodically updates the SUMMARY file. It runs until ctx ends.
func (n *Node) updateSummary(ctx context.Context) {
	tick := time.NewTicker(summaryInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		_ = n.summary.update(n.contents) // The writer has logged the failure, and the next tick tries again.
	}
}

// contents returns a summary of what the data directory holds now, such as the generation of each shard. It does not
// fill in the list of boots. It returns nil if the store is stopping.
func (n *Node) contents() *metapb.DirectorySummary {
	generations := n.store.Generations()
	if generations == nil {
		return nil
	}
	s := &metapb.DirectorySummary{
		Witnessed: map[uint64]*metapb.BootMark{}, Generations: generations,
		// Kept.List must be called after n.store.Generations above. A replica may be removed between the two calls,
		// and its data moved to n.store.Kept. In the opposite order, neither call would see that data.
		HasKeptCopies: len(n.store.Kept.List()) > 0,
		ReliesOnLog:   (n.log.disk || n.local.LogWasOnDisk()) && n.durabilityReport().GetRunning().GetWalSync() != metapb.WalSync_WAL_SYNC_ALWAYS,
	}
	for id, seen := range n.transport.Witnessed() {
		s.Witnessed[uint64(id)] = seen
	}
	return s
}
