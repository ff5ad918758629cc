package eval

import (
	"bytes"

	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/tenant/fairlru"
)

// sharedScripts makes the script caches of all routers act as one. A client can then load a script through one
// router, and call it through another.
//
// Scripts are not stored in the shards. Instead SCRIPT LOAD sends the source to all routers. On a cache miss, a
// router asks the other routers for the script.
type sharedScripts struct {
	scriptCache
	mesh *pubsub.Mesh
	// fetching is a semaphore that lets only one goroutine at a time ask the other routers for a script. So
	// concurrent cache misses for the same script need only one fetch.
	fetching chan struct{}
}

func newSharedScripts(mesh *pubsub.Mesh, maxBytes int) *sharedScripts {
	return &sharedScripts{
		scriptCache: scriptCache{maxBytes: maxBytes, bySHA: map[string]*fairlru.Item[cachedScript]{}},
		mesh:        mesh, fetching: make(chan struct{}, 1),
	}
}

// add compiles and caches a script. If "load" is true, as for SCRIPT LOAD, it also sends the source to all routers.
func (c *sharedScripts) add(owner string, source []byte, load bool) (*Script, error) {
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

// find returns the script with the given SHA-1, and fetches it from another router if necessary. It returns nil if
// none of the routers that answer has the script.
func (c *sharedScripts) find(owner, sha string) (*Script, error) {
	s, found := c.get(sha)
	if !found && c.exists(sha) {
		s, found = c.fetch(owner, sha)
	}
	if !found {
		return nil, nil
	}
	return c.compile(s)
}

// compile returns the compiled form of a cached script. The first call compiles the source and caches the result.
func (c *sharedScripts) compile(s cachedScript) (*Script, error) {
	if s.compiled != nil {
		return s.compiled, nil
	}
	compiled, err := script.Compile(s.source)
	if err != nil {
		return nil, err
	}
	s.compiled = &Script{Script: compiled}
	c.put(s)
	return s.compiled, nil
}

// exists reports whether any router has a script. During a SCRIPT FLUSH it checks only this router's cache.
func (c *sharedScripts) exists(sha string) bool {
	_, found := c.get(sha)
	return found || (!c.flushing() && c.mesh.Do(&relaypb.Op{Verb: relaypb.Verb_VERB_HAS_SCRIPT, Name: []byte(sha)}).Count > 0)
}

// fetch copies a script from another router into the cache, after it has checked the source against the SHA-1.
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

// flush empties the script caches of all routers. It sends two messages, BEGIN_FLUSH and END_FLUSH, between which
// routers fetch no scripts from each other. Otherwise a router could get a script back from another that has not
// flushed yet.
func (c *sharedScripts) flush() {
	c.mesh.Do(&relaypb.Op{Verb: relaypb.Verb_VERB_BEGIN_FLUSH})
	c.mesh.Do(&relaypb.Op{Verb: relaypb.Verb_VERB_END_FLUSH})
}

// Serve answers a router's message about scripts or claims. The sender may be this router itself. Serve never
// compiles a script, because that would delay the Pub/Sub messages that are queued behind this message.
func (e *Evaluator) Serve(op *relaypb.Op) *relaypb.Result {
	switch op.Verb {
	case relaypb.Verb_VERB_LOAD_SCRIPT:
		if cached, _ := e.scripts.get(script.SHA(op.Payload)); !cached.loaded {
			cached.source = bytes.Clone(op.Payload)
			cached.loaded, cached.owner = true, op.Owner
			e.scripts.put(cached)
		}
	case relaypb.Verb_VERB_HAS_SCRIPT:
		if _, found := e.scripts.get(string(op.Name)); found {
			return &relaypb.Result{Count: 1}
		}
	case relaypb.Verb_VERB_GET_SCRIPT:
		if cached, found := e.scripts.get(string(op.Name)); found {
			return &relaypb.Result{Names: [][]byte{cached.source}}
		}
	case relaypb.Verb_VERB_BEGIN_FLUSH:
		e.scripts.beginFlush(maxFlushTime)
	case relaypb.Verb_VERB_END_FLUSH:
		e.scripts.endFlush()
	case relaypb.Verb_VERB_CLAIM_TURN:
		e.config.Runner.Claims().Accept(claimOf(op))
	default: // Any other operation gets an empty result.
	}
	return &relaypb.Result{}
}
