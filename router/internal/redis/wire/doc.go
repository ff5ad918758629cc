// Package wire reads the commands and writes the replies of the Redis protocol, RESP2 and RESP3. It
// knows no command. A Reader or Writer belongs to one goroutine at a time.
//
// What a command means belongs in package commands, and the state of a connection in package resp. This package
// must import neither.
package wire
