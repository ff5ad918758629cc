// Package eval runs the Redis commands whose writes depend on what they read: scripts, the transactions
// that a store cannot run in one request, and composed commands such as SORT. Each becomes a Job.
//
// Package script interprets the Lua. Package optimistic schedules jobs, validates their reads and commits
// their writes. This package joins the two: it turns redis.call into requests, checks permissions, quotas
// and memory for each, and shares the script cache with the other routers.
//
// An Evaluator holds the state of one router, and is safe for concurrent use. A Session belongs to one
// connection. The comment of Job says which goroutine owns a job at which time. The package reaches the
// connection only through Conn, and must not import package resp.
//
//	to change                                      edit
//	a limit on replies or on the script cache      limits.go
//	what a job may ask of its connection           conn.go
//	how a job starts, runs again and replies       job.go
//	how a request runs inside a job                job_requests.go
//	what a dry run may do                          job_dryrun.go
//	which errors discard a whole job               job_limits.go
//	which jobs of a pipeline run concurrently      job_order.go; conn_batch_order.go of package resp
//	the arguments of EVAL; one run of a script     call.go
//	what a script may call                         call_command.go
//	how EXEC runs as a job                         transaction.go
//	what INFO and MONITOR show of a job            activity.go
//	which script is evicted; SCRIPT LOAD, FLUSH    cache.go; cache_shared.go
//	the subcommands of FUNCTION; their rights      library_commands.go; library_edit.go
//	which libraries fit together; their cache      library.go; library_cache.go
//	how a claim is sent to other routers           claims.go
//	Lua itself, and its limits on time and memory  package script
//	retries; the limit on the keys of a job        package optimistic
package eval
