package daemons

import "slices"

// idleWork is the name under which the work of an idle cluster is listed.
const idleWork = "allocations"

// idleRows is the table of an idle cluster, in which a tenant of one shard listens on the routers. Its rows list names.
func idleRows() []row { return slices.Concat(idleMessages(), idleTasks()) }

// idleMessages has each kind of message that the [wiretap] sees.
func idleMessages() []row {
	return []row{
		{
			of: idleWork, grows: by{routers: work, stores: work, shards: work},
			why: "The other rows take work, and the placement driver looks at each shard.",
		},
		{of: `PD/AttachRouter PD/WatchRoutes`, grows: by{routers: messages}, why: "Each router reports, and has its routes confirmed."},
		{of: `PD/Heartbeat`, grows: by{stores: messages}, why: "Each store reports."},
		{of: `PD/Discover`, grows: by{routers: messages, stores: messages}, why: "Each process keeps its list of placement drivers current."},
		{of: `Shards/Serve:keepalive`, grows: by{routers: messages, stores: messages}, why: "Each router checks its link to each store."},
		{of: `Peers/Deliver:keepalive Peers/Deliver:heartbeat`, grows: by{stores: messages | squared}, why: "Each store checks its links to the others."},
		{of: `Relay/Forward`, grows: by{routers: messages | rare}, why: "Each router probes the others, at a fixed rate in all."},
		{of: `Shards/Serve:feed_page`, grows: by{routers: messages}, why: "Each router with a caching client follows the shard of that client's namespace."},
		{of: `Shards/Serve:wait`, why: "A router with watches of an etcd waits for the next change of its head."},
		{of: `Shards/Serve:counters`, grows: by{stores: messages}, why: "Two routers ask each store for the sizes of all namespaces."},
		{of: `Shards/Serve:fetch`, why: "Those two also read the heads of the etcds in each shard, without waking it."},
		{of: `Peers/Deliver:term_check`, grows: by{stores: messages}, why: "Each store confirms those counts with the stores that share its shards."},
	}
}

// idleTasks has each function in which a goroutine lives. Whatever runs periodically is among them.
func idleTasks() []row {
	return []row{
		{
			of: `pd.Server.Run pd.Server.follow pd.Server.lead pd.Server.leadOnce pd.Server.recordEvents pd.Server.reportToLeader pd.Server.useEtcd
				pd.Server.watchOlderDrivers`,
		},
		{
			of: `router.Router.Run router.Router.attach router.Router.followSuspensions router.Router.measureQuotas router.redis.Serve
				rest.Server.Serve rpc.Server.Serve console.Console.Run routes.Cache.Watch watch.Hub.Run guard.Guard.ShareQuotas
				keycount.Counter.Run load.Recorder.Run client.discardAcks pd.term.receiveRouter etcd.Listener.Serve etcd.handover.Accept`,
			grows: by{routers: goroutines}, why: "They run once for each router.",
		},
		{
			of: `kvnode.Node.Run kvnode.Node.answerKeptCalls kvnode.Node.listenAndServe kvnode.Node.report kvnode.Node.saveWitnessed
				kvnode.Node.updateSummary kvnode.Node.watchLinks kvnode.driverRecords.offer kvnode.monitor.run pdcopy.Copy.Run
				store.Store.Changed store.Store.syncLoop store.Store.tickLoop store.Verifier.run store.applier.run store.copier.run
				store.journalReader.run store.readers.run store.recorder.run store.responseSyncer.run store.spiller.run store.worker.run
				watchdog.Watchdog.Run client.inbound.receive pd.heartbeatStream.receive`,
			grows: by{stores: goroutines}, why: "They run once for each store, or for each of its workers.",
		},
		{
			of:    `telemetry.Server.Serve client.Client.discoverLoop`,
			grows: by{routers: goroutines, stores: goroutines}, why: "They run in or for each process.",
		},
		{
			of:    `backend.Pool.watchLink callstream.Serving.read callstream.Stream.run callstream.Stream.write`,
			grows: by{routers: goroutines, stores: goroutines}, why: "Each router has a link to each store.",
		},
		{
			of:    `hop.Server.serveStreams hop.sendHeartbeats hop.servedConn.Read hop.watchedConn.Read hop.watchedConn.watch`,
			grows: by{routers: goroutines, stores: goroutines | squared}, why: "They run for each link to a store.",
		},
		{
			of:    `transport.Transport.receive transport.sender.run transport.sender.watch`,
			grows: by{stores: goroutines | squared}, why: "Each store has a link to each other store.",
		},
		{of: `pubsub.peer.run`, grows: by{routers: goroutines | squared}, why: "Each router has a link to each other router."},
		{of: `resp.conn.serve`, grows: by{connections: goroutines, watches: goroutines}, why: "It runs for each connection."},
		{of: `resp.conn.pushUntil`, grows: by{watches: goroutines}, why: "It runs for each subscriber and caching client."},
		{of: `untrusted.Gate.InterceptStream`, grows: by{routers: goroutines, stores: goroutines, watches: goroutines}, why: "It runs for each gRPC stream."},
		{
			of:    `resp.follower.follow resp.follower.tick watch.cursor.run`,
			grows: by{routers: goroutines}, why: "They run for the namespaces that listen on a router, and for their shards.",
		},
		{
			of:  `etcd.begunConn.Read etcd.Server.followLasting etcd.follower.follow etcd.follower.runSearch etcd.follower.checkLeader`,
			why: "They run for a connection of etcd's API, for a router with streams, and for each etcd that it watches.",
		},
		{of: `etcd.watchStream.receive`, grows: by{watches: goroutines}, why: "It runs for each stream of etcd's watches."},
		{of: `guard.counting.repeat`, grows: by{routers: goroutines, quotas: goroutines}, why: "It waits for the next count of a quota, on each router."},
	}
}

// otherTickers lists the functions with a ticker that are no task of an idle cluster.
var otherTickers = []row{
	{
		of:  `callstream.WatchHealth client.Client.sendStates client.Heartbeat.runStream pd.coordinator.run pd.service.WatchRoutes hop.pace.run`,
		why: "They run within a task that has a row.",
	},
	{
		of:  `tlsconfig.Files.Watch guard.Guard.LimitAge pd.Server.watchDisk rocks.Engine.every rocks.Engine.gcLoop etcd.Server.AwaitRestart`,
		why: "They run at most a few times in a process, and send nothing.",
	},
	{of: `etcd.watchStream.create`, why: "It runs within a stream of watches that ask for progress, and sends only to that client."},
	{of: `pd.Server.watchDrivers pd.Server.watchLinks`, why: "They concern only the placement drivers."},
	{of: `sentinel.Server.followRouters`, why: "It runs once in a router with a Sentinel port, and reads the list of routers."},
	{
		of: `transport.receiver.Snapshot kv.Service.renewUntil dispatch.background.awaitIdle rocks.family.compactWithinRoom
			etcd.Config.add etcd.Config.awaitListing etcd.Server.unstall optimistic.Runner.keepFreeze pd.Server.awaitFloor`,
		why: "They end with one operation.",
	},
}
