// Package wire parses commands and encodes replies in the Redis protocols RESP2 and RESP3. Only one goroutine at a
// time may use a Reader or Writer.
//
// The package does not interpret commands; package commands does that. Package resp holds the state of each
// connection. This package must import neither.
package wire
