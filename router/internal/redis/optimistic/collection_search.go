package optimistic

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

// Search implements effect.Searcher with a long read (C35).
func (s *records) Search(key []byte, op *collection.Op) (collection.Reply, error) {
	tx, e := s.tx, s.tx.entries[string(key)]
	// A large job is the first of its round, so e.ops are all uncommitted changes of the key.
	if err := tx.Enlarge(); err != nil {
		return nil, err
	}
	if e.tree != (treeID{}) || e.opBytes+op.Size() > collection.MaxOp/2 {
		return nil, nil // the store has another list at this key, or the job's changes do not fit into a request
	}
	long := write.LongRead{
		Key: key, Ops: [][]byte{collection.AppendOp(nil, op)}, MaxReplyBytes: collection.MaxReply, Send: tx.readOnce,
		Reserve: func(bytes int) *kvpb.ErrorDetail { return kvpb.DetailOf(tx.reserve(bytes)) },
	}
	for _, earlier := range e.ops {
		long.Ops = append(long.Ops, earlier.encoded)
	}
	response := long.Run()
	reply, d := write.ReplyOf(response)
	switch {
	case d != nil:
		tx.readFailed = true
		return nil, asRefusal(kvpb.Error(d))
	case response.GetGet().Version != tx.reads[string(key)].GetVersion():
		return nil, &conflict{hash: e.hash}
	}
	return reply, nil
}
