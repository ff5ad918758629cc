// Package simtest has only tests. They run the router's real code for Redis commands under virtual
// time and seeded faults, and check that all commands are strictly serializable and take effect once.
//
//	clients -> resp -> optimistic, transact, dispatch -> simulated network -> routertest (fsmtest)
//
// The simulator (tools/lab/simulator) cannot run that code, because it has goroutines. Here the stores are
// simple instead: real state machines without Raft.
//
//	go test ./router/simtest -seeds 2000           # more seeds, from RAPID_SEED on
//	go test ./router/simtest -from 17 -seeds 1 -v  # one seed, with its history
//
// A second test gives the routers their default settings, and judges them as a user of Redis would. Each history of
// pipelines, listings, flushes, WATCH and oversized commands must be one that a single Redis could have given.
//
// A seed fixes the calls and the kinds of faults. Go's scheduler and the routers' own random numbers
// still vary, so a failure may need -count to show again.
//
//	to change                       edit
//	which faults a seed has         seeds_test.go
//	lost and late messages          network_test.go
//	leaders, splits, dying routers  world_test.go
//	the commands                    calls_test.go, calls_namespace_test.go
//	gets that share a fetch         sharedfetch_test.go
//	transactions that run as one    sharedtxn_test.go
//	snapshots beside writes         snapshots_test.go
//	what must hold                  check_test.go
//	the seeds of the second test    user_test.go
//	its commands                    user_calls_test.go
//	its model of a single Redis     user_model_test.go
package simtest
