package fsmtest

import (
	"cmp"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
)

// A large collection is stored as a tree, and the request FetchNodes reads nodes of that tree. maxFetchedBytes limits
// the size of one response. The first node is returned even if it exceeds the limit.
const maxFetchedBytes = 4 << 20

// fetchNodes returns nodes of the tree in which a large collection is stored. If a transaction has locked the key, it
// fails instead of waiting.
func (s *Shard) fetchNodes(r *kvpb.FetchNodesRequest, nowMs uint64) *kvpb.Response {
	head := s.get(&kvpb.GetRequest{Key: r.Key, WithHead: true, WithChunks: true}, nowMs)
	if head.GetError() != nil {
		return head
	}
	got := &kvpb.FetchNodesResponse{Head: head.GetGet()}
	if record := s.record(r.Key); got.Head.Type != kvpb.ValueType_VALUE_TYPE_STRING {
		room := min(int(cmp.Or(r.MaxBytes, maxFetchedBytes)), maxFetchedBytes)
		nodes := &collectedNodes{from: keys.StoredNodes{Get: s.view.Get, Key: r.Key, ID: record.Collection}, limit: room, room: room, named: r.Number}
		if !record.IsHead() {
			nodes.from = collection.Undivided(record.Value)
			*record = record.AsChunked()
		}
		// Add the requested tree node to the response. Ignore the error, because a write may have removed that node.
		_, _ = nodes.Node(r.Number)
		if op, invalid := collection.ParseOp(r.Op); invalid == nil {
			_, err := collection.Run(&op, collection.Stored{Exists: true, Type: record.Type, Body: record.Value, Nodes: nodes, Now: got.Head.NowMs})
			invariant.NoError(err, "run an op")
		}
		if len(r.Subtrees) > 0 {
			_, _ = tree.ReadSubtrees(nodes, r.Subtrees, room) // The router may know an outdated version.
		}
		got.Nodes = nodes.read
	}
	return &kvpb.Response{Answer: &kvpb.Response_FetchNodes{FetchNodes: got}}
}

// A large collection is stored as a tree of nodes. collectedNodes reads such nodes, and collects them for a response
// until the response is full.
type collectedNodes struct {
	from collection.Nodes
	// The field "named" identifies the tree node that the request asks for. That node is read first, and is returned
	// whatever its size.
	named       uint64
	limit, room int
	read        []*kvpb.CollectionNode
}

func (n *collectedNodes) Node(number uint64) ([]byte, error) {
	data, err := n.from.Node(number)
	if err != nil {
		return nil, err
	}
	keep := len(n.read) == 0
	if number != n.named {
		n.room -= len(data)
		keep = n.room >= 0
	} else if !keep && n.room < 0 {
		n.read, n.room = n.read[:1], n.limit // the router has all that the op has read so far
	}
	if keep {
		n.read = append(n.read, &kvpb.CollectionNode{Number: number, Data: data})
	}
	return data, err
}

// wait serves a request to wait until a key changes. Unlike a real store, it answers at once, whatever the timeout.
func (s *Shard) wait(r *kvpb.WaitRequest, nowMs uint64) *kvpb.Response {
	got := &kvpb.WaitResponse{}
	if record := s.record(r.Key); record != nil && !record.Expired(max(nowMs, s.machine.State().Time)) {
		got.Version = record.Version
	}
	got.Changed = !r.Cancel && got.Version != r.Version
	return &kvpb.Response{Answer: &kvpb.Response_Wait{Wait: got}}
}

// Reclaim runs the garbage collection that a leader would run: it frees the space of elements that were removed from
// large collections. It returns the number of log commands that it has applied.
func (s *Shard) Reclaim() (commands int) {
	for {
		garbage := s.garbage()
		if len(garbage) == 0 {
			return commands
		}
		s.Apply(fsm.Reclaim(garbage), s.machine.State().Time)
		commands++
	}
}

// garbage returns the keys of the oldest garbage records, which list the tree nodes that collections no longer use.
func (s *Shard) garbage() (found []keys.TreeKey) {
	it, err := s.view.Iterate(keys.Garbage.Bounds())
	invariant.NoError(err, "open an iterator")
	defer it.Close()
	for ok := it.First(); ok && len(found) < command.MaxReclaim; ok = it.Next() {
		found = append(found, keys.TreeKey(it.Key()))
	}
	return found
}

// Check verifies that the shard's collections are consistent, and that each namespace's counts of keys and bytes
// match the data.
func (s *Shard) Check() error { return cmp.Or(CheckCollections(s.view), CheckCounters(s.view)) }

// Reclaim frees the space of elements that were removed from large collections. A real leader does this in the
// background.
func (s *Store) Reclaim() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shard.Reclaim()
}

// Prune runs the next step in the removal of a sorted set's stale names, and reports whether there was one. It advances
// the shard's time to when that step is due.
func (s *Store) Prune(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.shard.prune([]byte(key))
}

func (s *Shard) prune(key []byte) bool {
	r := s.record(key)
	if r == nil || r.Type != collection.SortedSet || collection.NextPrune(r.Value) == 0 {
		return false
	}
	s.Apply(command.Command{Kind: command.Batch, Writes: []command.Command{fsm.Reap(key, r.Version)}}, collection.NextPrune(r.Value))
	return true
}

// Check verifies that the stored collections are consistent, and that each namespace's counts of keys and bytes match
// the data.
func (s *Store) Check() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.shard.Check()
}
