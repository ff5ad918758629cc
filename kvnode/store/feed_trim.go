package store

import (
	"cmp"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// A leader bounds its shard's history, and stops the recording when no page was asked for during
// FeedRetain (F3, F4). Both are commands of its own: they wake a quiesced group, and are proposed
// although the disk is almost full.

// tick runs at each tick.
func (wf *workerFeed) tick() {
	wf.checkWaitingPages()
	if wf.worker.ticks%feedTicks != 0 {
		return
	}
	wf.measure()
	c := &wf.store.config
	now := c.Raft.Elapsed()
	for _, h := range wf.worker.byShard {
		f := &h.feed
		if !h.raft.Leads() || f.askedMs == 0 {
			f.askedMs = now
		}
		if !h.raft.Leads() || f.history == nil || wf.worker.departing {
			continue
		}
		if f.history.Recording && !f.history.IsHeld(h.raft.Now()) && now-f.askedMs >= uint64(c.FeedRetain.Milliseconds()) {
			wf.setRecording(h, false)
		}
		wf.trim(h)
	}
}

// measure divides the worker's part of maxStoreFeedBytes, and updates the metrics.
func (wf *workerFeed) measure() {
	var led, recording, bytes uint64
	for _, h := range wf.worker.byShard {
		history := h.feed.history
		if history == nil {
			continue
		}
		bytes += history.Bytes()
		if history.Recording {
			recording++
		}
		if history.Recording && h.raft.Leads() {
			led++
		}
	}
	m := &wf.store.metrics.feed
	wf.shardBytes = min(uint64(wf.store.config.FeedShardBytes), maxStoreFeedBytes/uint64(len(wf.store.workers))/cmp.Or(led, 1))
	m.recording.Add(float64(recording) - wf.recording)
	m.bytes.Add(float64(bytes) - wf.bytes)
	wf.recording, wf.bytes = float64(recording), float64(bytes)
}

// setRecording proposes FeedSet. Pages wait until it has ended.
func (wf *workerFeed) setRecording(h *replicaHandle, on bool) {
	c := command.Command{Kind: command.FeedSet}
	if on {
		c.Number = 1
	}
	wf.proposeSet(h, c)
}

// hold keeps the history for FeedHold from now on (B8). Most cuts find it held for long enough.
func (wf *workerFeed) hold(h *replicaHandle) {
	holdMs := uint64(wf.store.config.FeedHold.Milliseconds())
	until := h.raft.Now() + holdMs
	if history := h.feed.history; history == nil || !history.IsHeld(until-holdMs/trimSlack) {
		wf.proposeSet(h, command.Command{Kind: command.FeedSet, Number: int64(until)})
	}
}

func (wf *workerFeed) proposeSet(h *replicaHandle, c command.Command) {
	if h.feed.switching {
		return
	}
	h.feed.switching = true
	h.raft.Propose(&fsm.Proposal{Command: c, Done: func(p *fsm.Proposal) { wf.worker.inbox.post(recordingSet{h, p.Failure != nil}) }})
	wf.worker.touch(h)
}

// recordingSet reports that a FeedSet was applied or has failed.
type recordingSet struct {
	replica *replicaHandle
	failed  bool
}

func (e recordingSet) handle(w *worker) {
	h := e.replica
	h.feed.switching = false
	if !e.failed {
		w.feed.servePages(h)
		return
	}
	// A leader refuses proposals during a transfer, so trying again at once could spin.
	for _, r := range w.feed.takePages(h) {
		r.refuse(cmp.Or(w.checkServesPages(h), busy(h.shard, 10, "shard %v is changing its leader", h.shard)))
	}
}

// trim has the applier plan a trim, if one may be due.
func (wf *workerFeed) trim(h *replicaHandle) {
	f, now := &h.feed, h.raft.Now()
	history := f.history
	if f.trimming || history == nil || history.TrimLimit() == history.First || !wf.worker.eligibility.allowsUpkeep(h) {
		return
	}
	if h.end.Load() != nil { // it would refuse the trim, and be asked again at once
		return
	}
	if history.Recording && now < f.trimDueMs && history.Bytes() <= wf.shardBytes {
		return
	}
	retainMs := wf.retainMs(h)
	f.trimming = true
	wf.worker.queueJob(job{replica: h, task: planTrim{h, now - min(now, retainMs), wf.shardBytes - wf.shardBytes/trimSlack}})
}

// retainMs is the age above which changes are trimmed.
func (wf *workerFeed) retainMs(h *replicaHandle) uint64 {
	c := &wf.store.config
	if h.feed.history.IsHeld(h.raft.Now()) {
		return uint64(max(c.FeedHold, c.FeedRetain).Milliseconds())
	}
	return uint64(c.FeedRetain.Milliseconds())
}

// planTrim searches the history.
type planTrim struct {
	replica             *replicaHandle
	beforeMs, keepBytes uint64
}

func (j planTrim) execute(a *applier) bool {
	plan, err := j.replica.machine.PlanTrim(j.beforeMs, j.keepBytes)
	if err != nil {
		return a.failReplica(j.replica, "read the history of changes", err)
	}
	a.worker.inbox.post(trimPlanned{j.replica, plan})
	return true
}

type trimPlanned struct {
	replica *replicaHandle
	plan    fsm.Trim
}

func (e trimPlanned) handle(w *worker) {
	h := e.replica
	if e.plan.Below == 0 || w.replicas[h.shard] != h {
		retainMs := w.feed.retainMs(h)
		h.feed.trimming = false
		h.feed.trimDueMs = e.plan.OldestMs + retainMs + retainMs/trimSlack
		return
	}
	h.raft.Propose(&fsm.Proposal{
		Command: command.Command{Kind: command.FeedTrim, Number: int64(e.plan.Below)},
		Done:    func(p *fsm.Proposal) { w.inbox.post(trimEnded{h, e.plan, p.Failure != nil}) },
	})
	w.touch(h)
}

// trimEnded reports that a FeedTrim was applied or has failed.
type trimEnded struct {
	replica *replicaHandle
	plan    fsm.Trim
	failed  bool
}

// handle goes on at once if the trim has not reached a record that stays: a shard may record
// more in a second than one command deletes.
func (e trimEnded) handle(w *worker) {
	h := e.replica
	if e.failed || w.replicas[h.shard] != h {
		h.feed.trimming = false
		return
	}
	trimPlanned{h, fsm.Trim{OldestMs: e.plan.OldestMs}}.handle(w)
	if e.plan.OldestMs == 0 && h.raft.Leads() {
		w.feed.trim(h)
	}
}
