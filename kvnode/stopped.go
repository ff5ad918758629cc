package kvnode

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/miruvor/miruvor/kvnode/kept"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/pdcopy"
	"github.com/miruvor/miruvor/kvnode/store/staging"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// StoppedStore reads the data directory of a store that does not run, such as one that a forced recovery has banned
// (R65). It opens no socket, records no boot, and only reads the directory.
type StoppedStore struct {
	DataDir string
	// RaftLogDir is the --raft-log-dir that the store ran with, if any.
	RaftLogDir string
	// Engine is a temporary copy of the directory's database. Export applies the tails of the Raft logs to it.
	Engine engine.Engine
	// Regressed is set if the database has lost synced data.
	Regressed error
	// Copies names the copies to read. If it is empty, all are read.
	Copies []string
	// OnlyList leaves out the keys.
	OnlyList bool
}

// Export writes a [pdpb.StoppedStore], and then the pages of its keys. Each message is preceded by its length.
func (s StoppedStore) Export(out io.Writer) error {
	local, err := localspace.Inspect(s.Engine)
	if err != nil {
		return err
	}
	defer local.Close()
	copies, err := s.selectCopies()
	if err != nil {
		return err
	}
	store, err := s.prepare(local, copies)
	if err != nil {
		return err
	}
	if _, err := protodelim.MarshalTo(out, store); err != nil || s.OnlyList {
		return err
	}
	views, err := viewsOf(s.Engine, copies)
	for _, view := range views {
		defer view.Release()
	}
	if err != nil {
		return err
	}
	for page, err := range kept.Pages(views) {
		if err != nil {
			return err
		}
		if _, err := protodelim.MarshalTo(out, page); err != nil {
			return err
		}
	}
	return nil
}

func (s StoppedStore) selectCopies() ([]localspace.Copy, error) {
	all, err := localspace.Inventory(s.Engine)
	if err != nil || len(s.Copies) == 0 {
		return all, err
	}
	for _, name := range s.Copies {
		if slices.ContainsFunc(all, func(c localspace.Copy) bool { return c.Name() == name }) {
			continue
		}
		if aside := dataDir(dataDir(s.DataDir).path(name)); aside.number() > 0 {
			return nil, fmt.Errorf("%s is a data directory of its own: give --data-dir %s", name, aside)
		}
		return nil, fmt.Errorf("%s holds no copy %q: see miructl kept ls --data-dir %[1]s", s.DataDir, name)
	}
	return slices.DeleteFunc(all, func(c localspace.Copy) bool { return !slices.Contains(s.Copies, c.Name()) }), nil
}

// prepare describes the copies. Unless they are only listed, it also applies their tails.
func (s StoppedStore) prepare(local *localspace.Records, copies []localspace.Copy) (*pdpb.StoppedStore, error) {
	id := local.Identity
	records := pdcopy.Open(s.DataDir, id.DirectoryId, slog.New(slog.DiscardHandler)).Latest()
	store := &pdpb.StoppedStore{Cluster: id.Cluster, Store: id.Store, Namespaces: pdcopy.Namespaces(records)}
	if len(records.Records) == 0 && len(copies) > 0 {
		store.Lacks = append(store.Lacks, "the list of namespaces is unreadable, so a restore creates none")
	}
	if s.Regressed != nil {
		store.Lacks = append(store.Lacks, "the database has lost writes that it had synced")
	}
	unfinished, err := staging.RollBack(s.Engine)
	if err != nil {
		return nil, err
	}
	for _, u := range unfinished {
		if u.Damage != nil {
			store.Lacks = append(store.Lacks, u.Damage.Error())
		}
	}
	tails, err := readStoppedTails(dataDir(s.DataDir), s.RaftLogDir, s.Engine, local)
	if err != nil {
		return nil, err
	}
	keptRecords, err := local.Kept()
	if err != nil {
		return nil, err
	}
	for _, c := range copies {
		described := &pdpb.KeptCopy{Name: c.Name(), Shards: []uint64{c.State.GetShard()}, Bytes: c.Bytes}
		store.Copies = append(store.Copies, described)
		for _, r := range keptRecords {
			if engine.Space(r.Space) == c.Space {
				described.Reason, described.SinceMs = r.Reason, r.SinceMs
			}
		}
		if c.Kept {
			continue
		}
		entries := tails.of(c)
		described.Reason = fmt.Sprintf("it has applied up to %d in generation %d, and its log has %d more", c.State.Index, c.State.Generation, len(entries))
		if !s.OnlyList {
			tails.apply(c, entries)
		}
	}
	store.Lacks = append(store.Lacks, tails.lacks()...)
	if len(s.Copies) > 0 {
		return store, nil
	}
	aside, err := dataDir(s.DataDir).setAside()
	for _, dir := range aside {
		store.Copies = append(store.Copies, cmp.Or(dir.keptCopy(), &pdpb.KeptCopy{
			Name: dir.name(), Directory: string(dir), Bytes: dir.sizeBytes(), Reason: "it is the directory of a replaced store",
			Shards: slices.Sorted(maps.Keys(dir.summary().GetGenerations())),
		}))
	}
	return store, err
}
