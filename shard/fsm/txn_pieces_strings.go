package fsm

import (
	"slices"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// draft is a long string of an [upload] (C45). Building its bitmap at the last piece would hold the shard for seconds,
// so each piece appends its own bytes to the bitmap, and the Put only gives the head to its key.
//
// Until then the head is in a keys.DraftRecord. No key leads to the nodes, so no reader, watch or backup sees them, and
// no counter includes them. They have the hash of the upload, and follow it in a split.
//
// A draft ends with its upload, in one of two ways, and both delete the record: a Put adopts it, or its nodes become
// garbage.
type draft struct {
	keys.DraftRecord

	// children are those of the root.
	children []uint64
}

func (d *draft) length() int { return collection.BitmapLen(d.Head) }

func (u upload) keyOf(d *draft) keys.TreeKey { return keys.DraftKey(u.hash, u.id, d.ID) }

func (u upload) draftedBytes() (bytes int) {
	for i := range u.drafts {
		bytes += u.drafts[i].length()
	}
	return bytes
}

// extendDraft applies a piece of a string. It begins a draft, unless the previous piece belongs to one.
func (m *Machine) extendDraft(u upload, key, data []byte) error {
	if n := len(u.drafts); n == 0 || u.drafts[n-1].First+u.drafts[n-1].Pieces < u.pieces {
		var begun draft
		begun.ID, begun.First = collection.DraftID(m.state.Applied.Index+1, m.overlay.commit), u.pieces
		u.drafts = append(u.drafts, begun)
	}
	d := &u.drafts[len(u.drafts)-1]
	// The Put will take a higher version than the nodes have (C7).
	head := &keys.Record{Collection: d.ID, Version: m.state.Version()}
	result, err := d.Append(records{m}.Nodes(key, head, nil), data)
	if err != nil {
		return err
	}
	grown, err := m.draftGrowth(u.hash, d.ID, &result.Changes)
	if err != nil {
		return err
	}
	if err := m.stageNodes(key, head, &result.Changes); err != nil {
		return err
	}
	if d.children, err = collection.Children(result.Body); err != nil {
		return err
	}
	d.Head, d.AtMs = result.Body, m.state.Time
	d.NodeBytes += grown
	d.Pieces++
	m.evaluator.Work += result.Work + len(data)
	m.trees.add(treeChange{key: u.keyOf(d), data: keys.AppendDraft(nil, &d.DraftRecord)})
	m.setUpload(u.with(data, m.state.Time))
	return nil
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

// adoptDraft deletes the record of a draft whose head a key has got. A rollback undoes both.
func (m *Machine) adoptDraft(id uint64) {
	for _, u := range m.uploads {
		if i := slices.IndexFunc(u.drafts, func(d draft) bool { return d.ID == id }); i >= 0 {
			m.trees.add(treeChange{key: u.keyOf(&u.drafts[i]), deleted: true})
		}
	}
}

// dropDraft turns a draft into garbage, unless the current command has adopted it.
func (m *Machine) dropDraft(u upload, d *draft) {
	if key := u.keyOf(d); !m.trees.deletes(key) {
		m.trees.add(treeChange{key: key, deleted: true})
		m.discard(u.hash, d.ID, d.children)
	}
}

// withStoredDraft is like upload.with, for all pieces of a stored draft. The order of the keys is that of the pieces.
func (u upload) withStoredDraft(key, value []byte) (_ upload, err error) {
	var d draft
	if d.DraftRecord, err = keys.ParseDraft(key, value); err != nil {
		return u, err
	}
	d.children, err = collection.Children(d.Head)
	u.drafts = append(u.drafts, d)
	u.pieces += d.Pieces
	u.bytes += d.length()
	u.lastMs = max(u.lastMs, d.AtMs)
	return u, err
}
