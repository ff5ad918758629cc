// Package resp serves the Redis protocol, RESP2 and RESP3, on top of the router. It reaches the
// router only through Store. Error texts match Redis's where Redis has the same error.
//
// Package wire parses commands and encodes replies. Package commands plans the commands on data. Package
// execute chooses how they commit. Package eval runs scripts and other jobs. This package has the connections,
// and the commands that need one. The comment of conn describes the path of a command from the socket to its reply.
//
//	files        hold                                          state belongs to
//	server*.go   listener, connection table, memory budgets    the Server
//	conn*.go     rights, pipelines, blocking, pushes           the connection's goroutine
//	table*.go    the command table, key positions
//	cmd_*.go     commands on the connection or the server
//	listing*.go  SCAN, KEYS and flushes over a database        one call
//	feed.go      the changes of keys, for tracking and events  the follower
//	events*.go   keyspace events, and their setting            the Server
//
// To add a command, add a row to the file of its group, a row to docs/reference/redis.md, and, unless
// it has keys, its largest form to conn_memory_commands_test.go. A new group is listed in newTable.
//
//	to change                                   edit
//	a default, limit or timeout                 limits.go, here or in wire, commands, eval or execute
//	a setting; a metric                         config.go; metrics.go
//	default connections and memory limit        internal/process/memory/router.go
//	how many SCAN cursors are kept              router/config.go
//	the largest key or value                    shard/command/limits.go
//	the rights that a command needs             its row (see command); conn_auth.go checks them
//	what the audit log records of a command     its row (audit, administers)
//	an error text                               errors.go, commands/errors.go
//	what the parser accepts                     wire/reader.go
//	how a reply is encoded                      wire/writer.go
//	which commands of a pipeline run together   conn_batch.go, conn_batch_order.go
//	the order of all commands of a pipeline     conn_batch_ordered.go
//	how a run over shards is divided            conn_batch_divide.go; execute/run.go
//	how scripts commit with other commands      conn_batch_chain.go; execute/chain.go
//	a connection's namespace; its channels      conn_namespace.go; namespace.go
//	a connection whose namespace is spread      conn_spread.go
//	how a reply is sent without a timer         wire/socket.go
//	when a merged command runs again alone      conn_batch_alone.go
//	what counts towards the memory limit        conn_memory.go
//	strings above 4 MiB: memory; a second try   conn_long_ticket.go; conn_long_again.go
//	what protects a store in the same process   conn_combined.go
//	when a stalled client is disconnected       conn_disconnect.go
//	how a blocked command tries; how it ends    conn_block.go; conn_block_wait.go
//	how a blocked client is seen to leave       conn_hangup.go
//	which blocked client is served next         conn_block_queues.go
//	how a command commits                       package execute
//	MGET, MSET and DEL per key, in chunks       conn_multikey.go
//	MULTI and WATCH; what EXEC sends            cmd_multi.go; cmd_multi_exec.go
//	how much a MULTI may queue: bytes only      wire/limits.go (MaxLargeBytes)
//	EVAL and SCRIPT; FCALL and FUNCTION         cmd_script.go; cmd_function.go
//	how a script runs; what it may call         package eval; conn_job.go
//	which scripts of a pipeline run together    conn_batch_order.go; eval/job_order.go
//	a script's retries; for how long            package optimistic; limits.go
//	a script's limit on keys; on reply bytes    limits.go of optimistic; of eval
//	Lua itself; the time limit of a job         package script; limits.go
//	how messages reach a subscriber; its queue  conn_push.go; pubsub/subscriber.go
//	CLIENT TRACKING: options; what is tracked   cmd_tracking.go; conn_tracking.go, package tracking
//	the names of keyspace events; their rights  events.go
//	which port calls itself a master            role.go
//	what cluster clients see; MOVED             cluster.go, cmd_cluster.go
//	a field of INFO; a setting of CONFIG GET    cmd_info.go; cmd_config.go
//	when INFO asks the stores for counts        cmd_info_counts.go
//	CLIENT KILL; what miructl top samples here  cmd_client_kill.go; load.go
//	counts of commands and errors; MONITOR      activity.go, cmd_info_activity.go; cmd_monitor.go
//	how refusals at limits are reported         conn_refusals.go, refusals.go; their names: internal/redislimit
//	which commands miructl top lists as slow    conn_slow.go
//	what SLOWLOG records                        cmd_slowlog.go (the router's own log: router/internal/request/dispatch)
package resp
