// Package calls has the steps that every call of a client takes, whatever its protocol: refuse it if
// the router is stopping, charge the caller's quota, choose a deadline, and wait for the dispatcher.
// The dispatcher checks the rights for each request and retries it; nothing here retries.
//
//	to change                                   edit
//	a limit                                     limits.go
//	deadlines; what a quota charges             runner.go
//	the memory of values that wait for others   gathered.go, values.go
//
// The package has no goroutine, and must not import a listener.
package calls
