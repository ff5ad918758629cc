package fsm

import (
	"slices"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// draft is a large value of an [upload] (C45). Writing it at the last piece would hold the shard for seconds, so each
// piece writes the nodes for its own bytes, and the write only links them to its key.
//
// Until then only a keys.DraftRecord leads to the nodes, so no reader, watch or backup sees them, and no counter
// includes them. They have the hash of the upload, and follow it in a split.
//
// A draft ends with its upload, in one of two ways, and both delete the record: a write adopts it, or its nodes become
// garbage.
type draft struct{ keys.DraftRecord }

func (u upload) keyOf(d *draft) keys.TreeKey { return keys.DraftKey(u.hash, u.id, d.ID) }

func (u upload) draftedBytes() (bytes int) {
	for i := range u.drafts {
		bytes += u.drafts[i].Bytes
	}
	return bytes
}

// mayDraft is false for chunks while the shard keeps values for watches, which it takes from whole records (F24).
func (m *Machine) mayDraft(form collection.DraftForm) bool {
	return form != collection.NoDraft && (form != collection.ChunksDraft || !m.feed.Values.Keeping)
}

// extendDraft applies a piece of a draft. It begins a draft, unless the previous piece belongs to one.
func (m *Machine) extendDraft(u upload, key []byte, p command.Piece) (effect.Outcome, error) {
	if n := len(u.drafts); n == 0 || u.drafts[n-1].First+u.drafts[n-1].Pieces < u.pieces {
		begun, err := m.beginDraft(u, key, p.Draft)
		if err != nil {
			return effect.Outcome{}, err
		}
		u.drafts = append(u.drafts, begun)
	}
	d := &u.drafts[len(u.drafts)-1]
	// The write will take a higher version than the nodes have (C7).
	head := &keys.Record{Collection: d.Owner, Version: m.state.Version()}
	result, err := d.Append(records{m}.Nodes(key, head, nil), p.Data, m.nextPageNumber)
	if err != nil {
		return effect.Outcome{}, err
	}
	if result.Refused != 0 { // The shard's level was raised in the middle of the value.
		return effect.Outcome{Else: true}, m.dropUpload(u)
	}
	grown, err := m.draftGrowth(u.hash, d.Owner, &result.Changes)
	if err != nil {
		return effect.Outcome{}, err
	}
	if err := m.stageNodes(key, head, &result.Changes); err != nil {
		return effect.Outcome{}, err
	}
	d.Head, d.AtMs = result.Body, m.state.Time
	d.Bytes += len(p.Data)
	d.NodeBytes += grown
	d.Pieces++
	m.evaluator.Work += result.Work + len(p.Data)
	m.trees.add(treeChange{key: u.keyOf(d), data: keys.AppendDraft(nil, &d.DraftRecord)})
	m.setUpload(u.with(p.Data, m.state.Time))
	return effect.Outcome{Applied: true}, nil
}

// beginDraft guesses which bitmap an edit will change. The edit checks that guess when it runs.
func (m *Machine) beginDraft(u upload, key []byte, form collection.DraftForm) (d draft, err error) {
	d.Form, d.First = form, u.pieces
	d.ID = collection.DraftID(m.state.Applied.Index+1, m.overlay.commit)
	d.Owner = d.ID
	if n := len(u.drafts); form == collection.NextEditDraft && n > 0 && u.drafts[n-1].Form.IsEdit() {
		d.Owner = u.drafts[n-1].Owner
	}
	if form != collection.EditDraft {
		return d, nil
	}
	stored, err := m.read(key)
	if stored.StoredType() == collection.Bitmap && !stored.Expired(m.state.Time) {
		d.Owner = stored.Collection
	}
	return d, err
}

func (m *Machine) nextPageNumber() uint64 {
	m.draftedPages++
	return collection.PageNumber(m.state.Applied.Index+1, m.draftedPages)
}

// draftGrowth returns what changes that are not buffered yet add to Draft.NodeBytes. Appending frees only values, which
// count in their leaves.
func (m *Machine) draftGrowth(hash partition.Hash, id uint64, changes *tree.Changes) (grown uint64, err error) {
	for _, node := range changes.Written {
		bytes, err := m.nodeGrowth(keys.NodeKey(hash, id, node.Number), node)
		if err != nil {
			return 0, err
		}
		grown += bytes
	}
	return grown, nil
}

// adoptDraft deletes the record of a draft whose nodes a key has got. A rollback undoes both.
func (m *Machine) adoptDraft(id uint64) {
	for _, u := range m.uploads {
		if i := slices.IndexFunc(u.drafts, func(d draft) bool { return d.ID == id }); i >= 0 {
			m.trees.add(treeChange{key: u.keyOf(&u.drafts[i]), deleted: true})
		}
	}
}

// dropDraft turns a draft into garbage, unless the current command has adopted it.
//
// That takes no version, so the bitmap of an edit may have a record of garbage for this version already. The joined
// list is sorted, because replicas drop their uploads in different orders.
func (m *Machine) dropDraft(u upload, d *draft) error {
	if m.trees.deletes(u.keyOf(d)) {
		return nil
	}
	m.trees.add(treeChange{key: u.keyOf(d), deleted: true})
	numbers, err := d.Children()
	if err != nil || len(numbers) == 0 {
		return err
	}
	var list keys.GarbageList
	key := keys.GarbageKey(m.state.Version(), u.hash, d.Owner)
	earlier, found, err := m.readTree(key, false)
	if found && err == nil {
		list, err = keys.ParseGarbage(earlier)
	}
	if err != nil {
		return err
	}
	list.SinceMs, list.Numbers = m.state.Time, append(list.Numbers, numbers...)
	slices.Sort(list.Numbers)
	m.trees.add(treeChange{key: key, data: keys.AppendGarbage(nil, list)})
	return nil
}

// withStoredDraft is like upload.with, for all pieces of a stored draft. The order of the keys is that of the pieces.
func (u upload) withStoredDraft(key, value []byte) (_ upload, err error) {
	var d draft
	if d.DraftRecord, err = keys.ParseDraft(key, value); err != nil {
		return u, err
	}
	u.drafts = append(u.drafts, d)
	u.pieces += d.Pieces
	u.bytes += d.Bytes
	u.lastMs = max(u.lastMs, d.AtMs)
	return u, nil
}
