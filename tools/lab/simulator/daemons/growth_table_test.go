package daemons

import "slices"

// A row says how some calls, or some parts of an idle cluster, may grow.
type row struct {
	// of has the cases of calls, written as for a [dataset]: the last step of each is measured. A step is one of these:
	//
	//	GET k                    a Redis command
	//	KV/Get key:"k"           a gRPC call; $reply is the token of an earlier response
	//	PUT /v1/kv/k value       an HTTP request
	//	etcd kv/put {...}        a call of etcd's API
	//	connect                  opens a Redis connection, logs in, and closes it
	//	elsewhere subscribe c    a Redis command on another router, whose connection stays open
	//
	// A step that begins with "!" must be refused.
	of string
	in tenant
	// grows has the counts that grow in proportion to a dimension. All other counts must stay flat.
	grows by
	why   string
}

type by map[dimension]counts

const (
	onOneKey = `
		GET k | SET k v
		KV/Put key:"k" value:"1" | KV/Get key:"k" | KV/Get key:"k" stale:{max_age_ms:5000} | KV/Increment key:"k" delta:1
		KV/IncrementFloat key:"k" delta:"0.5" | KV/Append key:"k" value:"v" | KV/SetRange key:"k" value:"v"
		KV/Expire key:"k" expiry:{ttl_ms:9000000} | KV/Delete key:"k" | KV/Watch key:"k"
		KV/Stream requests:{id:1 put:{key:"k" value:"v"}}
		KV/Load key:"loaded" piece:{type:VALUE_TYPE_SET elements:{words:"a"} last:true}
		KV/BatchLoad loads:{key:"loaded" piece:{type:VALUE_TYPE_SET elements:{words:"a"} last:true}}
		KV/Dump key:"loaded" | PUT /v1/kv/k 1 | GET /v1/kv/k | POST /v1/increment/k | PUT /v1/kv/k 1; DELETE /v1/kv/k
		GET /v1/collection/loaded | GET /v1/watch?key=k
		POST /write/k/v | PUT /update/k/v | GET /read/k | POST /write/k/v; DELETE /delete/k`
	onSomeKeys = `
		multi; set a 1; set b 1; EXEC | lpush few v; BRPOPLPUSH few list 1
		KV/BatchGet keys:"a" keys:"b" one_moment:true | KV/BatchWrite writes:{put:{key:"a"}} writes:{put:{key:"b"}} atomic:true
		KV/Txn compare:{key:"a" condition:{present:true}} then_ops:{write:{put:{key:"b"}}}
		POST /v1/batch {"operations":[{"op":"put","key":"a","value":"1"},{"op":"get","key":"b"}]}
		POST /v1/txn {"then":[{"op":"put","key":"a","value":"1"},{"op":"get","key":"b"}]}`
	onTheConnection = `
		connect | AUTH $token | HELLO 3 | PING | ECHO x | SELECT 1 | RESET | QUIT | MULTI | multi; DISCARD | UNWATCH | !READONLY | !READWRITE | !ASKING
		CLIENT ID | CLIENT INFO | CLIENT SETNAME n | CLIENT GETNAME | CLIENT SETINFO lib-name n | CLIENT NO-EVICT on | CLIENT NO-TOUCH on
		CLIENT REPLY on | CLIENT GETREDIR | CLIENT TRACKINGINFO | client tracking on optin; CLIENT CACHING yes
		WAIT 0 0 | WAITAOF 0 0 0 | ACL WHOAMI | ACL GENPASS`
	onTheRouter = `
		INFO | INFO clients | TIME | ROLE | LASTSAVE | MONITOR | MODULE LIST | CONFIG GET maxmemory | !CLUSTER info
		!SWAPDB 0 1 | set k v; !OBJECT FREQ k
		CLIENT LIST | CLIENT KILL id 999999 | CLIENT UNBLOCK 999999 | SLOWLOG GET | SLOWLOG LEN | SLOWLOG RESET | LATENCY LATEST | LATENCY RESET
		COMMAND COUNT | COMMAND LIST | COMMAND INFO get | COMMAND DOCS get | COMMAND GETKEYS get k | !SCRIPT KILL | !FUNCTION KILL | FUNCTION STATS
		FUNCTION LOAD replace $library | FUNCTION LIST | FUNCTION DUMP | function dump; FUNCTION RESTORE $reply replace
		function load replace $library; FUNCTION DELETE costs | FUNCTION FLUSH
		GET / | GET /v1/openapi.json`
	publishing = `
		PUBLISH news m | SPUBLISH news m | elsewhere subscribe heard; PUBLISH heard m | elsewhere ssubscribe heard; SPUBLISH heard m`
	subscribing = `
		SUBSCRIBE c | PSUBSCRIBE c* | SSUBSCRIBE c | subscribe c; UNSUBSCRIBE c | psubscribe c*; PUNSUBSCRIBE c* | ssubscribe c; SUNSUBSCRIBE c`
	listingChannels = `
		PUBSUB CHANNELS | PUBSUB NUMSUB c | PUBSUB NUMPAT | PUBSUB SHARDCHANNELS | PUBSUB SHARDNUMSUB c`
	scanning = `
		SCAN 0 | KEYS * | RANDOMKEY | KV/Scan prefix:"p" | GET /v1/scan?prefix=p`
	counting = `
		DBSIZE | INFO keyspace`
	watchingRanges = `
		KV/Watch prefix:"p" | KV/Watches controls:{id:1 start:{prefix:"p"}} | GET /v1/watch?prefix=p | CLIENT TRACKING on`
	changingRanges = `
		FLUSHDB | FLUSHALL | KV/DeleteRange prefix:"p" | KV/Txn compare:{range:{prefix:"p"}} then_ops:{write:{put:{key:"b"}}}`

	pinning     = `KV/CreateSnapshot prefix:"p"`
	usingARange = pinning + `; KV/ScanSnapshot token:$reply scan:{prefix:"p"} |` + pinning + `; KV/ReleaseSnapshot token:$reply`
	usingOneKey = pinning + `; KV/GetSnapshot token:$reply keys:"p"`
)

// callRows is the table of calls. A Redis command on data needs no row if it is flat and has a case in costs_cases_test.go.
func callRows() []row {
	return slices.Concat(flatRows(), rowsOverShards(), rowsOverRouters(), administrativeRows(), etcdRows())
}

func flatRows() []row {
	return []row{
		{in: spreadTenant, of: onOneKey + onSomeKeys + onTheConnection + onTheRouter + subscribing + publishing + listingChannels},
		{in: spreadTenant, of: `KV/Scan prefix:"{tag}" | KV/Watch prefix:"{tag}"`},
		{in: oneShardTenant, of: `INFO | SET k v` + scanning + counting + watchingRanges + changingRanges},
		{in: oneShardTenant, of: pinning + "|" + usingARange + "|" + usingOneKey},
		{in: rootTenant, of: `SET k v | INFO | INFO clients | PUBLISH news m | ACL USERS | ACL LIST | ACL GETUSER spread | ACL SAVE
			PD/ListShards shards:1 | Access/WhoAmI | GET /console/api/session | GET /console/api/shards/1`},
	}
}

// rowsOverShards has the calls on a range of a spread namespace, which has keys in every shard.
func rowsOverShards() []row {
	const merged = "Each store merges one page from its shards. One that leads a single shard confirms it by a Raft round."
	return []row{
		{in: spreadTenant, of: scanning, grows: by{stores: requests | raft, shards: work}, why: merged},
		{in: rootTenant, of: `DBSIZE`, grows: by{stores: requests | raft, shards: work}, why: merged},
		{in: spreadTenant, of: `DBSIZE`, grows: by{shards: requests, stores: checks}, why: "Each shard is pinned, and gives its counters."},
		{in: spreadTenant, of: `INFO keyspace | set k v; INFO`, grows: by{stores: requests | checks, shards: work}, why: "Each store sums up its shards."},
		{
			in: rootTenant, of: `Load/CountNamespace name:"spread"`,
			grows: by{stores: requests | checks, shards: work}, why: "Each store sums up its shards.",
		},
		{in: spreadTenant, of: watchingRanges, grows: by{shards: requests, stores: checks}, why: "A watch begins at a position in each shard."},
		{in: spreadTenant, of: changingRanges, grows: by{shards: requests | raft | entries}, why: "Each shard deletes or locks its part."},
		{in: spreadTenant, of: pinning, grows: by{shards: requests, stores: checks}, why: "Each shard is pinned, and each store checks its terms."},
		{in: spreadTenant, of: usingARange, grows: by{stores: requests, shards: work}, why: "Each store is asked once for its shards."},
		{in: spreadTenant, of: usingOneKey, grows: by{shards: work}, why: "The token names the pin of each shard."},
		{in: rootTenant, of: `KV/CreateCut`, grows: by{shards: requests, stores: checks}, why: "Each shard is pinned, and each store checks its terms."},
		{
			in: rootTenant, of: `KV/CreateCut; KV/ScanCut token:$reply scan:{prefix:"p"} | KV/CreateCut; KV/ReleaseCut token:$reply`,
			grows: by{shards: requests}, why: "A backup reads each shard.",
		},
	}
}

// rowsOverRouters has the calls on what each router keeps for itself.
func rowsOverRouters() []row {
	return []row{
		{
			in: spreadTenant, of: `SCRIPT LOAD $script | SCRIPT EXISTS 0000000000000000000000000000000000000000 | SCRIPT FLUSH`,
			grows: by{routers: control}, why: "Each router has a cache of scripts.",
		},
		{in: rootTenant, of: `CLIENT LIST`, grows: by{connections: work, watches: work}, why: "The root sees the connections of all tenants."},
		{
			in: rootTenant, of: `Load/GetLoad | Load/ListClients limit:10 | GET /console/api/load | GET /console/api/clients`,
			grows: by{routers: control}, why: "Each router knows only its own clients.",
		},
	}
}

// administrativeRows has the calls that describe the cluster.
func administrativeRows() []row {
	const describes = "The response or the check covers each of them."
	return []row{
		{in: rootTenant, of: `Discovery/Discover | PD/Discover`, grows: by{routers: work}, why: describes},
		{in: rootTenant, of: `PD/ListStores | Diagnostics/ListKnownStores`, grows: by{stores: work}, why: describes},
		{in: rootTenant, of: `PD/ListShards | Placement/Why store:1`, grows: by{shards: work}, why: describes},
		{in: rootTenant, of: `Placement/PlanBalance | Placement/Why shard:1`, grows: by{shards: work, stores: work}, why: describes},
		{in: rootTenant, of: `GET /console/api/cluster`, grows: by{shards: work}, why: describes},
		{in: rootTenant, of: `PD/ClusterStatus`, grows: by{routers: work, stores: work, shards: work}, why: describes},
		{
			in: rootTenant, of: `Access/GetAccess | Access/ExportAccess knows_namespaces:true | Access/ListNamespaces | GET /console/api/namespaces
				GET /console/api/keyspace`,
			grows: by{quotas: work}, why: describes,
		},
		{
			in: rootTenant, of: `Placement/ListOperators | Placement/ListSchedulers | Placement/GetConfig | Placement/SplitShard shard:1 dry_run:true
				Placement/IsolateNamespace name:"one-shard" dry_run:true`,
			grows: by{shards: work}, why: "The placement driver renews its view of all shards for each of these calls.",
		},
		{in: rootTenant, of: `Placement/ListTransactions | Placement/ListEvents | GET /console/api/events`},
	}
}

// unmeasured lists the calls that the test does not make itself.
var unmeasured = []row{
	{
		of:  `Shards/Serve | Peers/Deliver | Peers/Snapshot | Relay/Forward | PD/Heartbeat | PD/AttachRouter | PD/WatchRoutes`,
		why: "Daemons make them, and the test counts their messages.",
	},
	{
		of:  `PD/Register | PD/ReplaceStore | PD/CheckRebuilt | PD/OfferRecords | PD/AnswerKeptCall`,
		why: "A store makes them when it starts or is repaired.",
	},
	{
		of: `Placement/SteerStore | Placement/ChangeShard | Placement/VerifyShards | Placement/RebuildReplica | Placement/ReadKeptCopy
			Placement/DiscardKeptCopy | Placement/CancelOperator | Placement/SteerScheduler | Placement/SetConfig | Placement/RaiseLevel
			Placement/ResetTime | Placement/GrantStop | Placement/ReleaseStop | Placement/ForgetRouter | Placement/AcceptDrivers
			Placement/RemoveDriver | Placement/RecoverDrivers | Placement/ReportBackup | Placement/ForgetBackup | PD/RecoverShard
			Access/SetAccess | Access/SetPassword | KV/SetMode | KV/SetGate | KV/SetEtcd | KV/StandbyWrite | KV/CutChanges | ACL SETUSER | ACL DELUSER | CONFIG SET`,
		why: "They change or copy the cluster itself, at an administrator's request.",
	},
	{
		of: `POST /console/api/actions/transfer | POST /console/api/actions/move | POST /console/api/actions/split | POST /console/api/actions/drain
			POST /console/api/actions/undrain | POST /console/api/clients/kill | GET /console/api/shards/1/why | GET /console/api/stores/1/why
			GET /console/api/v1/scan | POST /console/api/v1/batch | GET /console/api/v1/watch | GET /console/api/v1/collection`,
		why: "The console passes them on to calls that are listed here.",
	},
	{of: `POST /console/api/session | DELETE /console/api/session | Diagnostics/GetPage | Load/KillClients`, why: "They need authentication."},
	{of: `GET /console/api/etcd`, why: "It is etcd kv/range without the count. TestBrowsingReadsOnlyItsPage bounds what it scans."},
	{of: `etcd election/observe`, why: "It is a range and a watch, by etcd's client, whose global channel would stop the virtual time."},
}
