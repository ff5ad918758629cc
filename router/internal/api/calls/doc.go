// Package calls has the steps that every call of a client takes, whatever its protocol. A [Port] limits connections and
// identifies callers. A [Row] admits a call: namespace, shutdown, rights, rate, memory and audit. A [Runner] chooses the
// deadline, and waits for the dispatcher, which checks the rights for each request and retries it; nothing here retries.
//
//	to change                                   edit
//	the steps of admission                      admit.go
//	how a port is opened; who its callers are   port.go
//	a limit                                     limits.go
//	deadlines; what a request costs             runner.go
//	the memory of values that wait for others   gathered.go, values.go
//
// The package has no goroutine, and must not import a listener.
package calls
