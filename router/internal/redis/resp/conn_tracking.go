package resp

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/redis/tracking"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// tracker is the state of a connection with CLIENT TRACKING on. The connection must follow two rules, or stale values
// could stay in the client's cache (see tracking.Table):
//   - It starts to track a command's keys before it sends any of the command's requests.
//   - It writes invalidations only while no command awaits a reply.
type tracker struct {
	*tracking.Client
	trackingMode
	feed *feedRun // of the connection's namespace, which cannot change while it tracks

	// caching is set by CLIENT CACHING. The next command's keys are then tracked in OPTIN mode, and not tracked in
	// OPTOUT mode.
	caching        bool
	afterClient    bool // the previous command was CLIENT
	redirectBroken bool

	readable guard.Spans // the keys that the user could read at the last check of permissions
	// The channel "policy" is closed when the access policy changes. t.readable must then be computed again. The
	// channel is nil if the user's rights could not be determined.
	policy <-chan struct{}
}

// beginTracking turns CLIENT TRACKING on. It succeeds even while a shard is unavailable, because client libraries
// treat an error as a failure to connect. During such an outage the router could miss changes, so it invalidates each
// key as soon as the client has read it.
func (c *conn) beginTracking(broadcast bool) {
	f := &c.server.follower
	feed := f.acquire(c.namespace.Namespace.Namespace)
	f.await(c.clientCtx, feed)
	c.tracker = &tracker{Client: c.server.tracking.NewClient(&feed.tracked, c.caller.Owner(), broadcast), feed: feed}
	c.tracker.policy, c.tracker.readable = c.readableKeys()
}

func (c *conn) endTracking() (mayCache bool) {
	if c.tracker == nil {
		return false
	}
	mayCache = c.tracker.Close()
	c.server.follower.release(c.tracker.feed)
	c.tracker = nil
	c.recordTracking()
	return mayCache
}

// closeTracking ends CLIENT TRACKING when the connection closes. With the option REDIRECT, it also sends an
// invalidation of all keys to the target connection. Without this message, the client might keep using cached keys
// that are no longer tracked.
func (c *conn) closeTracking() {
	if t := c.tracker; c.endTracking() && t.redirect != 0 {
		c.server.redirect(t.redirect, nil)
	}
	c.closeInbox()
}

// beginCommand is called before each command, and ends the effect of CLIENT CACHING once one command has used it. As
// in Redis, the effect lasts across other CLIENT commands, and through a whole transaction.
func (t *tracker) beginCommand(args [][]byte, inMulti bool) {
	t.caching = t.caching && (t.afterClient || inMulti)
	t.afterClient = len(args) > 0 && bytes.EqualFold(args[0], []byte("client"))
}

func (t *tracker) tracksReads() bool { return (!t.optIn || t.caching) && (!t.optOut || !t.caching) }

// track registers a command's keys for CLIENT TRACKING. It returns a wrapper of the reply function r, which the
// caller must use instead. The wrapper also tells the tracker what the command has read or written.
func (c *conn) track(cmd *command, requests []commands.KeyRequest, r commands.Reply) commands.Reply {
	t := c.tracker
	c.checkTrackingPolicy()
	switch {
	case cmd.HasFlag("write"):
		requests = slices.Clone(requests)
		return func(w *wire.Writer, responses []*kvpb.Response) {
			for i := range requests {
				t.recordWrite(&requests[i], responses[i])
			}
			r(w, responses)
		}
	case !t.tracksReads():
		return r
	}
	entries := make([]*tracking.Entry, len(requests))
	for i := range requests {
		if requests[i].Known == nil {
			entries[i] = t.WillRead(requests[i].Key)
		}
	}
	return func(w *wire.Writer, responses []*kvpb.Response) {
		for i, e := range entries {
			if got := responses[i].GetGet(); e != nil && got.GetFound() {
				e.Show(got.Version)
			}
		}
		r(w, responses)
	}
}

func (c *conn) ignoresOwnWrites() bool { return c.tracker != nil && c.tracker.noLoop }

// recordWrite tells CLIENT TRACKING which keys the connection's own request may have changed, judging by the
// response.
func (t *tracker) recordWrite(req *commands.KeyRequest, response *kvpb.Response) {
	failure := response.GetError()
	switch result := write.ResultOf(response); {
	case !req.Write, req.Known != nil, failure != nil && failure.Kind == kvpb.Kind_KIND_REFUSED:
	case req.Request.GetBatchWrite() != nil: // an atomic batch, such as MSETNX
		if failure != nil || response.GetBatchWrite().GetApplied() {
			for _, w := range req.Request.GetBatchWrite().Writes {
				t.wrote(write.Of(w).Key, 0)
			}
		}
	// Treat the key as written if the outcome is unknown, or if a write with the option IFNE ("if not equal") has
	// run. An IFNE write is sent as a Txn that tests for equality, so it runs when Succeeded is false.
	case failure != nil, req.WholeTag && !response.GetTxn().GetSucceeded():
		t.wrote(req.Key, 0)
	case !result.Applied, result.Op == shardcmd.Delete && !result.Existed:
	case t.noLoop && (result.Op == shardcmd.SetBit || result.Op == shardcmd.SetRange || result.Op == shardcmd.Collection):
		// Record nothing, so that the client gets an invalidation despite NOLOOP. NOLOOP suppresses the invalidation
		// for the key version that a write returns. But a write such as SETBIT can leave the key unchanged. It then
		// returns the existing version, which may stem from another client's write.
	default:
		t.wrote(req.Key, result.Version)
	}
}

// wrote tells CLIENT TRACKING that this connection has written a key. The client gets an invalidation, unless it has
// set NOLOOP. NOLOOP needs the key's new version, to distinguish this write from those of other clients. If the
// version is zero (unknown), the client gets the invalidation anyway.
func (t *tracker) wrote(key []byte, version uint64) {
	switch {
	case !t.noLoop:
		t.Wrote(key, version)
	case version != 0:
		t.Ignore(key, version)
	}
}

// scriptTracking collects the keys that one run of a script uses, for CLIENT TRACKING. The scripts of a round share
// their reads, so the exact time of each read is unknown. To miss no change, tracking assumes the earliest possible
// time, just before the script was submitted.
type scriptTracking struct {
	table       *table
	tracker     *tracker
	since       tracking.Moment // a moment before the job was submitted, and so before all its reads
	tracksReads bool

	read, written map[string]bool
}

// newScriptTracking returns the object that records the keys of one script call for CLIENT TRACKING. Tracking must be
// on.
func (c *conn) newScriptTracking() *scriptTracking {
	c.checkTrackingPolicy()
	return &scriptTracking{table: &c.server.table, tracker: c.tracker, since: c.tracker.Now(), tracksReads: c.tracker.tracksReads()}
}

func (s *scriptTracking) BeginRun() { s.read, s.written = map[string]bool{}, map[string]bool{} }

// Record remembers, for CLIENT TRACKING, the keys of a command that the script calls. The remembered keys count
// towards the job's memory.
func (s *scriptTracking) Record(j *eval.Job, db *commands.Database, in eval.Invocation) error {
	cmd := s.table.rows[in.Command.Index]
	keys := s.read
	if cmd.HasFlag("write") {
		keys = s.written
	} else if !s.tracksReads {
		return nil
	}
	for _, key := range cmd.keysOf(in.Args) {
		invalid, key := db.Invalid(key), db.Key(key)
		if invalid || keys[string(key)] {
			continue
		}
		if err := j.Hold(len(key) + entryOverhead); err != nil {
			return err
		}
		keys[string(key)] = true
	}
	return nil
}

// Commit passes the keys that the script has read and written to the connection's tracker. It runs before the
// script's reply is written.
func (s *scriptTracking) Commit() {
	for key := range s.read {
		s.tracker.HasRead([]byte(key), s.since)
	}
	for key := range s.written {
		s.tracker.wrote([]byte(key), 0)
	}
}

func (c *conn) readableKeys() (policy <-chan struct{}, readable guard.Spans) {
	policy = c.server.config.Guard.Changed()
	readable, err := c.caller.ReadableSpans()
	if err != nil {
		// Return a nil channel, so that the caller checks the rights again next time. With a real channel, the caller
		// would wait for a new access policy, although the error may go away sooner.
		return nil, nil
	}
	return policy, readable
}

func (c *conn) checkTrackingPolicy() {
	if c.tracker.policy != c.server.config.Guard.Changed() {
		c.checkTrackingRights()
	}
}

// checkTrackingRights tells the client to flush its cache if the user has lost the right to read some keys. The
// client gets no more invalidations for those keys, so their cached values would otherwise go stale.
func (c *conn) checkTrackingRights() {
	t := c.tracker
	if t == nil {
		return
	}
	before := t.readable
	t.policy, t.readable = c.readableKeys()
	if !t.readable.Covers(before) {
		t.Flush()
	}
}

// writeInvalidations sends the pending invalidations. The batch must be empty.
func (c *conn) writeInvalidations() {
	t := c.tracker
	c.checkTrackingPolicy()
	for due := t.Due(); due > 0 && c.err == nil; {
		stale, all, looked := t.Take()
		if all {
			c.sendInvalidation(nil)
			return
		}
		due -= looked
		if !c.mayReadAll(stale) {
			c.checkTrackingRights()
			stale = slices.DeleteFunc(stale, func(key string) bool { return !t.readable.Contains([]byte(key)) || !c.namespace.owns([]byte(key)) })
		}
		perMessage := 1
		if t.broadcast {
			perMessage = max(1, len(stale))
		}
		for keys := range slices.Chunk(stale, perMessage) {
			c.sendInvalidation(keys)
		}
	}
}

func (c *conn) mayReadAll(keys []string) bool {
	return !slices.ContainsFunc(keys, func(key string) bool { return !c.mayHearOf([]byte(key)) })
}

func (c *conn) mayHearOf(key []byte) bool { return c.namespace.owns(key) && c.caller.MayRead(key) }

// sendInvalidation tells the client that some keys have changed. The keys include their database's prefix. A nil
// slice invalidates all keys.
func (c *conn) sendInvalidation(keys []string) {
	t := c.tracker
	if t.redirect == 0 {
		c.writeInvalidation(keys, false)
		return
	}
	// Send this connection's buffered replies first. Otherwise the REDIRECT connection could get the invalidation
	// before the client has the value to invalidate.
	c.flush()
	if c.server.redirect(t.redirect, keys) {
		return
	}
	t.redirectBroken = true
	c.recordTracking()
	if c.writer.Proto == 3 {
		mode := c.setReplyMode(repliesOn)
		defer c.setReplyMode(mode)
		c.writer.Push(2, "tracking-redir-broken")
		c.writer.Int(t.redirect)
	}
}

// writeInvalidation writes one invalidation message. In RESP2, only a redirected invalidation can be sent, and only
// to a connection with subscriptions.
func (c *conn) writeInvalidation(keys []string, redirected bool) {
	mode := c.setReplyMode(repliesOn)
	defer c.setReplyMode(mode)
	switch w := &c.writer; {
	case w.Proto == 3:
		w.Push(2, "invalidate")
	case redirected && c.subscribed():
		w.Push(3, "message")
		w.Text("__redis__:invalidate")
	default:
		return
	}
	if keys == nil {
		c.writer.Null()
		return
	}
	c.writer.Array(len(keys))
	for _, key := range keys {
		c.writer.Bulk(c.namespace.nameOf([]byte(key)))
	}
}
