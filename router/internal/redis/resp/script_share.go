package resp

import (
	"bytes"
	"encoding/binary"
	"time"

	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/shard/partition"
)

const (
	shaLength = 40
)

// sharedScripts joins the script caches of all routers. SCRIPT LOAD sends the source to all, and
// a router that misses a script asks the others. A call of a cached script sends nothing.
type sharedScripts struct {
	scriptCache
	mesh     *pubsub.Mesh
	fetching chan struct{} // semaphore: callers that miss one script fetch it once
}

func newSharedScripts(mesh *pubsub.Mesh) *sharedScripts {
	return &sharedScripts{scriptCache: scriptCache{bySHA: map[string]*lruItem[cachedScript]{}}, mesh: mesh, fetching: make(chan struct{}, 1)}
}

// add compiles a source, unless it is cached. load is set for SCRIPT LOAD.
func (c *sharedScripts) add(owner string, source []byte, load bool) (*compiledScript, error) {
	s, found := c.get(script.SHA(source))
	if !found {
		s.source, s.owner = bytes.Clone(source), owner
	}
	compiled, err := c.compile(s)
	if err == nil && load {
		c.mesh.Do(&relaypb.Op{Verb: relaypb.Verb_VERB_LOAD_SCRIPT, Payload: s.source, Owner: owner})
	}
	return compiled, err
}

// find returns nil if no router that answers has the script.
func (c *sharedScripts) find(owner, sha string) (*compiledScript, error) {
	s, found := c.get(sha)
	if !found && c.exists(sha) {
		s, found = c.fetch(owner, sha)
	}
	if !found {
		return nil, nil
	}
	return c.compile(s)
}

func (c *sharedScripts) compile(s cachedScript) (*compiledScript, error) {
	if s.compiled != nil {
		return s.compiled, nil
	}
	compiled, err := script.Compile(s.source)
	if err != nil {
		return nil, err
	}
	s.compiled = &compiledScript{Script: compiled}
	c.put(s)
	return s.compiled, nil
}

func (c *sharedScripts) exists(sha string) bool {
	_, found := c.get(sha)
	return found || !c.flushing() && c.mesh.Do(&relaypb.Op{Verb: relaypb.Verb_VERB_HAS_SCRIPT, Name: []byte(sha)}).Count > 0
}

func (c *sharedScripts) fetch(owner, sha string) (s cachedScript, found bool) {
	c.fetching <- struct{}{}
	defer func() { <-c.fetching }()
	s, found = c.get(sha)
	if found || c.flushing() {
		return s, found
	}
	for _, source := range c.mesh.Do(&relaypb.Op{Verb: relaypb.Verb_VERB_GET_SCRIPT, Name: []byte(sha)}).Names {
		if script.SHA(source) == sha {
			s.source, s.owner = bytes.Clone(source), owner
			c.put(s)
			return s, true
		}
	}
	return s, false
}

// flush has two steps, so that no router fetches a script back from one that has not flushed yet.
func (c *sharedScripts) flush() {
	c.mesh.Do(&relaypb.Op{Verb: relaypb.Verb_VERB_BEGIN_FLUSH})
	c.mesh.Do(&relaypb.Op{Verb: relaypb.Verb_VERB_END_FLUSH})
}

func (s *Server) announce(c optimistic.Claim) {
	op := &relaypb.Op{Verb: relaypb.Verb_VERB_CLAIM_TURN, Name: []byte(c.ID), Hash: uint32(c.Hashes[0]), DurationUs: c.For.Microseconds()}
	for _, hash := range c.Hashes[1:] {
		op.Payload = binary.LittleEndian.AppendUint32(op.Payload, uint32(hash))
	}
	s.config.Mesh.Do(op)
}

func claimOf(op *relaypb.Op) optimistic.Claim {
	c := optimistic.Claim{Hashes: []partition.Hash{partition.Hash(op.Hash)}, ID: string(op.Name), For: time.Duration(op.DurationUs) * time.Microsecond}
	for rest := op.Payload; len(rest) >= 4; rest = rest[4:] {
		c.Hashes = append(c.Hashes, partition.Hash(binary.LittleEndian.Uint32(rest)))
	}
	return c
}

// runScriptOp serves all routers, this one too. It compiles nothing, which would delay their messages.
func (s *Server) runScriptOp(op *relaypb.Op) *relaypb.Result {
	switch op.Verb {
	case relaypb.Verb_VERB_LOAD_SCRIPT:
		if cached, _ := s.scripts.get(script.SHA(op.Payload)); !cached.loaded {
			cached.source = bytes.Clone(op.Payload)
			cached.loaded, cached.owner = true, op.Owner
			s.scripts.put(cached)
		}
	case relaypb.Verb_VERB_HAS_SCRIPT:
		if _, found := s.scripts.get(string(op.Name)); found {
			return &relaypb.Result{Count: 1}
		}
	case relaypb.Verb_VERB_GET_SCRIPT:
		if cached, found := s.scripts.get(string(op.Name)); found {
			return &relaypb.Result{Names: [][]byte{cached.source}}
		}
	case relaypb.Verb_VERB_BEGIN_FLUSH:
		s.scripts.beginFlush(maxFlushTime)
	case relaypb.Verb_VERB_END_FLUSH:
		s.scripts.endFlush()
	case relaypb.Verb_VERB_CLAIM_TURN:
		s.runner.Accept(claimOf(op))
	default: // not an operation on scripts
	}
	return &relaypb.Result{}
}
