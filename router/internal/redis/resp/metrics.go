package resp

import "github.com/prometheus/client_golang/prometheus"

// Register adds the server's metrics. They read counters that the server keeps anyway.
func (s *Server) Register(r prometheus.Registerer) {
	counter := func(name, help string, value func() int64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "miruvor_router_redis_" + name + "_total", Help: help},
			func() float64 { return float64(value()) })
	}
	gauge := func(name, help string, value func() int64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "miruvor_router_redis_" + name, Help: help},
			func() float64 { return float64(value()) })
	}
	s.tracking.Register(r)
	r.MustRegister(
		s.refusals,
		counter("keyspace_events", "Keyspace events queued for subscribers, once for each subscription, before the check of rights.", s.stats.events.Load),
		counter("feed_interruptions",
			"Times that changes were missed, so that caches were flushed and subscribers of keyspace events disconnected.",
			s.follower.interruptions.Load),
		gauge("feed_failing", "1 while Redis clients need the changes of keys and the router cannot follow them.", s.follower.failing),
		gauge("keyspace_subscribers", "Connections with subscriptions to keyspace events.", s.follower.countListeners),
		counter("connections", "Connections of Redis clients that were accepted.", s.stats.accepted.Load),
		counter("rejected_connections", "Redis connections rejected at --redis-max-clients.", s.stats.rejected.Load),
		counter("commands", "Commands of Redis clients.", s.stats.commands.Load),
		counter("errors", "Commands that were answered with an error.", s.stats.failed.Load),
		counter("unknown_cursors", "Calls of SCAN with a cursor that was evicted, or whose router did not answer.", s.stats.cursorsLost.Load),
		counter("oversized_commands",
			"Calls of MSET, MGET, DEL, UNLINK, EXISTS and TOUCH that were too large for one request, and ran like a script or had too many keys.",
			s.executor.Oversized.Load),
		counter("queued_transactions",
			"Transactions, commands with several keys and writes to collections that ran like a script, because others wanted the same keys or the reply was large.",
			s.executor.Queued.Load),
		counter("script_commits", "Commits of scripts. Scripts that wait for the same tag share one.", s.runner.Commits.Load),
		counter("script_conflicts", "Commits of scripts that failed because a key had changed, expired or been evicted.", s.runner.Conflicts.Load),
		counter("script_freezes", "Attempts of scripts during which the expiry and eviction of their keys waited.", s.runner.Freezes.Load),
		counter("script_predictions",
			"Times that the undeclared keys of waiting scripts were derived from an earlier call, and read in one step.",
			s.runner.Predictions.Load),
		// This metric is obsolete. It stays because it has been released, and dashboards may query it.
		gauge("blocked_clients", "Clients that wait in a blocking command.", s.waits.blocked.Load),
		gauge("blocking_keys", "Keys for which clients wait in a blocking command.", s.waits.countKeys),
		counter("empty_tries", "Times that a blocked client was woken and found nothing.", s.waits.emptyTries.Load),
		counter("wait_failures", "Times that the router could not wait for a key at its leader, and polled instead.", s.waits.failures.Load),
		counter("abandoned_pops",
			"Blocking commands that took an element while their client left. BLMOVE and XREADGROUP keep it; after others it is lost.",
			s.waits.abandoned.Load),
		gauge("pending_scripts", "Scripts that wait or run.", s.runner.Jobs),
		gauge("library_bytes", "Memory of the libraries of functions that this router has compiled.", s.evaluator.LibraryBytes),
		gauge("cached_scripts", "Scripts in this router's cache.", s.evaluator.CachedScripts),
		gauge("clients", "Redis clients that are connected.", func() int64 { return int64(s.Clients()) }),
		gauge("buffer_bytes", "Bytes that Redis connections have borrowed for pipelines and replies.", s.buffers.Used),
		gauge("held_bytes", "Bytes of large commands and answers that Redis clients hold here.", s.budget.Used),
		gauge("cursors", "Cursors of SCAN that are remembered.", func() int64 { return int64(s.cursors.count()) }),
	)
}
