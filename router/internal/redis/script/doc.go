// Package script runs the Lua 5.1 scripts of EVAL in the environment of Redis 7.
//
// The parser, compiler and virtual machine are those of gopher-lua. That library has no memory limit and no read-only
// tables, and its library functions cannot be interrupted. This package therefore adds three things:
//
//   - rewrite.go turns every operation that allocates or writes to a table into a call of a Go function. These
//     functions are called operators (operators.go).
//   - This package's own Lua libraries count memory before they allocate it, check for cancellation in their loops,
//     and convert numbers as C does.
//   - Once the counted allocations reach the limit, memory.go measures how much memory is still reachable.
//
// Scripts and libraries are immutable and shared. An interpreter state belongs to one run at a time, and a script
// cannot write to anything that outlives its run.
//
// A callback executes the Redis commands that a script calls. The package imports nothing else of the router.
//
//	to change                                    edit
//	a limit on time, memory, source or depth     limits.go
//	how a run starts and ends; Kill              engine.go
//	what a value costs; how large runs wait      memory.go; large.go
//	how a run gives way, and checks its time     pace.go
//	the checks of source code; shebang flags     compile.go
//	how a library loads; register_function       library.go; library_register.go
//	redis.call and the other redis functions     lib_redis.go
//	a function of another library                lib_*.go; its arguments: call.go
//	conversion between Lua values and RESP       replies.go
//	Lua patterns; numbers as text; tables        patterns.go; numbers.go; tables.go
//	a form that gopher-lua gets wrong            rewrite.go or source.go, and testdata/same.txt
//	which commands a script may call             package eval
//	keys per script; how long it is retried      router/internal/redis/optimistic/limits.go; router/internal/redis/resp/config.go
//	the size of the script cache                 router/internal/redis/eval/limits.go
package script
