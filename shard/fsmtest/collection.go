package fsmtest

import (
	"cmp"
	"fmt"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// maxFetchedBytes bounds the extra nodes that a FetchNodes returns along with the requested node.
const maxFetchedBytes = 4 << 20

// fetchNodes serves a FetchNodes. If the key is locked, it fails instead of waiting.
func (s *Shard) fetchNodes(r *kvpb.FetchNodesRequest, nowMs uint64) *kvpb.Response {
	if s.machine.State().Level < level.Collections {
		return write.Response(&command.Command{}, &effect.Outcome{Refusal: effect.AboveLevel}, s.id)
	}
	head := s.get(&kvpb.GetRequest{Key: r.Key, WithHead: true}, nowMs)
	if head.GetError() != nil {
		return head
	}
	got := &kvpb.FetchNodesResponse{Head: head.GetGet()}
	if record := s.record(r.Key); got.Head.Found && record.IsHead() {
		room := min(int(cmp.Or(r.MaxBytes, maxFetchedBytes)), maxFetchedBytes)
		nodes := &collectedNodes{shard: s, hash: partition.Of(r.Key), id: record.Collection, room: room, named: r.Number}
		_, _ = nodes.Node(r.Number) // this version of the collection may lack the node
		if op, invalid := collection.ParseOp(r.Op); invalid == nil {
			_, err := collection.Run(&op, collection.Stored{Exists: true, Type: record.Type, Body: record.Value, Nodes: nodes, Now: got.Head.NowMs})
			invariant.NoError(err, "run an op")
		}
		got.Nodes = nodes.read
	}
	return &kvpb.Response{Answer: &kvpb.Response_FetchNodes{FetchNodes: got}}
}

// collectedNodes reads the nodes of a collection, and keeps as many as fit into a response.
type collectedNodes struct {
	shard *Shard
	hash  partition.Hash
	id    uint64
	named uint64 // the requested node's number; that node is read first, and always fits
	room  int
	read  []*kvpb.CollectionNode
}

func (n *collectedNodes) Node(number uint64) ([]byte, error) {
	key := keys.NodeKey(n.hash, n.id, number)
	value, found, err := n.shard.view.Get(key[:])
	if err != nil || !found {
		return nil, cmp.Or(err, fmt.Errorf("node %d is missing", number))
	}
	_, data, err := keys.ParseNode(value)
	keep := len(n.read) == 0
	if number != n.named {
		n.room -= len(data)
		keep = n.room >= 0
	}
	if keep {
		n.read = append(n.read, &kvpb.CollectionNode{Number: number, Data: data})
	}
	return data, err
}

// wait answers a Wait at once, whatever its timeout.
func (s *Shard) wait(r *kvpb.WaitRequest, nowMs uint64) *kvpb.Response {
	got := &kvpb.WaitResponse{}
	if record := s.record(r.Key); record != nil && !record.Expired(max(nowMs, s.machine.State().Time)) {
		got.Version = record.Version
	}
	got.Changed = !r.Cancel && got.Version != r.Version
	return &kvpb.Response{Answer: &kvpb.Response_Wait{Wait: got}}
}

// Reclaim deletes all unreachable nodes of collections, as a leader would. It returns how many Reclaim commands that
// took.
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

// garbage returns the keys of the oldest garbage records.
func (s *Shard) garbage() (found []keys.TreeKey) {
	it, err := s.view.Iterate(keys.Garbage.Bounds())
	invariant.NoError(err, "open an iterator")
	defer it.Close()
	for ok := it.First(); ok && len(found) < command.MaxReclaim; ok = it.Next() {
		found = append(found, keys.TreeKey(it.Key()))
	}
	return found
}

// Check runs CheckCollections and CheckCounters on the shard's space.
func (s *Shard) Check() error { return cmp.Or(CheckCollections(s.view), CheckCounters(s.view)) }

// Reclaim deletes all unreachable nodes of collections.
func (s *Store) Reclaim() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shard.Reclaim()
}

// Check runs Shard.Check on the store's shard.
func (s *Store) Check() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.shard.Check()
}
